//! Checkpoints on a real file system, where tables are linked.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_storage::seams::{RealFs, Vfs};
use kelp_storage::testing::{Hook, HookedFs};
use kelp_storage::{Database, DatabaseOptions, Keyspace, Seams};

use crate::process::ran_isolated;

fn put(keyspace: &Keyspace, value: &'static str) {
    for key in 0..1_000_u32 {
        keyspace.insert(key.to_be_bytes(), value).unwrap();
    }
}

/// How many names each table in `directory` has.
fn table_links(directory: &Path) -> Vec<u64> {
    let files = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    let tables = files.filter(|file| file.path().extension().is_some_and(|kind| kind == "sst"));
    let links = tables.map(|file| file.metadata().unwrap().nlink());
    links.collect()
}

fn open(directory: &Path) -> (Database, Keyspace) {
    open_on(directory, Arc::new(RealFs))
}

fn open_on(directory: &Path, vfs: Arc<dyn Vfs>) -> (Database, Keyspace) {
    let options = DatabaseOptions {
        memtable_bytes: 16 << 10,
        ..DatabaseOptions::default()
    };
    let seams = Seams {
        vfs,
        ..Seams::system().unwrap()
    };
    let database = Database::open(directory, options, seams).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    (database, keyspace)
}

#[test]
fn a_checkpoint_shares_its_tables_and_stays_as_it_is() {
    if ran_isolated("checkpoint::a_checkpoint_shares_its_tables_and_stays_as_it_is") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let [original, copy] = ["original", "copy"].map(|name| directory.path().join(name));
    let (database, keyspace) = open(&original);
    put(&keyspace, "before");
    database.checkpoint_to(&copy).unwrap();
    let links = table_links(&copy);
    assert!(
        !links.is_empty() && links.iter().all(|count| *count == 2),
        "{links:?}"
    );
    // Compaction replaces the tables of the original.
    put(&keyspace, "after");
    put(&keyspace, "after");
    database.close().unwrap();
    for (directory, value) in [(copy, "before"), (original, "after")] {
        let (_database, keyspace) = open(&directory);
        let view = keyspace.view();
        for key in 0..1_000_u32 {
            assert_eq!(view.get(&key.to_be_bytes()).unwrap().unwrap(), value);
        }
    }
}

/// Simulates separate disks: hard links between them fail.
struct TwoDisks;

impl Hook for TwoDisks {
    fn hard_link(&self, inner: &dyn Vfs, from: &Path, to: &Path) -> io::Result<()> {
        let disk = |path: &Path| path.parent().and_then(Path::parent).map(PathBuf::from);
        if disk(from) == disk(to) {
            inner.hard_link(from, to)
        } else {
            Err(io::ErrorKind::CrossesDevices.into())
        }
    }
}

#[test]
fn a_later_backup_on_another_disk_copies_only_what_is_new() {
    let directory = tempfile::tempdir().unwrap();
    let original = directory.path().join("one/original");
    let backup = |day: &str| directory.path().join("other").join(day);
    let (database, keyspace) = open_on(&original, Arc::new(HookedFs::new(RealFs, TwoDisks)));
    put(&keyspace, "monday");
    database.checkpoint_to(backup("monday")).unwrap();
    keyspace.insert("new", "tuesday").unwrap();
    database
        .checkpoint_after(&backup("monday"), &backup("tuesday"))
        .unwrap();
    let shared = |day| {
        let links = table_links(&backup(day)).into_iter();
        links.filter(|count| *count == 2).count()
    };
    assert!(shared("tuesday") > 0);
    assert_eq!(shared("tuesday"), shared("monday"));
    database.close().unwrap();
    drop((keyspace, database));
    // Each backup is independent of the others.
    std::fs::remove_dir_all(backup("monday")).unwrap();
    let (_database, keyspace) = open(&backup("tuesday"));
    let view = keyspace.view();
    assert_eq!(view.get(b"new").unwrap().unwrap(), "tuesday");
    let first = 0_u32.to_be_bytes();
    assert_eq!(view.get(&first).unwrap().unwrap(), "monday");
}
