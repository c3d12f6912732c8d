//! What the requests of both ports have in common: their kind and the causes of failure.
//!
//! Each port counts in its own atomics. The metrics and the console read both as [`Traffic`].

use kelp_wire::{Opcode, Status};

use super::requests::BUCKETS;

/// The causes for which the cluster, not the client, fails a request.
pub const FAILURES: [Status; 4] = [
    Status::NoLeader,
    Status::Overloaded,
    Status::Unavailable,
    Status::OutcomeUnknown,
];

/// What a request does. Only reads and writes have a latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// It changes nothing.
    Read,
    /// It goes through the log.
    Write,
    /// A watch or a blocking command: the client has asked to wait.
    Wait,
    /// Logins, reports, administration and queued commands of a transaction.
    Other,
}

impl RequestKind {
    pub(crate) const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Wait, Self::Other];

    /// The kinds whose duration is latency.
    pub const TIMED: [Self; 2] = [Self::Read, Self::Write];

    /// The kind of an opcode. A transaction may turn out to be a read.
    pub fn of(opcode: Opcode) -> Self {
        match opcode {
            Opcode::Get | Opcode::Scan => Self::Read,
            Opcode::Put
            | Opcode::Delete
            | Opcode::Cas
            | Opcode::Batch
            | Opcode::Txn
            | Opcode::Expire
            | Opcode::Incr => Self::Write,
            Opcode::Watch => Self::Wait,
            Opcode::Echo
            | Opcode::Hello
            | Opcode::Session
            | Opcode::Status
            | Opcode::Members
            | Opcode::SlowLog
            | Opcode::Backup
            | Opcode::Metrics => Self::Other,
        }
    }

    /// The value of the label `kind`.
    pub fn label(self) -> &'static str {
        ["read", "write", "wait", "other"][self as usize]
    }
}

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Durations {
    pub(super) buckets: [u64; BUCKETS],
    pub(super) sum_nanos: u64,
}

impl Durations {
    pub(super) fn add(&mut self, other: &Self) {
        for (sum, count) in self.buckets.iter_mut().zip(other.buckets) {
            *sum += count;
        }
        self.sum_nanos = self.sum_nanos.wrapping_add(other.sum_nanos);
    }
}

/// The totals of one port or of both, by kind of request.
#[derive(Clone, Debug, Default)]
pub(super) struct Traffic {
    kinds: [(u64, Durations); RequestKind::ALL.len()],
}

impl Traffic {
    /// Adds `count` answered requests. Refused ones are not among the `durations`.
    pub(super) fn add(&mut self, kind: RequestKind, count: u64, durations: &Durations) {
        let (total, total_durations) = &mut self.kinds[kind as usize];
        *total += count;
        total_durations.add(durations);
    }

    /// The sum of two ports.
    pub(super) fn and(mut self, other: &Self) -> Self {
        for (kind, (count, durations)) in RequestKind::ALL.into_iter().zip(&other.kinds) {
            self.add(kind, *count, durations);
        }
        self
    }

    pub(super) fn count(&self, kinds: &[RequestKind]) -> u64 {
        kinds.iter().map(|kind| self.kinds[*kind as usize].0).sum()
    }

    pub(super) fn durations(&self, kinds: &[RequestKind]) -> Durations {
        let mut sum = Durations::default();
        for kind in kinds {
            sum.add(&self.kinds[*kind as usize].1);
        }
        sum
    }
}
