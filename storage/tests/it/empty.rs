//! The disk and thread usage of an empty database. It is isolated, because it counts threads.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use kelp_storage::Database;

use crate::process::ran_isolated;

const DISK_BYTES_MAX: u64 = 4 << 20;
const THREADS_MAX: usize = 3;

fn threads() -> usize {
    std::fs::read_dir("/proc/self/task").unwrap().count()
}

fn disk_bytes(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).unwrap();
    let blocks = files.map(|file| file.unwrap().metadata().unwrap().blocks());
    blocks.sum::<u64>() * 512
}

#[test]
fn an_empty_database_takes_little_until_it_is_written_to() {
    if ran_isolated("empty::an_empty_database_takes_little_until_it_is_written_to") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let before = threads();
    for name in ["first", "second"] {
        let database = Database::builder(&directory).open().unwrap();
        let keyspace = database.keyspace(name).unwrap();
        assert_eq!(keyspace.view().get(b"key").unwrap(), None);
        let started = threads() - before;
        assert!(started <= THREADS_MAX, "{started} threads");
        let bytes = disk_bytes(directory.path());
        assert!(bytes <= DISK_BYTES_MAX, "{bytes} bytes on the disk");
        database.close().unwrap();
    }
    let database = Database::builder(&directory).open().unwrap();
    let keyspace = database.keyspace("first").unwrap();
    keyspace.insert("key", "value").unwrap();
    assert_eq!(keyspace.get("key").unwrap().unwrap(), "value");
    let bytes = disk_bytes(directory.path());
    assert!(bytes <= DISK_BYTES_MAX, "{bytes} bytes with one record");
}
