//! Atomic counters of the Redis port.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::requests::{BUCKETS, bucket_of};

/// The metrics of the Redis port.
pub struct RespMetrics {
    connections: AtomicUsize,
    names: &'static [&'static str],
    /// One per name, and one for unknown commands.
    commands: Box<[AtomicU64]>,
    errors: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
    sum_nanos: AtomicU64,
    read_ahead: ReadAhead,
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

    /// Adds bytes and returns the previous sum.
    pub(crate) fn add(&self, bytes: usize) -> usize {
        self.bytes.fetch_add(bytes, Ordering::Relaxed)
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
    pub(crate) fn new(names: &'static [&'static str]) -> Self {
        Self {
            connections: AtomicUsize::new(0),
            names,
            commands: (0..=names.len()).map(|_| AtomicU64::new(0)).collect(),
            errors: AtomicU64::new(0),
            buckets: std::array::from_fn(|_| AtomicU64::new(0)),
            sum_nanos: AtomicU64::new(0),
            read_ahead: ReadAhead::default(),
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
    pub(crate) fn finished(
        &self,
        command: usize,
        result: CommandResult,
        elapsed: Duration,
        count: u64,
    ) {
        self.commands[command.min(self.names.len())].fetch_add(count, Ordering::Relaxed);
        if result != CommandResult::Success {
            self.errors.fetch_add(count, Ordering::Relaxed);
        }
        if result == CommandResult::Refusal {
            return;
        }
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        self.buckets[bucket_of(nanos)].fetch_add(count, Ordering::Relaxed);
        self.sum_nanos
            .fetch_add(nanos.saturating_mul(count), Ordering::Relaxed);
    }

    /// Counts an error reply that answers no command.
    pub(crate) fn failed(&self) {
        self.errors.fetch_add(1, Ordering::Relaxed);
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
        let counts = self.commands.iter();
        names.zip(counts.map(|count| count.load(Ordering::Relaxed)))
    }

    pub(super) fn errors(&self) -> u64 {
        self.errors.load(Ordering::Relaxed)
    }

    /// The durations by bucket, and their sum.
    pub(super) fn durations(&self) -> ([u64; BUCKETS], u64) {
        let buckets = std::array::from_fn(|bucket| self.buckets[bucket].load(Ordering::Relaxed));
        (buckets, self.sum_nanos.load(Ordering::Relaxed))
    }
}
