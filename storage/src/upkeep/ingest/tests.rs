use std::assert_matches;
use std::path::Path;

use bytes::Bytes;

use super::*;
use crate::base::direction::Direction;
use crate::base::durability::WriteOptions;
use crate::database::tests::shorthand::ENOSPC;
use crate::database::tests::stage::Stage;
use crate::database::{Database, DatabaseOptions};
use crate::disk::vfs::{FaultFs, FaultOperation, MemFs, Vfs};
use crate::entries::batch::WriteBatch;
use crate::keyspace::transaction::Isolation;

/// A database whose jobs run on threads, since an ingest waits for them.
fn open(disk: &MemFs) -> Database {
    let stage = Stage::threaded(Arc::new(disk.clone()));
    stage.open_with(DatabaseOptions::for_tests()).unwrap()
}

fn put(keyspace: &Keyspace, number: u32, value: &str) {
    keyspace.insert(number.to_be_bytes(), value).unwrap();
}

fn value(keyspace: &Keyspace, number: u32) -> Option<Bytes> {
    keyspace.get(number.to_be_bytes()).unwrap()
}

#[test]
fn a_load_is_newer_than_what_was_written_before_and_older_than_what_comes_after() {
    let disk = MemFs::new();
    let database = open(&disk);
    let keyspace = database.keyspace("test").unwrap();
    put(&keyspace, 5, "before");
    put(&keyspace, 5_000, "before");
    let before = keyspace.view();
    let mut ingest = database.ingest(&keyspace).unwrap();
    for key in 0..1_000_u32 {
        ingest.add(&key.to_be_bytes(), b"loaded").unwrap();
    }
    let refused = ingest.add(&7_u32.to_be_bytes(), b"again");
    assert_matches!(refused, Err(StorageError::NotAscending));
    put(&keyspace, 6, "before");
    ingest.finish().unwrap();
    put(&keyspace, 7, "after");
    assert_eq!(before.get(&1_u32.to_be_bytes()).unwrap(), None);
    let check = |database: &Database| {
        let view = database.keyspace("test").unwrap().view();
        let value = |key: u32| view.get(&key.to_be_bytes()).unwrap().unwrap();
        let values = [5, 6, 7, 999, 5_000].map(value);
        assert_eq!(values, ["loaded", "loaded", "after", "loaded", "before"]);
        assert_eq!(view.scan_all(Direction::Forward).count(), 1_001);
    };
    check(&database);
    database.close().unwrap();
    let database = open(&disk);
    check(&database);
    let mut second = database
        .ingest(&database.keyspace("second").unwrap())
        .unwrap();
    second.add(b"key", b"value").unwrap();
    second.finish().unwrap();
    assert!(
        database.metrics().level_tables[6] > 0,
        "it goes to the bottom"
    );
}

#[test]
fn a_value_that_no_table_takes_is_refused_and_the_load_goes_on() {
    let database = open(&MemFs::new());
    let keyspace = database.keyspace("test").unwrap();
    let mut ingest = database.ingest(&keyspace).unwrap();
    // The zeroed pages are never touched, so they use no memory.
    let refused = ingest.add(b"key", &vec![0; BATCH_BYTES_MAX + 1]);
    assert_matches!(refused, Err(StorageError::BatchTooLarge { .. }));
    ingest.add(b"key", b"value").unwrap();
    ingest.finish().unwrap();
    assert_eq!(keyspace.view().get(b"key").unwrap(), Some("value".into()));
}

#[test]
fn a_load_that_is_given_up_leaves_nothing() {
    let disk = MemFs::new();
    let database = open(&disk);
    let keyspace = database.keyspace("test").unwrap();
    let mut ingest = database.ingest(&keyspace).unwrap();
    for key in 0..1_000_u32 {
        ingest.add(&key.to_be_bytes(), &key.to_le_bytes()).unwrap();
    }
    drop(ingest);
    database.close().unwrap();
    drop(database);
    let database = open(&disk);
    assert_eq!(database.metrics().level_tables, [0; 7]);
    assert_eq!(disk.table_names().len(), 0);
}

#[test]
fn a_transaction_notices_a_load() {
    let database = open(&MemFs::new());
    let keyspace = database.keyspace("test").unwrap();
    put(&keyspace, 1, "before");
    let mut transaction = database.begin(Isolation::Snapshot, &[&keyspace]).unwrap();
    let key = 1_u32.to_be_bytes();
    assert_eq!(transaction.get(&keyspace, &key).unwrap().unwrap(), "before");
    let mut ingest = database.ingest(&keyspace).unwrap();
    ingest.add(&key, b"loaded").unwrap();
    ingest.finish().unwrap();
    transaction.insert(&keyspace, key, "after").unwrap();
    let refused = transaction.commit(WriteOptions::default());
    assert_matches!(refused, Err(StorageError::Conflict));
    let other = open(&MemFs::new());
    let refused = other.ingest(&keyspace);
    assert_matches!(refused, Err(StorageError::ForeignKeyspace));
}

#[test]
fn ten_thousand_tables_are_read_and_opened_again() {
    let disk = MemFs::new();
    let open = || {
        let stage = Stage::threaded(Arc::new(disk.clone()));
        let options = DatabaseOptions {
            table_bytes: 1,
            level_base_bytes: 1 << 30,
            ..DatabaseOptions::for_tests()
        };
        stage.open_with(options).unwrap()
    };
    let database = open();
    let keyspace = database.keyspace("test").unwrap();
    let mut ingest = database.ingest(&keyspace).unwrap();
    for key in 0..10_000_u32 {
        ingest.add(&key.to_be_bytes(), b"value").unwrap();
    }
    ingest.finish().unwrap();
    let mut opened = Some(database);
    for _ in 0..2 {
        let database = opened.take().unwrap_or_else(open);
        let tables: u64 = database.metrics().level_tables.iter().sum();
        assert_eq!(tables, 10_000);
        let keyspace = database.keyspace("test").unwrap();
        assert_eq!(value(&keyspace, 7_777).unwrap(), "value");
        let all = keyspace.view().scan_all(Direction::Reverse);
        assert_eq!(all.count(), 10_000);
        database.close().unwrap();
    }
}

#[test]
fn a_load_that_has_lost_entries_stays_aborted() {
    let faults = FaultFs::over(MemFs::new());
    let stage = Stage::threaded(Arc::new(faults.clone()));
    let database = stage.open().unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let mut ingest = database.ingest(&keyspace).unwrap();
    faults.fail_after(FaultOperation::Write, "*.sst", 1, ENOSPC);
    let mut keys = 0..100_000_u32;
    let add = |ingest: &mut Ingest, key: u32| ingest.add(&key.to_be_bytes(), &[7; 100]);
    let refused = keys.find_map(|key| add(&mut ingest, key).err());
    assert_matches!(refused, Some(StorageError::Io(_)));
    let again = add(&mut ingest, 200_000);
    assert_matches!(again, Err(StorageError::Io(_)));
    assert_matches!(ingest.finish(), Err(StorageError::Io(_)));
    assert_eq!(value(&keyspace, 0), None);
}

#[test]
fn tables_of_another_database_are_taken_with_what_they_delete() {
    let disk = MemFs::new();
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        ..DatabaseOptions::for_tests()
    };
    let stage = Stage::on(&disk);
    let source = stage.open_with(options).unwrap();
    let from = source.keyspace("source").unwrap();
    // No job gets to merge the tables.
    let flush = |tables| {
        from.flush();
        while source.metrics().level_tables.iter().sum::<u64>() < tables {
            assert!(stage.executor.step_one(), "the flush is a job");
        }
    };
    // Tombstones that hide nothing would not be flushed.
    for key in [150, 350] {
        put(&from, key, "older");
    }
    flush(1);
    for key in 100..200 {
        put(&from, key, "value");
    }
    let mut batch = WriteBatch::new();
    batch.remove(150_u32.to_be_bytes());
    batch.remove_range(300_u32.to_be_bytes()..400_u32.to_be_bytes());
    let never = kelp_seams::WallMillis::new(u64::MAX);
    batch.put_until(250_u32.to_be_bytes().to_vec(), b"short", never);
    from.write(batch).unwrap();
    flush(2);
    let copy = Path::new("/copy");
    source.checkpoint_to(copy).unwrap();
    source.close().unwrap();
    drop((from, source));

    let seams = Stage::threaded(Arc::new(disk.clone())).seams;
    let database =
        Database::open(Path::new("/target"), DatabaseOptions::for_tests(), seams).unwrap();
    let keyspace = database.keyspace("target").unwrap();
    for key in [1, 150, 350, 450] {
        put(&keyspace, key, "before");
    }
    let mut ingest = database.ingest(&keyspace).unwrap();
    let strange = ingest.add_table(&copy.join("CURRENT"));
    assert_matches!(strange, Err(StorageError::Io(_)));
    let names = disk.list(copy).unwrap();
    let tables: Vec<_> = names
        .iter()
        .filter(|name| FileNumber::from_sstable_name(name).is_some())
        .collect();
    let [_, table] = tables[..] else {
        panic!("{tables:?}");
    };
    ingest.add_table(&copy.join(table)).unwrap();
    let again = ingest.add_table(&copy.join(table));
    assert_matches!(again, Err(StorageError::NotAscending));
    ingest.finish().unwrap();
    let values = [1, 450, 100, 250].map(|key| value(&keyspace, key).unwrap());
    assert_eq!(values, ["before", "before", "value", "short"]);
    assert_eq!([150, 350].map(|key| value(&keyspace, key)), [None, None]);

    // The same holds for a keyspace that was never written to.
    let loaded = database.keyspace("loaded").unwrap();
    let mut first = database.ingest(&loaded).unwrap();
    first.add(&150_u32.to_be_bytes(), b"before").unwrap();
    first.finish().unwrap();
    let mut second = database.ingest(&loaded).unwrap();
    second.add_table(&copy.join(table)).unwrap();
    second.finish().unwrap();
    assert_eq!(value(&loaded, 150), None);
    put(&loaded, 150, "after");
    assert_eq!(value(&loaded, 150), Some("after".into()));
}
