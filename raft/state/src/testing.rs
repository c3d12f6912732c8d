//! Fixtures for the tests of this crate and of `kelp-raft`.

pub mod golden;
#[cfg(test)]
pub(crate) mod operations;
pub mod redis;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Rules;
use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
use kelp_storage::raft::{EntryTerm, LogPosition};
use kelp_storage::seams::Vfs;
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Keyspace, Seams};

use crate::features::KnownFeatures;
use crate::model::{
    BatchNumber, Boot, Command, Entry, LogIndex, NodeId, Operation, StampMillis, SubBatch,
    SubBatchBuilder, SubBatchId,
};

/// The feature versions supported in tests: up to the one that adds dates.
pub const KNOWN_FEATURES: KnownFeatures = KnownFeatures {
    oldest: 1,
    newest: 5,
};

/// A database at `/data` whose jobs run only when its executor is stepped.
pub struct SteppedDatabase {
    pub database: Database,
    pub seams: Seams,
    pub clock: Arc<ManualClock>,
    pub executor: Arc<SteppedExecutor>,
}

impl SteppedDatabase {
    pub fn open(vfs: Arc<dyn Vfs>, options: DatabaseOptions) -> Self {
        let clock = Arc::new(ManualClock::new());
        let executor = Arc::new(SteppedExecutor::new(clock.clone()));
        let seams = Seams {
            vfs,
            clock: clock.clone(),
            rng: Arc::new(SeededRng::new(1)),
            executor: executor.clone(),
        };
        let database = Database::open(Path::new("/data"), options, seams.clone());
        Self {
            database: database.expect("the disk is intact"),
            seams,
            clock,
            executor,
        }
    }

    pub fn on(disk: MemFs) -> Self {
        Self::open(Arc::new(disk), DatabaseOptions::for_tests())
    }

    pub fn keyspace(&self) -> Keyspace {
        let keyspace = self.database.unlogged_keyspace("state");
        keyspace.expect("the disk is intact")
    }
}

/// How many seeds a slow test tries: `all` with `KELP_FULL_TESTS`, and else a third.
#[expect(clippy::disallowed_methods, reason = "a setting of the tests")]
pub fn seed_count(all: u32) -> u32 {
    let wants_all = std::env::var_os("KELP_FULL_TESTS").is_some();
    if wants_all { all } else { all / 3 }
}

/// An empty keyspace of a database of its own.
pub fn keyspace() -> Keyspace {
    SteppedDatabase::on(MemFs::new()).keyspace()
}

pub fn id(node: u16, boot: u64, batch: u64) -> SubBatchId {
    SubBatchId {
        node: NodeId::new(node),
        boot: Boot::new(boot),
        batch: BatchNumber::new(batch),
    }
}

pub fn sub_batch(id: SubBatchId, floor: u64, commands: &[Command]) -> SubBatch {
    let mut builder = SubBatchBuilder::new();
    for command in commands {
        builder.append(command).expect("the sub-batch has capacity");
    }
    builder.take(id, BatchNumber::new(floor))
}

/// The operations as commands of database 0.
pub fn commands(operations: &[Operation]) -> Vec<Command> {
    operations.iter().map(|own| own.command(0)).collect()
}

pub fn entry(stamp: u64, sub_batches: Vec<SubBatch>) -> Bytes {
    let stamp = StampMillis::new(stamp);
    Entry { stamp, sub_batches }.encode()
}

pub fn position(term: u64, leader: u64, index: u64) -> LogPosition {
    let (index, term) = (LogIndex::new(index), EntryTerm { term, leader });
    LogPosition { index, term }
}

/// The first feature version with `rule`.
pub fn first_with(rule: fn(Rules) -> bool) -> u32 {
    Rules::first_version_with(rule)
}

/// The last feature version without `rule`.
pub fn last_without(rule: fn(Rules) -> bool) -> u32 {
    first_with(rule) - 1
}
