//! Atomic counters of the Redis port.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use kelp_wire::Status;

use super::activity::ActivityCounters;
use super::requests::Histogram;
use super::traffic::{RequestKind, Traffic};

const KINDS: usize = RequestKind::ALL.len();

/// The metrics of the Redis port.
pub struct RespMetrics {
    connections: AtomicUsize,
    names: &'static [&'static str],
    /// One row per name, and one for unknown commands. The kind of EXEC, for one, varies.
    commands: Box<[[AtomicU64; KINDS]]>,
    errors: AtomicU64,
    causes: [AtomicU64; RespMetrics::CAUSES.len()],
    durations: [Histogram; KINDS],
    read_ahead: ReadAhead,
    pub(crate) activity: ActivityCounters,
}

/// Total read-ahead bytes of a port's connections. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadAhead {
    bytes: Arc<AtomicUsize>,
}

impl ReadAhead {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adds bytes.
    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts bytes.
    pub(crate) fn take(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandResult {
    Success,
    /// An error of a command that was executed, or may have been.
    Failure,
    /// An error of a command that was surely not executed.
    Refusal,
}

/// One connection in the gauge, until it is dropped.
pub(crate) struct Connected {
    metrics: Arc<RespMetrics>,
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.metrics.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RespMetrics {
    /// The statuses under which errors are counted.
    pub(crate) const CAUSES: [Status; 6] = [
        Status::NoLeader,
        Status::Overloaded,
        Status::Unavailable,
        Status::OutcomeUnknown,
        Status::BadRequest,
        Status::Refused,
    ];

    pub(crate) fn new(names: &'static [&'static str]) -> Self {
        Self {
            connections: AtomicUsize::new(0),
            names,
            commands: (0..=names.len()).map(|_| Default::default()).collect(),
            errors: AtomicU64::new(0),
            causes: Default::default(),
            durations: Default::default(),
            read_ahead: ReadAhead::default(),
            activity: ActivityCounters::default(),
        }
    }

    /// Counts a connection.
    pub(crate) fn connected(self: &Arc<Self>) -> Connected {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connected {
            metrics: Arc::clone(self),
        }
    }

    /// Counts finished commands by index; out of range means unknown. Refusals are not timed.
    #[inline]
    pub(crate) fn finished(
        &self,
        command: usize,
        kind: RequestKind,
        result: CommandResult,
        elapsed: Duration,
        count: u64,
    ) {
        let row = &self.commands[command.min(self.names.len())];
        row[kind as usize].fetch_add(count, Ordering::Relaxed);
        if result != CommandResult::Success {
            self.errors.fetch_add(count, Ordering::Relaxed);
        }
        if result != CommandResult::Refusal {
            self.durations[kind as usize].record(elapsed, count);
        }
    }

    /// Counts why a command failed. `status` is one of [`Self::CAUSES`].
    pub(crate) fn count_cause(&self, status: Status) {
        let column = Self::CAUSES.iter().position(|cause| *cause == status);
        let column = column.expect("only these causes are counted");
        self.causes[column].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an error reply that answers no command.
    pub(crate) fn failed(&self, cause: Status) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        self.count_cause(cause);
    }

    pub(crate) fn read_ahead(&self) -> &ReadAhead {
        &self.read_ahead
    }

    /// Open connections.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    /// Commands with a reply, by name.
    pub(super) fn by_command(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let names = self.names.iter().copied().chain(["unknown"]);
        names.zip(self.commands.iter().map(|row| row.iter().map(load).sum()))
    }

    pub(super) fn errors(&self) -> u64 {
        self.errors.load(Ordering::Relaxed)
    }

    /// Each cause of errors with its count.
    pub(super) fn by_status(&self) -> impl Iterator<Item = (Status, u64)> {
        Self::CAUSES.into_iter().zip(self.causes.iter().map(load))
    }

    /// The totals by kind of command.
    pub(super) fn traffic(&self) -> Traffic {
        let mut traffic = Traffic::default();
        for (kind, durations) in RequestKind::ALL.into_iter().zip(&self.durations) {
            let counts = self.commands.iter().map(|row| load(&row[kind as usize]));
            traffic.add(kind, counts.sum(), &durations.load());
        }
        traffic
    }
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}
