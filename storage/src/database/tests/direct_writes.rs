//! Writes that bypass the queue of the log, and values that it does not copy.

use std::assert_matches;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::disk::vfs::{Hook, HookedFs, VfsFile};

/// A keyspace with `count` keys, whose next write to the log fails `times` with `code`.
fn failing_after(count: u8, times: u64, code: i32) -> Fixture {
    let fixture = Site::new().with_keyspace("test", KeyspaceOptions::default());
    for key in 0..count {
        fixture.insert([key], "value").unwrap();
    }
    fixture
        .faults
        .fail_times(FaultOperation::Write, "*.wal", times, code);
    fixture
}

fn count_after_kill(fixture: &Fixture) -> usize {
    let site = Site::on(fixture.disk.kill_clone());
    site.keyspace("test").len().unwrap()
}

#[test]
fn a_direct_write_without_space_is_written_later_at_its_place() {
    for count in 1..30 {
        let fixture = failing_after(count, u64::MAX, ENOSPC);
        let refused = fixture.insert("waits", "value");
        assert_matches!(refused, Err(StorageError::DiskFull { is_visible: true }));
        fixture.faults.clear();
        fixture.stage.pass(Duration::from_millis(200));
        fixture.insert("later", "value").unwrap();
        assert_eq!(count_after_kill(&fixture), usize::from(count) + 2);
        fixture.run();
        assert_eq!(fixture.metrics().wal_queued_bytes, 0);
    }
}

#[test]
fn a_failed_direct_write_poisons_the_log() {
    for count in 1..30 {
        let fixture = failing_after(count, 1, EIO);
        for key in ["fails", "later"] {
            let refused = fixture.insert(key, "value");
            assert_matches!(refused, Err(StorageError::Poisoned(_)));
        }
        assert_eq!(count_after_kill(&fixture), usize::from(count));
    }
}

#[test]
fn direct_and_queued_writes_leave_the_same_files() {
    let [direct, queued] = [Durability::Os, Durability::Buffered].map(|durability| {
        let options = DatabaseOptions {
            wal_file_bytes: 20 << 10,
            ..DatabaseOptions::default()
        };
        let fixture = Fixture::with(options, KeyspaceOptions::default());
        let keyspace = fixture.with_durability(durability);
        for number in 0..600_usize {
            keyspace
                .insert(number.to_string(), vec![7; number * 37 % 300])
                .unwrap();
            fixture.log().unwrap().write_queued().unwrap();
            if number % 70 == 69 {
                fixture.sync().unwrap();
                fixture.run();
            }
        }
        let paths = fixture.disk.paths_with(".wal");
        paths
            .iter()
            .map(|path| fixture.disk.read_whole(path))
            .collect::<Vec<_>>()
    });
    assert!(direct.len() > 3 && direct == queued);
}

/// Counts the bytes that are written from the memory of `value`.
struct WrittenFrom {
    value: Bytes,
    bytes: AtomicUsize,
}

impl Hook for WrittenFrom {
    fn write_at(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        if self.value.as_ptr_range().contains(&data.as_ptr()) {
            self.bytes.fetch_add(data.len(), Ordering::Relaxed);
        }
        file.write_at(data, offset)
    }

    fn write_small(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(file, data, offset)
    }
}

#[test]
fn neither_the_log_nor_the_memtable_copies_a_large_value() {
    for (length, durability) in [(2 << 20, Durability::Os), (17 << 20, Durability::Always)] {
        let (disk, value) = (MemFs::new(), Bytes::from(vec![7; length + 1]));
        let hook = WrittenFrom {
            value: value.clone(),
            bytes: AtomicUsize::new(0),
        };
        let hooked = HookedFs::new(disk.clone(), hook);
        let stage = Stage::new(Arc::new(hooked.clone()));
        let database = stage.open_with(DatabaseOptions::default()).unwrap();
        let keyspace = database.keyspace("test").unwrap();
        let buffered = keyspace.with_durability(Durability::Buffered);
        buffered.insert("before", "").unwrap();
        let mut batch = WriteBatch::of_put("large", value.clone());
        batch.insert("within", "");
        buffered.write(batch).unwrap();
        keyspace
            .with_durability(durability)
            .insert("after", "")
            .unwrap();
        assert_eq!(hooked.hook().bytes.load(Ordering::Relaxed), value.len());
        assert_eq!(
            keyspace.get("large").unwrap().unwrap().as_ptr(),
            value.as_ptr()
        );
        let recovered = Site::on(disk.kill_clone());
        assert_eq!(recovered.keyspace("test").len().unwrap(), 4);
        assert!(recovered.keyspace("test").get("large").unwrap() == Some(value));
    }
}
