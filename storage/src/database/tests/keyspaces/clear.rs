//! What a clear and a drop do to handles, views, transactions and files.

use super::*;
use crate::keyspace::read_view::Cached;
use crate::keyspace::transaction::Isolation;
use crate::keyspace::write::views;
use crate::tables::catalog::KeyspaceOptions;

#[test]
fn a_clear_empties_the_keyspace_and_frees_its_files_after_the_last_view() {
    for options in [KeyspaceOptions::default(), KeyspaceOptions::unlogged()] {
        let site = Site::new();
        let keyspace = site.database.keyspace_with("a", options).unwrap();
        site.fill(&keyspace, 0..305);
        let old = keyspace.view();
        assert!(old.get(&key(7)).unwrap().is_some(), "the row is cached");
        keyspace.clear().unwrap();
        assert_eq!(keyspace.view().get(&key(7)).unwrap(), None);
        assert_eq!((keyspace.approximate_len(), keyspace.disk_bytes()), (0, 0));
        assert_eq!(keyspace.write(puts(9..10)).unwrap().first.get(), 306);
        site.run();
        assert!(keys_in(&old).into_iter().eq(0..305));
        drop(old);
        site.run();
        assert_eq!(site.table_bytes(), 0);
        let site = site.restarted();
        let keyspace = site.database.keyspace_with("a", options).unwrap();
        let expected: &[u32] = if options.is_logged { &[9] } else { &[] };
        assert_eq!(keys(&keyspace), expected);
    }
}

#[test]
fn a_clear_does_the_same_disk_operations_for_any_count_of_keys() {
    let operations = |count| {
        let options = DatabaseOptions {
            wal_file_bytes: 1 << 20,
            manifest_bytes: 1 << 20,
            ..DatabaseOptions::for_tests()
        };
        let site = Site::with(MemFs::new(), options);
        let keyspace = site.keyspace("a");
        site.fill(&keyspace, 0..count);
        keyspace.write(puts(0..1)).unwrap();
        let before = site.faults.operation_count();
        keyspace.clear().unwrap();
        site.faults.operation_count() - before
    };
    assert_eq!(operations(100), operations(1_000));
}

#[test]
fn old_handles_of_a_dropped_keyspace_fail_even_when_its_name_is_used_again() {
    let site = Site::new();
    let (database, old, other) = (&site.database, site.keyspace("a"), site.keyspace("b"));
    site.fill(&old, 0..105);
    let (view, mut load) = (old.view(), database.ingest(&old).unwrap());
    load.add(b"key", b"value").unwrap();
    assert!(database.drop_keyspace("a").unwrap());
    let new = database.unlogged_keyspace("a").unwrap();
    assert!(old.is_dropped() && !new.is_dropped());
    let mut scan = old.view().prefix(b"", Direction::Reverse);
    let results = [
        old.write(puts(0..1)).map(drop),
        old.write(WriteBatch::new()).map(drop),
        put_in_all(database, &[&old, &other], 1, WriteOptions::default()),
        old.view().get(&key(1)).map(drop),
        scan.next().unwrap().map(drop),
        database.begin(Isolation::Snapshot, &[&old]).map(drop),
        database.ingest(&old).map(drop),
        load.finish(),
        old.flush_and_wait(),
        old.compact(),
        old.clear(),
    ];
    for (place, result) in results.iter().enumerate() {
        let is_refused = matches!(result, Err(StorageError::KeyspaceDropped));
        assert!(is_refused, "call {place}: {result:?}");
    }
    assert!(scan.next().is_none());
    assert_eq!(old.view().get_cached(&key(1)), Cached::NeedsDisk);
    assert_eq!(views(&[&old, &new, &old]).len(), 3);
    assert_eq!((keys(&new), keys(&other)), (vec![], vec![]));
    assert!(keys_in(&view).into_iter().eq(0..105));
    drop(view);
    site.run();
    assert_eq!(site.table_bytes(), 0);
}

#[test]
fn replay_ignores_a_dropped_keyspace_and_keeps_the_other_parts_of_a_batch() {
    let site = Site::new();
    let (old, other) = (site.keyspace("a"), site.keyspace("b"));
    put_in_all(&site.database, &[&old, &other], 1, WriteOptions::default()).unwrap();
    site.database.drop_keyspace("a").unwrap();
    let new = site.keyspace("a");
    put_in_all(&site.database, &[&new, &other], 2, WriteOptions::default()).unwrap();
    let site = site.restarted();
    assert_eq!(keys(&site.keyspace("a")), [2]);
    assert_eq!(keys(&site.keyspace("b")), [1, 2]);
}

#[test]
fn a_clear_or_drop_releases_the_log_and_the_memory() {
    for removal in Removal::BOTH {
        let options = DatabaseOptions {
            memtable_bytes: 1 << 20,
            wal_bytes_max: 1 << 20,
            ..DatabaseOptions::for_tests()
        };
        let site = Site::with(MemFs::new(), options);
        let keyspace = site.keyspace("a");
        site.fill(&keyspace, 0..300);
        assert!(site.database.metrics().wal_files > 5);
        removal.apply(&site.database).unwrap();
        site.stage.idle();
        let metrics = site.database.metrics();
        assert_eq!((metrics.wal_files, metrics.flushes), (1, 0));
        assert_eq!(keyspace.memtable_usage().bytes, 0);
        assert_eq!(site.restarted().database.metrics().memtable_entries, 0);
    }
}

#[test]
fn a_transaction_conflicts_with_a_clear_or_drop_of_what_it_used() {
    let site = Site::new();
    let (database, used, other) = (&site.database, site.keyspace("a"), site.keyspace("b"));
    let begin = |writes_used: bool| {
        let both = [&used, &other];
        let mut transaction = database.begin(Isolation::Serializable, &both).unwrap();
        transaction.get(&used, &key(1)).unwrap();
        let written = if writes_used { &used } else { &other };
        transaction.insert(written, key(2), "value").unwrap();
        transaction
    };
    let open = [begin(true), begin(false)];
    used.clear().unwrap();
    for transaction in open {
        let result = transaction.commit(WriteOptions::default());
        assert!(matches!(result, Err(StorageError::Conflict)));
    }
    begin(true).commit(WriteOptions::default()).unwrap();
    let open = [begin(true), begin(false)];
    database.drop_keyspace("a").unwrap();
    for transaction in open {
        let result = transaction.commit(WriteOptions::default());
        assert!(matches!(result, Err(StorageError::KeyspaceDropped)));
    }
    assert_eq!(keys(&other), []);
}

#[test]
fn a_closed_database_neither_clears_nor_drops() {
    let site = Site::new();
    let keyspace = site.keyspace("a");
    keyspace.write(puts(0..1)).unwrap();
    site.database.close().unwrap();
    assert!(matches!(keyspace.clear(), Err(StorageError::Closed)));
    let dropped = site.database.drop_keyspace("a");
    assert!(matches!(dropped, Err(StorageError::Closed)));
    assert_eq!(keys(&site.restarted().keyspace("a")), [0]);
}
