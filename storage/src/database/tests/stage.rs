//! The fixtures of this crate's tests. A [`Stage`] has a manual clock and manually stepped jobs, a
//! [`Site`] adds a database on a disk in memory that can fail, and a [`Fixture`] adds one keyspace.

use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kelp_seams::{
    Clock, Executor, ManualClock, SeededRng, SteppedExecutor, SystemClock, ThreadExecutor,
};

use super::super::*;
use crate::base::ids::LogIndex;
pub(crate) use crate::disk::testing::directory;
use crate::disk::vfs::{FaultFs, MemFs, Vfs};
use crate::log::{Durable, EntryTerm, LogEntry, LogPosition};

/// Clones share all parts.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) executor: Arc<SteppedExecutor>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) seams: Seams,
}

impl Stage {
    pub(crate) fn new(vfs: Arc<dyn Vfs>) -> Self {
        Self::with_cores(vfs, 1)
    }

    fn with_cores(vfs: Arc<dyn Vfs>, core_count: usize) -> Self {
        let clock = Arc::new(ManualClock::new());
        let executor = SteppedExecutor::new(Arc::clone(&clock) as Arc<dyn Clock>);
        let executor = Arc::new(executor.with_cores(core_count));
        let seams = Seams {
            vfs,
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            rng: Arc::new(SeededRng::new(1)),
            executor: Arc::clone(&executor) as Arc<dyn Executor>,
        };
        Self {
            executor,
            clock,
            seams,
        }
    }

    pub(crate) fn on(disk: &MemFs) -> Self {
        Self::new(Arc::new(disk.clone()))
    }

    /// Jobs run on threads, for calls that wait for them.
    pub(crate) fn threaded(vfs: Arc<dyn Vfs>) -> Self {
        let mut stage = Self::new(vfs);
        stage.seams.executor = Arc::new(ThreadExecutor::new(Arc::new(SystemClock::new())));
        stage
    }

    /// A new database on a disk of its own.
    pub(crate) fn opened() -> (Self, Database) {
        Self::opened_on(&MemFs::new())
    }

    pub(crate) fn opened_on(disk: &MemFs) -> (Self, Database) {
        let stage = Self::on(disk);
        let database = stage.open().unwrap();
        (stage, database)
    }

    /// A new database on a disk of its own that can fail.
    pub(crate) fn faulty() -> (FaultFs, Self, Database) {
        let site = Site::new();
        (site.faults, site.stage, site.database)
    }

    pub(crate) fn open(&self) -> Result<Database, OpenError> {
        self.open_with(DatabaseOptions::for_tests())
    }

    pub(crate) fn open_with(&self, options: DatabaseOptions) -> Result<Database, OpenError> {
        Database::open(directory(), options, self.seams.clone()).map(Database::unsynced)
    }

    /// Runs the jobs until all of them wait.
    pub(crate) fn run(&self) {
        self.executor.run_until_idle();
    }

    /// Lets the idle time of the flusher pass.
    pub(crate) fn idle(&self) {
        self.run();
        self.pass(Duration::from_millis(20));
    }

    /// Advances the clock and runs the jobs that are due.
    pub(crate) fn pass(&self, time: Duration) {
        self.clock.advance(time);
        self.run();
    }

    /// Lets `time` pass in steps of a second.
    pub(crate) fn wait(&self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.pass(Duration::from_secs(1));
        }
    }

    /// Asks for a flush and runs the jobs.
    pub(crate) fn flush(&self, keyspace: &Keyspace) {
        keyspace.flush();
        self.run();
    }
}

/// Real files, time and threads, with seeded randomness.
pub(crate) fn real_seams() -> Seams {
    Seams {
        rng: Arc::new(SeededRng::new(1)),
        ..Seams::system().unwrap()
    }
}

/// A database on a disk that can fail.
pub(crate) struct Site {
    pub(crate) disk: MemFs,
    pub(crate) faults: FaultFs,
    pub(crate) stage: Stage,
    pub(crate) options: DatabaseOptions,
    pub(crate) database: Database,
}

impl Site {
    pub(crate) fn new() -> Self {
        Self::on(MemFs::new())
    }

    pub(crate) fn on(disk: MemFs) -> Self {
        Self::with(disk, DatabaseOptions::for_tests())
    }

    pub(crate) fn with(disk: MemFs, options: DatabaseOptions) -> Self {
        Self::seeded(disk, options, 1)
    }

    /// A new database gets its identity from `seed`.
    pub(crate) fn seeded(disk: MemFs, options: DatabaseOptions, seed: u64) -> Self {
        Self::open(disk, options, seed, 1)
    }

    /// With the jobs of a machine that has `core_count` cores.
    pub(crate) fn with_cores(disk: MemFs, options: DatabaseOptions, core_count: usize) -> Self {
        Self::open(disk, options, 1, core_count)
    }

    fn open(disk: MemFs, options: DatabaseOptions, seed: u64, core_count: usize) -> Self {
        let faults = FaultFs::over(disk.clone());
        let mut stage = Stage::with_cores(Arc::new(faults.clone()), core_count);
        stage.seams.rng = Arc::new(SeededRng::new(seed));
        Self {
            database: stage.open_with(options.clone()).unwrap(),
            disk,
            faults,
            stage,
            options,
        }
    }

    pub(crate) fn keyspace(&self, name: &str) -> Keyspace {
        self.database.keyspace(name).unwrap()
    }

    pub(crate) fn with_keyspace(self, name: &str, options: KeyspaceOptions) -> Fixture {
        Fixture {
            keyspace: self.database.keyspace_with(name, options).unwrap(),
            disk: self.disk,
            faults: self.faults,
            stage: self.stage,
            options: self.options,
            database: self.database,
        }
    }

    pub(crate) fn run(&self) {
        self.stage.run();
    }
}

impl Database {
    /// Writes without options are then not synced, so that a test decides when the syncs happen.
    pub(crate) fn unsynced(mut self) -> Self {
        self.durability = Durability::Os;
        self
    }
}

/// A [`Site`] with one keyspace, to which it dereferences.
pub(crate) struct Fixture {
    pub(crate) disk: MemFs,
    pub(crate) faults: FaultFs,
    pub(crate) stage: Stage,
    options: DatabaseOptions,
    pub(crate) database: Database,
    pub(crate) keyspace: Keyspace,
}

impl Fixture {
    /// An unlogged keyspace with the small limits of tests.
    pub(crate) fn new() -> Self {
        Self::on(MemFs::new())
    }

    pub(crate) fn on(disk: MemFs) -> Self {
        Site::on(disk).with_keyspace("test", KeyspaceOptions::unlogged())
    }

    pub(crate) fn with(options: DatabaseOptions, keyspace: KeyspaceOptions) -> Self {
        Site::with(MemFs::new(), options).with_keyspace("test", keyspace)
    }

    /// Closes the database and opens it again on the same stage.
    pub(crate) fn reopened(&self) -> Self {
        self.database.close().unwrap();
        let site = Site {
            disk: self.disk.clone(),
            faults: self.faults.clone(),
            stage: self.stage.clone(),
            options: self.options.clone(),
            database: self.stage.open_with(self.options.clone()).unwrap(),
        };
        let options = self.sources().version().options();
        site.with_keyspace(self.name(), options.for_caller())
    }

    pub(crate) fn run(&self) {
        self.stage.run();
    }

    /// Asks for a flush and runs the jobs.
    pub(crate) fn settle(&self) {
        self.stage.flush(&self.keyspace);
    }

    pub(crate) fn metrics(&self) -> StorageMetrics {
        self.database.metrics()
    }

    /// Asserts that the disk has no table that the database does not use.
    #[track_caller]
    pub(crate) fn check_no_orphans(&self) {
        let known: u64 = self.metrics().level_tables.iter().sum();
        assert_eq!(self.disk.table_names().len() as u64, known, "orphans");
    }
}

impl Deref for Fixture {
    type Target = Keyspace;

    fn deref(&self) -> &Keyspace {
        &self.keyspace
    }
}

pub(crate) fn term(term: u64) -> EntryTerm {
    EntryTerm {
        term,
        leader: term + 100,
    }
}

pub(crate) fn entry(index: u64, payload: impl Into<Bytes>) -> LogEntry {
    LogEntry {
        index: LogIndex::new(index),
        term: term(1),
        payload: payload.into(),
    }
}

pub(crate) fn position(index: u64) -> LogPosition {
    LogPosition {
        index: LogIndex::new(index),
        term: term(1),
    }
}

pub(crate) fn entries(log: &Log) -> Vec<LogEntry> {
    let first = log.first().map_or(LogIndex::new(0), |first| first.index);
    log.read(first..LogIndex::new(u64::MAX), usize::MAX)
        .unwrap()
}

/// A callback that must succeed.
pub(crate) fn must() -> Durable {
    Box::new(|result| result.unwrap())
}

/// Counts the outcomes of callbacks.
#[derive(Clone, Default)]
pub(crate) struct Outcomes {
    durable: Arc<AtomicUsize>,
    failed: Arc<AtomicUsize>,
}

impl Outcomes {
    pub(crate) fn callback(&self) -> Durable {
        let own = self.clone();
        Box::new(move |result| {
            let counter = if result.is_ok() {
                &own.durable
            } else {
                &own.failed
            };
            counter.fetch_add(1, Ordering::SeqCst);
        })
    }

    /// Appends an entry that the log must accept, and counts its outcome.
    #[track_caller]
    pub(crate) fn append(&self, log: &Log, index: u64, payload: impl Into<Bytes>) {
        let entries = vec![entry(index, payload)];
        log.append(entries, self.callback()).unwrap();
    }

    pub(crate) fn counts(&self) -> (usize, usize) {
        (
            self.durable.load(Ordering::SeqCst),
            self.failed.load(Ordering::SeqCst),
        )
    }
}

/// The observable state of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) entries: Vec<LogEntry>,
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<LogPosition>,
    pub(crate) purged: Option<LogPosition>,
}

impl Snapshot {
    pub(crate) fn of(log: &Log) -> Self {
        let entries = entries(log);
        assert_eq!(log.first(), entries.first().map(LogEntry::position));
        assert_eq!(log.last(), entries.last().map(LogEntry::position));
        for pair in entries.windows(2) {
            assert_eq!(pair[1].index, pair[0].index.next(), "there is no hole");
        }
        Self {
            entries,
            vote: log.vote(),
            committed: log.committed(),
            purged: log.purged(),
        }
    }
}
