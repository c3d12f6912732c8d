//! Test fixture: a database on an in-memory disk with manually stepped jobs.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kelp_seams::{
    Clock, Executor, ManualClock, SeededRng, SteppedExecutor, SystemClock, ThreadExecutor,
};

use super::super::*;
use crate::base::ids::LogIndex;
use crate::disk::vfs::{FaultFs, MemFs, Vfs};
use crate::log::{Durable, EntryTerm, LogEntry, LogPosition};

pub(crate) struct Stage {
    pub(crate) executor: Arc<SteppedExecutor>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) seams: Seams,
}

impl Stage {
    pub(crate) fn new(vfs: Arc<dyn Vfs>) -> Self {
        let clock = Arc::new(ManualClock::new());
        let executor = Arc::new(SteppedExecutor::new(Arc::clone(&clock) as Arc<dyn Clock>));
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
        let stage = Self::new(Arc::new(disk.clone()));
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
        Database::open(directory(), options, self.seams.clone())
    }

    /// Lets the idle time of the flusher pass.
    pub(crate) fn idle(&self) {
        self.executor.run_until_idle();
        self.pass(Duration::from_millis(20));
    }

    /// Advances the clock and runs the jobs that are due.
    pub(crate) fn pass(&self, time: Duration) {
        self.clock.advance(time);
        self.executor.run_until_idle();
    }

    /// Asks for a flush and runs the jobs.
    pub(crate) fn flush(&self, keyspace: &Keyspace) {
        keyspace.flush();
        self.executor.run_until_idle();
    }
}

/// Real files, time and threads, with seeded randomness.
pub(crate) fn real_seams() -> Seams {
    Seams {
        rng: Arc::new(SeededRng::new(1)),
        ..Seams::system().unwrap()
    }
}

/// A database with fault injection and manually stepped jobs.
pub(crate) struct Site {
    pub(crate) disk: MemFs,
    pub(crate) faults: FaultFs,
    pub(crate) stage: Stage,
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
        let faults = FaultFs::over(disk.clone());
        let stage = Stage::new(Arc::new(faults.clone()));
        Self {
            database: stage.open_with(options).unwrap(),
            disk,
            faults,
            stage,
        }
    }

    pub(crate) fn keyspace(&self, name: &str) -> Keyspace {
        self.database.keyspace(name).unwrap()
    }

    pub(crate) fn run(&self) {
        self.stage.executor.run_until_idle();
    }
}

pub(crate) fn directory() -> &'static Path {
    Path::new("/data")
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
    pub(crate) durable: Arc<AtomicUsize>,
    pub(crate) failed: Arc<AtomicUsize>,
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
