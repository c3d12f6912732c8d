//! Batches that are longer than a record of the write-ahead log.

use std::sync::Mutex;

use super::*;
use crate::crash_driver::scaled_count;

const ALWAYS: WriteOptions = WriteOptions::new(Durability::Always);

fn open(disk: &MemFs) -> Fixture {
    let site = Site::with(disk.clone(), DatabaseOptions::default());
    site.with_keyspace("test", KeyspaceOptions::default())
}

/// One large value and `small_count` small ones, of which neither fits a record.
fn large(small_count: usize) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put("large", vec![7; 20 << 20]);
    for number in 0..u32::try_from(small_count).unwrap() {
        let value = vec![1; 20_000_000 / small_count];
        batch.put(number.to_be_bytes().to_vec(), value);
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
    let keyspace = open(&disk);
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
    let small_count = usize::try_from(scaled_count(200_000)).unwrap();
    let all = small_count + 2;
    keyspace.write_with(large(small_count), ALWAYS).unwrap();
    assert_eq!(count(&keyspace), all);
    let unsynced = unsynced.lock().unwrap().take().unwrap();
    let [path] = <[_; 1]>::try_from(unsynced.paths_with(".wal")).expect("one file holds the batch");
    for (length, expected) in [(usize::MAX, all), (30 << 20, 1), (1 << 20, 1)] {
        let disk = unsynced.kill_clone();
        disk.corrupt(&path, |bytes| bytes.truncate(length)).unwrap();
        for _ in 0..2 {
            assert_eq!(count(&open(&disk)), expected, "{length} bytes were written");
        }
    }
}

#[test]
fn older_programs_refuse_only_files_with_such_a_batch() {
    let disk = MemFs::new();
    let keyspace = open(&disk);
    let version = || disk.durable_bytes(&disk.paths_with(".wal")[0]).unwrap()[4];
    let write = |bytes| {
        let batch = WriteBatch::of_put("key", vec![0; bytes]);
        keyspace.write_with(batch, ALWAYS).unwrap();
    };
    write(10);
    assert_eq!(version(), 1);
    write(17 << 20);
    assert_eq!(version(), 2);
}
