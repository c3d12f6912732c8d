//! Deletes free disk space in the background, without further writes.

use std::time::Duration;

use kelp_seams::Rng;

use super::*;
use crate::base::direction::Direction;
use crate::entries::batch::WriteBatch;

/// More than the usual time after which memtables are flushed.
const WAIT: Duration = Duration::from_mins(2);

/// The disk usage of an empty open database: a manifest and one log file.
const EMPTY_BYTES_MAX: u64 = 6 << 20;

struct Bench {
    disk: MemFs,
    stage: Stage,
    options: DatabaseOptions,
    database: Database,
    keyspace: Keyspace,
    /// Bytes that cannot be compressed.
    random: Bytes,
}

impl Bench {
    fn new(options: DatabaseOptions) -> Self {
        let disk = MemFs::new();
        let stage = Stage::new(Arc::new(disk.clone()));
        let database = stage.open_with(options.clone()).unwrap();
        let keyspace = database.keyspace("test").unwrap();
        let mut random = vec![0; 1 << 20];
        SeededRng::new(1).fill(&mut random);
        Self {
            disk,
            stage,
            options,
            database,
            keyspace,
            random: random.into(),
        }
    }

    fn reopen(&mut self) {
        self.database.close();
        self.database = self.stage.open_with(self.options.clone()).unwrap();
        self.keyspace = self.database.keyspace("test").unwrap();
    }

    fn put(&self, keys: std::ops::Range<u32>, value_bytes: usize) {
        for key in keys {
            let mut batch = WriteBatch::new();
            let start = usize::try_from(key).unwrap() % 1_000;
            let value = self.random.slice(start..start + value_bytes);
            batch.put(key.to_be_bytes().to_vec(), value);
            self.keyspace.write(batch).unwrap();
            self.stage.executor.run_until_idle();
        }
    }

    fn delete(&self, keys: impl Iterator<Item = u32>) {
        for key in keys {
            self.keyspace.delete_one(key.to_be_bytes().to_vec());
            self.stage.executor.run_until_idle();
        }
    }

    /// Advances the clock with no writes.
    fn wait(&self) {
        for _ in 0..WAIT.as_secs() {
            self.stage.pass(Duration::from_secs(1));
        }
    }

    fn count(&self) -> usize {
        self.keyspace.view().scan_all(Direction::Forward).count()
    }

    /// Entries of all tables, tombstones included.
    fn stored(&self) -> u64 {
        let version = Arc::clone(self.keyspace.sources().version());
        version
            .tables()
            .map(|(_, table)| table.meta().entries)
            .sum()
    }
}

#[test]
fn large_values_that_are_all_deleted_leave_nothing() {
    for reopens in [false, true] {
        let mut bench = Bench::new(DatabaseOptions::default());
        bench.put(0..400, 200_000);
        bench.delete(0..400);
        if reopens {
            bench.reopen();
        }
        bench.wait();
        assert_eq!((bench.count(), bench.stored()), (0, 0));
        let used = bench.disk.used_bytes();
        assert!(used < EMPTY_BYTES_MAX, "{used} bytes, reopened: {reopens}");
    }
}

#[test]
fn a_tenth_that_is_left_takes_about_a_tenth_of_the_space() {
    let bench = Bench::new(DatabaseOptions::for_tests());
    bench.put(0..3_000, 100);
    bench.wait();
    let before = bench.stored();
    assert!(before >= 3_000);
    for first in 0..9 {
        bench.delete((0..3_000).filter(|key| key % 10 == first));
    }
    bench.wait();
    assert_eq!(bench.count(), 300);
    let stored = bench.stored();
    assert!(stored < 400, "{stored} entries for 300 records");
    assert_eq!(bench.database.metrics().compaction_debt_bytes, 0);
}

#[test]
fn a_deleted_range_of_one_table_gives_its_space_back() {
    let bench = Bench::new(DatabaseOptions::default());
    bench.put(0..2_000, 1_000);
    bench.wait();
    let mut batch = WriteBatch::new();
    batch.delete_range(
        100_u32.to_be_bytes().to_vec(),
        1_900_u32.to_be_bytes().to_vec(),
    );
    bench.keyspace.write(batch).unwrap();
    bench.wait();
    assert_eq!((bench.count(), bench.stored()), (200, 200));
}
