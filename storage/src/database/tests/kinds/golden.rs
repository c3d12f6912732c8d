//! A golden directory with a tree and a hash keyspace.

use super::super::golden::{check_golden, golden_disk};
use super::*;

const FILES: [&str; 7] = [
    "IDENTITY",
    "HARDSTATE",
    "CURRENT",
    "MANIFEST-000001",
    "000001.wal",
    "000002.store",
    "000003.store",
];

fn named_after(database: &Database, kind: KeyspaceKind) -> Keyspace {
    let name = kind.to_string();
    database.keyspace_with(&name, kind.into()).unwrap()
}

/// Each store gets two editions.
fn write() -> MemFs {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    for kind in KINDS {
        let keyspace = named_after(&database, kind);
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
    database.close().unwrap();
    disk
}

#[test]
fn the_bytes_of_stores_are_written() {
    check_golden(&write(), "kinds/", &FILES);
}

#[test]
fn a_directory_with_stores_of_version_1_opens() {
    let database = Stage::on(&golden_disk("kinds/", &FILES)).open().unwrap();
    for kind in KINDS {
        let keyspace = named_after(&database, kind);
        let rows: Vec<_> = rows_of(&keyspace.view(), kind).into_iter().collect();
        assert_eq!(
            rows,
            [("expires".into(), "3".into()), ("kept".into(), "1".into())]
        );
        assert_eq!(keyspace.memtable_usage().entries, 0);
        assert!(keyspace.ttl("expires").unwrap().is_some());
    }
}
