//! Edits: what they publish, and when they are declined.

use super::super::*;
use super::fixture::*;
use crate::disk::vfs::MemFs;

#[test]
fn a_keyspace_is_made_once_and_keeps_its_options() {
    let (fixture, catalog) = Fixture::opened();
    let options = StoredOptions {
        block_bytes: 16_384,
        ..StoredOptions::unlogged()
    };
    let made = catalog.keyspace("logs", options).unwrap();
    let other = state(&catalog);
    assert_ne!(made.id(), other.id());
    drop(catalog);
    let catalog = fixture.open().unwrap();
    let found = catalog.keyspace("logs", StoredOptions::unlogged()).unwrap();
    assert_eq!((found.id(), found.options()), (made.id(), options));
    let name = "x".repeat(1025);
    let refused = catalog.keyspace(&name, options);
    assert!(matches!(refused, Err(StorageError::TooLarge { .. })));
}

#[test]
fn a_commit_is_published_and_is_there_after_a_reopen() {
    let (fixture, catalog) = Fixture::opened();
    let id = state(&catalog).id();
    let meta = write(&catalog, &["a", "b"], 7);
    let mut change = change(0, meta, Vec::new());
    change.last_sequence = Some(SequenceNumber::new(9));
    let mut seen = None;
    let committed = catalog.commit(id, change, |version| seen = Some(shape(version)));
    let version = published(committed.unwrap());
    assert_eq!(seen, Some(shape(&version)));
    assert_eq!(version.last_sequence(), SequenceNumber::new(9));
    assert_eq!(value(&version, "b").unwrap(), "b@7");
    let expected = shape(&version);
    drop((catalog, version));
    let catalog = fixture.open().unwrap();
    assert_eq!(shape(&state(&catalog)), expected);
    assert_eq!(value(&state(&catalog), "a").unwrap(), "a@7");
}

#[test]
fn an_edit_whose_input_or_keyspace_is_gone_is_declined_and_changes_nothing() {
    let (fixture, catalog) = Fixture::opened();
    let version = flush(&catalog, &["a"], 1);
    let inputs = all_of(&version);
    merge(&catalog, &["a"], 2, 1);
    let before = shape(&state(&catalog));
    for (id, removed) in [
        (version.id(), inputs),
        (version.id(), vec![(2, FileNumber::new(99))]),
        (KeyspaceId::from_encoded(77).unwrap(), Vec::new()),
    ] {
        let change = change(1, write(&catalog, &["b"], 3), removed);
        let committed = catalog.commit(id, change, |_| panic!("nothing is published"));
        assert!(matches!(committed.unwrap(), Committed::Declined));
    }
    assert_eq!(shape(&state(&catalog)), before);
    assert_eq!(shape(&state(&fixture.open().unwrap())), before);
}

#[test]
fn tables_that_overlap_on_a_deeper_level_are_refused() {
    let (fixture, catalog) = Fixture::opened();
    merge(&catalog, &["c", "f"], 1, 3);
    let before = shape(&state(&catalog));
    for keys in [["a", "c"], ["f", "g"], ["d", "e"], ["a", "z"]] {
        let refused = add(&catalog, 3, &write(&catalog, &keys, 2));
        assert!(matches!(refused, Err(StorageError::Corruption(_))));
    }
    assert_eq!(shape(&state(&catalog)), before);
    assert_eq!(shape(&state(&fixture.open().unwrap())), before);
}

#[test]
fn a_table_that_is_there_already_is_refused() {
    let (fixture, catalog) = Fixture::opened();
    let version = flush(&catalog, &["a"], 1);
    let (_, table) = version.tables().next().unwrap();
    let again = TableMeta {
        epoch: 0,
        ..table.meta().clone()
    };
    let refused = add(&catalog, 0, &again);
    assert!(matches!(refused, Err(StorageError::Corruption(_))));
    assert_eq!(shape(&state(&fixture.open().unwrap())), shape(&version));
}

#[test]
fn numbers_are_never_given_twice() {
    let fixture = Fixture::new(MemFs::new());
    let mut before = FileNumber::new(0);
    for _ in 0..5 {
        let catalog = fixture.open().unwrap();
        for round in 0..10 {
            flush(&catalog, &["a"], round);
            let number = catalog.next_number();
            assert!(number > before);
            before = number;
        }
    }
}

#[test]
fn a_full_manifest_is_rolled_and_the_old_one_removed() {
    let (fixture, catalog) = Fixture::opened();
    for round in 0..50 {
        merge(&catalog, &["a", "b"], round, 6);
    }
    let metrics = catalog.metrics();
    assert!(metrics.manifest_rolls > 3, "{metrics:?}");
    assert!(metrics.manifest_bytes <= 2048);
    let files = fixture.files();
    let manifests = files.iter().filter(|name| name.starts_with("MANIFEST"));
    assert_eq!(manifests.count(), 1, "{files:?}");
    let expected = shape(&state(&catalog));
    drop(catalog);
    assert_eq!(shape(&state(&fixture.open().unwrap())), expected);
}
