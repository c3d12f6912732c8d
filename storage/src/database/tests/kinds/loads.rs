//! Bulk loads into stores.

use super::*;

fn rows() -> Rows {
    (50..400)
        .map(|number| (key(number), "loaded".into()))
        .collect()
}

fn begin(database: &Database, keyspace: &Keyspace) -> Result<Ingest, StorageError> {
    let mut ingest = database.ingest(keyspace)?;
    for (key, value) in rows() {
        ingest.add(&key, &value)?;
    }
    Ok(ingest)
}

fn load(fixture: &Modelled) -> Result<(), StorageError> {
    begin(&fixture.database, fixture)?.finish()
}

#[test]
fn a_load_is_atomic_with_a_fault_at_each_operation_and_a_crash_at_each_sync() {
    for (kind, count) in KINDS.into_iter().flat_map(|own| [(own, 0), (own, 100)]) {
        let mut after = Modelled::flushed(kind, count).expected;
        after.extend(rows());
        check_atomic(
            || Modelled::flushed(kind, count),
            &after,
            |fixture| load(fixture).is_ok(),
        );
    }
}

#[test]
fn the_file_of_a_load_becomes_the_store_of_an_empty_keyspace_or_is_removed() {
    for kind in KINDS {
        let fixture = Modelled::new(kind);
        drop(begin(&fixture.database, &fixture).unwrap());
        fixture.database.ingest(&fixture).unwrap().finish().unwrap();
        fixture.run();
        assert_eq!(fixture.stores(), []);
        let ingest = begin(&fixture.database, &fixture).unwrap();
        let (path, _) = fixture.stores().remove(0);
        ingest.finish().unwrap();
        assert_eq!(fixture.stores(), [(path, fixture.disk_bytes())]);
    }
}

#[test]
fn a_load_replaces_unflushed_writes_and_cached_rows_but_no_view() {
    for kind in KINDS {
        let database = Stage::threaded(Arc::new(MemFs::new())).open().unwrap();
        let keyspace = database.keyspace_with("data", kind.into()).unwrap();
        let value = |number| keyspace.get(key(number)).unwrap().unwrap();
        let ingest = begin(&database, &keyspace).unwrap();
        keyspace.put_one(key(50), "before");
        keyspace.flush_and_wait().unwrap();
        assert_eq!([50; 3].map(value), ["before"; 3]);
        keyspace.put_one(key(1), "before");
        keyspace.put_one(key(51), "before");
        let old = keyspace.view();
        ingest.finish().unwrap();
        keyspace.put_one(key(52), "after");
        assert_eq!(
            [1, 50, 51, 52].map(value),
            ["before", "loaded", "loaded", "after"]
        );
        assert_eq!((old.len().unwrap(), keyspace.len().unwrap()), (3, 351));
    }
}

#[test]
fn a_rewrite_does_not_undo_a_load() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 100);
        let outcome = fixture.begin_rewrite();
        load(&fixture).unwrap();
        fixture.expected.extend(rows());
        fixture.stage.idle();
        outcome.try_recv().unwrap().unwrap();
        fixture.check();
    }
}

#[test]
fn a_table_is_loaded_with_what_it_deletes() {
    for (kind, has_range) in KINDS
        .into_iter()
        .flat_map(|own| [(own, false), (own, true)])
    {
        let mut fixture = Modelled::flushed(kind, 100);
        let source = fixture.database.keyspace("source").unwrap();
        // Only deletes that may hide something are flushed.
        source.put_one(key(0), "old");
        source.put_one(key(99), "old");
        fixture.stage.flush(&source);
        let mut after = fixture.expected.clone();
        if has_range {
            source.remove_range(key(20)..key(40)).unwrap();
            after.retain(|kept, _| !(key(20)..key(40)).contains(kept));
        }
        for number in [10, 30, 50] {
            source.delete_one(key(number));
            after.remove(&key(number));
            source.put_one(key(number + 1), "new");
            after.insert(key(number + 1), "new".into());
        }
        source.flush();
        while source.memtable_usage().entries > 0 {
            assert!(fixture.stage.executor.step_one());
        }
        let mut ingest = fixture.database.ingest(&fixture).unwrap();
        let added = ingest.add_table(&fixture.disk.paths_with(".sst")[1]);
        if has_range && kind == KeyspaceKind::Hash {
            assert!(matches!(added, Err(StorageError::Unsupported { .. })));
        } else {
            fixture.expected = after;
        }
        ingest.finish().unwrap();
        fixture.check();
        fixture.run();
        fixture.check_no_orphans();
    }
}
