//! The ReadIndex rounds of a connection: one at a time, shared by all waiting reads.

use std::vec::Drain;

use kelp_seams::Monotonic;

use super::{Footprint, ReadJob};

/// The reads that get their view from a round.
pub(super) struct Rounds<M, R> {
    /// Reads for the next round.
    waiting: Vec<ReadJob<M, R>>,
    /// Reads of the round in flight.
    running: Vec<ReadJob<M, R>>,
}

impl<M: Copy, R> Rounds<M, R> {
    pub(super) fn new() -> Self {
        Self {
            waiting: Vec::new(),
            running: Vec::new(),
        }
    }

    /// Adds a read to the next round.
    pub(super) fn push(&mut self, job: ReadJob<M, R>) {
        self.waiting.push(job);
    }

    pub(super) fn is_due(&self) -> bool {
        self.running.is_empty() && !self.waiting.is_empty()
    }

    pub(super) fn begin(&mut self) {
        assert!(self.running.is_empty(), "one round at a time");
        std::mem::swap(&mut self.waiting, &mut self.running);
    }

    /// Ends the round and returns its reads.
    pub(super) fn end(&mut self) -> Drain<'_, ReadJob<M, R>> {
        self.running.drain(..)
    }

    /// Ends the round. Its reads are the first of the next one.
    pub(super) fn retry(&mut self) {
        self.waiting.splice(..0, self.running.drain(..));
    }

    /// Ends the round and frees its queue. Returns the reads to refuse.
    pub(super) fn abort(&mut self) -> Vec<ReadJob<M, R>> {
        std::mem::take(&mut self.running)
    }

    pub(super) fn retain_waiting(&mut self, keep: impl FnMut(&ReadJob<M, R>) -> bool) {
        self.waiting.retain(keep);
    }

    /// Removes the reads of the round in flight that are past their deadline. The round continues.
    pub(super) fn take_late(&mut self, now: Monotonic) -> Vec<M> {
        let late = self.running.extract_if(.., |job| job.deadline <= now);
        late.map(|job| job.mark).collect()
    }

    /// Whether a read of these keys waits for a round, and so could see later writes.
    pub(super) fn overlap(&self, footprint: Footprint) -> bool {
        let mut asking = self.waiting.iter().chain(&self.running);
        asking.any(|job| job.footprint.overlaps(footprint))
    }

    pub(super) fn deadlines(&mut self) -> impl Iterator<Item = &mut Monotonic> {
        let reads = self.waiting.iter_mut().chain(&mut self.running);
        reads.map(|job| &mut job.deadline)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.running.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    pub(super) fn capacity(&self) -> usize {
        self.waiting.capacity() + self.running.capacity()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.waiting.shrink_to_fit();
        self.running.shrink_to_fit();
    }
}
