//! A golden directory with a tree and a hash keyspace.

use super::*;
use crate::golden;

const FILES: [&str; 7] = [
    "IDENTITY",
    "HARDSTATE",
    "CURRENT",
    "MANIFEST-000001",
    "000001.wal",
    "000002.store",
    "000003.store",
];

/// Each store gets two generations.
fn write() -> MemFs {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    for kind in KINDS {
        let keyspace = database
            .keyspace_with(&kind.to_string(), kind.into())
            .unwrap();
        keyspace.insert("kept", "1").unwrap();
        keyspace.insert("removed", "2").unwrap();
        keyspace.flush();
        stage.idle();
        keyspace.remove("removed").unwrap();
        keyspace
            .insert_with_ttl("expires", "3", Duration::from_mins(1))
            .unwrap();
        keyspace.flush();
        stage.idle();
    }
    database.close();
    disk
}

#[test]
fn the_bytes_of_stores_are_written() {
    let disk = write();
    for name in FILES {
        golden::check(
            &format!("kinds/{name}"),
            &disk.read_whole(&directory().join(name)),
        );
    }
}

#[test]
fn a_directory_with_stores_of_version_1_opens() {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    for name in FILES {
        let file = disk.create(&directory().join(name)).unwrap();
        file.write_at(&golden::load(&format!("kinds/{name}")), 0)
            .unwrap();
    }
    let database = Stage::new(Arc::new(disk)).open().unwrap();
    for kind in KINDS {
        let keyspace = database
            .keyspace_with(&kind.to_string(), kind.into())
            .unwrap();
        let rows: Vec<_> = rows_of(&keyspace.view(), kind).into_iter().collect();
        assert_eq!(
            rows,
            [("expires".into(), "3".into()), ("kept".into(), "1".into())]
        );
        assert_eq!(keyspace.memtable_usage().entries, 0);
        assert!(keyspace.ttl("expires").unwrap().is_some());
    }
}
