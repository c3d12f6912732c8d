//! Error messages name the file and the cause, and say "corrupt" only of bytes that were read.

use super::corruption::copy;
use super::*;

const EACCES: i32 = 13;
const DENIED: &str = "permission denied";

fn batch(key: &'static str) -> WriteBatch {
    WriteBatch::of_put(key, "value")
}

/// Keeps no table in memory, so that each read needs its file.
fn options() -> DatabaseOptions {
    DatabaseOptions {
        block_cache_bytes: 0,
        open_tables_max: 1,
        ..DatabaseOptions::for_tests()
    }
}

/// A database with two tables and a write in the log alone.
fn filled() -> Fixture {
    let site = Site::with(MemFs::new(), options());
    site.database.raise_boot().unwrap();
    let fixture = site.with_keyspace("test", KeyspaceOptions::default());
    for key in ["first", "second"] {
        fixture.put_one(key, "value");
        fixture.settle();
    }
    fixture.put_one("third", "value");
    fixture
}

fn refuse_all(faults: &FaultFs, name: &str) {
    let rule = FaultRule::once(None, 0, Fault::Errno(EACCES));
    faults.add(rule.for_files(name).times(u64::MAX));
}

#[test]
fn a_start_calls_no_file_corrupt_that_is_missing_or_out_of_reach() {
    let Fixture { disk, database, .. } = filled();
    database.close().unwrap();
    // An error on LOCK names the directory instead.
    let mut names = disk.list(directory()).unwrap();
    names.retain(|name| name != "LOCK");
    let mut missing = 0;
    for name in &names {
        let path = directory().join(name);
        let without = copy(&disk);
        without.remove(&path).unwrap();
        let stage = Stage::new(Arc::new(without));
        let read_only = ReadOnlyDatabase::open(directory(), &options(), &stage.seams).map(drop);
        // The second start meets the marker that the first one has left.
        let start = |_| stage.open_with(options()).map(drop);
        let started = [0, 1].map(start).into_iter().chain([read_only]);
        for refused in started.filter_map(Result::err) {
            let text = refused.to_string();
            assert!(!text.contains("corrupt"), "without {name}: {text}");
            assert!(text.contains(name), "without {name}: {text}");
            missing += usize::from(text.contains("missing"));
        }

        let faults = FaultFs::over(copy(&disk));
        refuse_all(&faults, name);
        let stage = Stage::new(Arc::new(faults));
        if let Err(refused) = stage.open_with(options()).map(drop) {
            let text = refused.to_string();
            assert!(!text.contains("corrupt"), "{text}");
            assert!(
                text.contains(name) && text.contains(DENIED),
                "{name}: {text}"
            );
        }
    }
    assert!(missing >= 6, "tables, CURRENT and its manifest are missed");
}

#[test]
fn a_failure_in_use_names_the_file_and_the_cause() {
    let refusing = |name: &str| {
        let fixture = filled();
        refuse_all(&fixture.faults, name);
        (fixture.database, fixture.keyspace)
    };
    let check = |error: StorageError, name: &str| {
        let text = error.to_string();
        assert!(text.contains(name) && text.contains(DENIED), "{text}");
        assert!(!text.contains("corrupt"), "{text}");
    };

    let (database, keyspace) = refusing("*.sst");
    check(keyspace.view().get(b"first").unwrap_err(), ".sst");
    let copied = database.checkpoint_to("/copy").unwrap_err();
    check(copied, "/copy");

    let (database, keyspace) = refusing("*.wal");
    let synced = keyspace.write_with(batch("fourth"), WriteOptions::new(Durability::Always));
    check(synced.unwrap_err(), ".wal");
    check(keyspace.write(batch("fifth")).unwrap_err(), ".wal");
    drop(database);

    let (database, _keyspace) = refusing("HARDSTATE");
    check(database.raise_boot().unwrap_err(), "HARDSTATE");

    let (database, _keyspace) = refusing("IDENTITY*");
    check(database.bind(b"node one").unwrap_err(), "IDENTITY");

    let (database, _keyspace) = refusing("MANIFEST*");
    check(database.keyspace("other").unwrap_err(), "manifest");
}
