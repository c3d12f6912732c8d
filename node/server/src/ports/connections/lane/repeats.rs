//! The reads that have started, and may have to run again on a newer view.
//!
//! A read that meets an overdue key waits for an entry and is repeated (docs/adr/0090). Its second
//! view must not hold a later write of its connection, nor be newer than that of a later read of its
//! keys. So those wait until the read has ended, or its view is known to have no overdue key.

use std::sync::Arc;

use kelp_state::{StampMillis, StateView};

use super::{Footprint, ReadJob};

/// A read that is at the disk or waits for the clock.
pub(super) struct Started<M, R> {
    /// That of its pending request.
    pub(super) token: usize,
    /// Its place among the reads of the connection that have their view.
    pub(super) turn: u64,
    pub(super) job: ReadJob<M, R>,
    pub(super) stage: Stage,
}

pub(super) enum Stage {
    /// `keys` can be narrower than the footprint of the job, so that other reads run beside it.
    AtDisk {
        view: Arc<StateView>,
        keys: Footprint,
    },
    AwaitsClock {
        asked_at: StampMillis,
    },
}

/// Ordered by turn.
pub(super) struct Repeats<M, R>(Vec<Started<M, R>>);

impl<M, R> Repeats<M, R> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn insert(&mut self, read: Started<M, R>) {
        let at = self.0.partition_point(|other| other.turn < read.turn);
        self.0.insert(at, read);
    }

    pub(super) fn remove(&mut self, token: usize) -> Option<Started<M, R>> {
        let at = self.0.iter().position(|read| read.token == token)?;
        Some(self.0.remove(at))
    }

    /// Whether a new request for these keys must wait.
    pub(super) fn overlap(&self, footprint: Footprint) -> bool {
        let mut reads = self.0.iter();
        reads.any(|read| read.job.footprint.overlaps(footprint))
    }

    /// Whether the read with this turn and these keys must wait.
    pub(super) fn delay(&self, turn: u64, footprint: Footprint) -> bool {
        let mut earlier = self.0.iter().take_while(|read| read.turn < turn);
        earlier.any(|read| match read.stage {
            Stage::AtDisk { keys, .. } => keys.overlaps(footprint),
            Stage::AwaitsClock { .. } => read.job.footprint.overlaps(footprint),
        })
    }

    /// The turn of the oldest read.
    pub(super) fn first_turn(&self) -> Option<u64> {
        self.0.first().map(|read| read.turn)
    }

    /// Forgets the oldest read if its view has no overdue key. Returns whether it did.
    pub(super) fn settle_first(&mut self) -> bool {
        let is_settled = self.0.first().is_some_and(
            |read| matches!(&read.stage, Stage::AtDisk { view, .. } if !view.may_be_overdue()),
        );
        if is_settled {
            self.0.remove(0);
        }
        is_settled
    }

    pub(super) fn allocated(&self) -> usize {
        self.0.capacity() * size_of::<Started<M, R>>()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.0.shrink_to_fit();
    }
}
