//! Batches that are longer than a record of the write-ahead log.

use std::sync::Mutex;

use super::*;
use crate::base::durability::{Durability, WriteOptions};
use crate::database::tests::stage::directory;

const ALWAYS: WriteOptions = WriteOptions::new(Durability::Always);

/// One large value and many small ones, of which neither fits a record.
fn large() -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put("large", vec![7; 20 << 20]);
    for number in 0..200_000_u32 {
        batch.put(number.to_be_bytes().to_vec(), vec![1; 100]);
    }
    batch
}

/// How much of the batch there is.
fn count(keyspace: &Keyspace) -> usize {
    let view = keyspace.view();
    let large = view.get(b"large").unwrap();
    assert!(
        large.is_none_or(|value| value.len() == 20 << 20 && value.iter().all(|byte| *byte == 7))
    );
    scan(&view, Direction::Forward).len()
}

#[test]
fn a_batch_of_many_records_is_there_as_a_whole_or_not_at_all() {
    let disk = MemFs::new();
    let stage = Stage::new(Arc::new(disk.clone()));
    let database = stage.open_with(DatabaseOptions::default()).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    keyspace.put_one("before", "");
    // The disk as it is when all was written and nothing was synced.
    let unsynced = Arc::new(Mutex::new(None));
    let taken = Arc::clone(&unsynced);
    disk.on_sync(Arc::new(move |_, disk| {
        taken
            .lock()
            .unwrap()
            .get_or_insert_with(|| disk.kill_clone());
    }));
    keyspace.write_with(large(), ALWAYS).unwrap();
    assert_eq!(count(&keyspace), 200_002);
    let unsynced = unsynced.lock().unwrap().take().unwrap();
    let logs = unsynced.wal_names();
    let [log] = logs.as_slice() else {
        panic!("one file holds the batch");
    };
    let path = directory().join(log);
    for (length, expected) in [(usize::MAX, 200_002), (30 << 20, 1), (1 << 20, 1)] {
        let disk = unsynced.kill_clone();
        disk.corrupt(&path, |bytes| bytes.truncate(length)).unwrap();
        for _ in 0..2 {
            let stage = Stage::new(Arc::new(disk.clone()));
            let database = stage.open_with(DatabaseOptions::default()).unwrap();
            let keyspace = database.keyspace("test").unwrap();
            assert_eq!(count(&keyspace), expected, "{length} bytes were written");
            database.close();
        }
    }
}

#[test]
fn older_programs_refuse_only_files_with_such_a_batch() {
    let disk = MemFs::new();
    let stage = Stage::new(Arc::new(disk.clone()));
    let database = stage.open_with(DatabaseOptions::default()).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let version = || {
        let path = directory().join(&disk.wal_names()[0]);
        disk.durable_bytes(&path).unwrap()[4]
    };
    let write = |bytes| {
        let batch = WriteBatch::of_put("key", vec![0; bytes]);
        keyspace.write_with(batch, ALWAYS).unwrap();
    };
    write(10);
    assert_eq!(version(), 1);
    write(17 << 20);
    assert_eq!(version(), 2);
}
