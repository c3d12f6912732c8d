//! The map-like API, used from outside the crate.

mod buffers;
mod closures;
mod handles;
mod lookups;
mod model;
mod newcomer;
mod ranges;
mod ttl;

use std::sync::Arc;

use kelp_storage::testing::{ManualClock, MemFs, SeededRng, SteppedExecutor};
use kelp_storage::{
    Bytes, Database, DatabaseBuilder, DatabaseOptions, Keyspace, Result, Seams, WallMillis,
};

/// A machine with a disk in memory, a manual clock, and jobs that run only on request.
struct Machine {
    disk: MemFs,
    clock: Arc<ManualClock>,
    executor: Arc<SteppedExecutor>,
}

impl Machine {
    fn new() -> Self {
        Self::on(MemFs::new())
    }

    fn on(disk: MemFs) -> Self {
        let clock = Arc::new(ManualClock::new());
        clock.set_wall(WallMillis::new(1_700_000_000_000));
        let executor = Arc::new(SteppedExecutor::new(clock.clone()));
        Self {
            disk,
            clock,
            executor,
        }
    }

    fn seams(&self) -> Seams {
        Seams {
            vfs: Arc::new(self.disk.clone()),
            clock: self.clock.clone(),
            rng: Arc::new(SeededRng::new(1)),
            executor: self.executor.clone(),
        }
    }

    fn builder(&self) -> DatabaseBuilder {
        let options = DatabaseOptions {
            wal_file_bytes: 1 << 20,
            wal_bytes_max: 8 << 20,
            ..DatabaseOptions::for_tests()
        };
        Database::builder("/data")
            .options(options)
            .seams(self.seams())
    }

    fn flush(&self, keyspace: &Keyspace) {
        keyspace.flush();
        self.executor.run_until_idle();
        assert_eq!(keyspace.memtable_usage().entries, 0);
    }
}

fn keys(entries: impl Iterator<Item = Result<(Bytes, Bytes)>>) -> Result<Vec<Bytes>> {
    entries.map(|entry| Ok(entry?.0)).collect()
}
