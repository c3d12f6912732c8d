//! A database that has filled its volume accepts deletes, and after them puts again.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_seams::Rng;

use super::*;
use crate::base::codec::index;
use crate::base::kind::KeyspaceKind;
use crate::entries::batch::WriteBatch;

const VOLUME_BYTES: u64 = 40 << 20;
const VALUE_BYTES: usize = 10_000;

struct Bench {
    disk: MemFs,
    stage: Stage,
    database: Database,
    keyspace: Keyspace,
    /// Bytes that cannot be compressed.
    random: Bytes,
}

/// Scrambles the key order.
fn key(number: u32) -> Vec<u8> {
    number.wrapping_mul(0x9E37_79B1).to_be_bytes().to_vec()
}

impl Bench {
    fn new(options: KeyspaceOptions) -> Self {
        let disk = MemFs::with_capacity(VOLUME_BYTES);
        let stage = Stage::new(Arc::new(disk.clone()));
        let database = stage.open_with(DatabaseOptions::default()).unwrap();
        let keyspace = database.keyspace_with("test", options).unwrap();
        let mut random = vec![0; 1 << 16];
        SeededRng::new(1).fill(&mut random);
        Self {
            disk,
            stage,
            database,
            keyspace,
            random: random.into(),
        }
    }

    fn reopen(&mut self) {
        self.database.close();
        self.database = self.stage.open_with(DatabaseOptions::default()).unwrap();
        self.keyspace = self
            .database
            .keyspace_with("test", self.keyspace.kind().into())
            .unwrap();
    }

    fn put(&self, number: u32) -> Result<(), StorageError> {
        let start = usize::try_from(number).unwrap() % 1_000;
        let batch = WriteBatch::of_put(key(number), self.random.slice(start..start + VALUE_BYTES));
        let written = self.keyspace.write(batch).map(drop);
        self.stage.executor.run_until_idle();
        written
    }

    /// Puts values until they are refused even after a wait.
    fn fill(&self, live: &mut BTreeSet<u32>) {
        let mut number = live.last().map_or(0, |last| last + 1);
        let mut refusals = 0;
        while refusals < 5 {
            match self.put(number) {
                Ok(()) => {
                    live.insert(number);
                    number += 1;
                    refusals = 0;
                }
                Err(StorageError::DiskFull { is_visible: false }) => {
                    refusals += 1;
                    self.wait(5);
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    fn wait(&self, seconds: u64) {
        for _ in 0..seconds {
            self.stage.pass(Duration::from_secs(1));
        }
    }

    fn delete(&self, number: u32) {
        self.keyspace.delete_one(key(number));
        self.stage.executor.run_until_idle();
    }

    fn count(&self) -> usize {
        self.keyspace.walk().map(Result::unwrap).count()
    }
}

#[test]
fn a_volume_is_filled_and_emptied_again_and_again() {
    fill_and_empty(KeyspaceOptions::default());
}

#[test]
fn a_tree_keyspace_fills_and_empties_a_volume() {
    fill_and_empty(KeyspaceOptions::tree());
}

#[test]
fn a_hash_keyspace_fills_and_empties_a_volume() {
    fill_and_empty(KeyspaceOptions::hash());
}

fn fill_and_empty(options: KeyspaceOptions) {
    let mut bench = Bench::new(options);
    let mut live = BTreeSet::new();
    bench.fill(&mut live);
    let fitting = live.len();
    assert!(
        fitting * VALUE_BYTES * 2 > index(VOLUME_BYTES),
        "{fitting} values fit"
    );
    for round in 0..4_u32 {
        if round % 2 == 0 {
            bench.reopen();
        }
        // All of them, or every second one.
        let deleted = live
            .iter()
            .copied()
            .filter(|number| round < 2 || number % 2 == 0);
        let deleted: Vec<_> = deleted.collect();
        let (deleted_count, left) = (deleted.len(), live.len() - deleted.len());
        for number in deleted {
            bench.delete(number);
            live.remove(&number);
        }
        bench.wait(60);
        assert_eq!(bench.count(), live.len(), "round {round}");
        bench.fill(&mut live);
        // A hash store refills only the extents that are at most half full. After scattered
        // deletes, the others keep their gaps.
        let has_gaps = round >= 2 && options.kind() == KeyspaceKind::Hash;
        let has_refilled = if has_gaps {
            (live.len() - left) * 4 >= deleted_count
        } else {
            live.len() * 10 >= fitting * 9
        };
        assert!(
            has_refilled,
            "round {round}: {} of {fitting} fit",
            live.len()
        );
        assert_eq!(bench.count(), live.len(), "round {round}");
    }
    assert!(bench.disk.used_bytes() <= VOLUME_BYTES);
}
