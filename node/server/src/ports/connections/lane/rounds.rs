//! The ReadIndex rounds of a connection: one at a time, shared by all waiting reads.

use std::sync::Arc;

use kelp_raft::{ReadError, StateView};
use kelp_seams::Monotonic;

use super::{Footprint, Lane, LaneRefusal};

impl<M: Copy, R> Lane<M, R> {
    /// True when a ReadIndex round should start; [`Lane::begin_round`] takes its readers.
    pub(crate) fn wants_round(&self) -> bool {
        self.running.is_empty() && !self.waiting.is_empty()
    }

    /// The waiting reads share the round that starts now.
    pub(crate) fn begin_round(&mut self) {
        assert!(self.running.is_empty(), "one round at a time");
        std::mem::swap(&mut self.waiting, &mut self.running);
    }

    /// Takes the result of the round; after a failure its readers wait for another.
    pub(crate) fn end_round(&mut self, result: Result<StateView, ReadError>) {
        let refusal = match result {
            Ok(view) => {
                let view = Arc::new(view);
                let ready = self.running.drain(..).map(|job| (job, Arc::clone(&view)));
                self.ready.extend(ready);
                return;
            }
            Err(ReadError::Stopped) => LaneRefusal::Stopping,
            Err(_) if self.replica.leadership.is_lost() => LaneRefusal::Leaderless,
            Err(_) => {
                self.waiting.splice(..0, self.running.drain(..));
                return;
            }
        };
        for job in std::mem::take(&mut self.running) {
            self.refuse(job.mark, refusal);
        }
    }

    /// Refuses the reads of the round in flight that are past their deadline. The round continues.
    pub(super) fn expire_round(&mut self, now: Monotonic) {
        let late = self.running.extract_if(.., |job| job.deadline <= now);
        for mark in late.map(|job| job.mark).collect::<Vec<_>>() {
            self.refuse(mark, self.unless_leaderless(LaneRefusal::LateRead));
        }
    }

    /// Whether a read of these keys waits for a ReadIndex round, and so could see later writes.
    pub(super) fn is_in_round(&self, footprint: Footprint) -> bool {
        let mut asking = self.waiting.iter().chain(&self.running);
        asking.any(|job| job.footprint.overlaps(footprint))
    }
}
