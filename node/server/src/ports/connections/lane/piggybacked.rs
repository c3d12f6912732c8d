//! The reads that get their view from the log entry of earlier writes.

use kelp_seams::Monotonic;
use slab::Slab;

use super::{Footprint, ReadJob};

/// The reads whose tokens the proposer has.
///
/// Invariants:
/// - A refused read keeps its slot until the proposer's message comes, which would otherwise reach
///   the next read in that slot. Test: `a_refused_read_keeps_its_token_until_its_message_comes`.
/// - `refused_count` is the number of those. Asserted in `refuse_unless`.
pub(super) struct PiggybackedReads<M, R> {
    jobs: Slab<ReadJob<M, R>>,
    refused_count: usize,
}

impl<M: Copy, R> PiggybackedReads<M, R> {
    pub(super) fn new() -> Self {
        Self {
            jobs: Slab::new(),
            refused_count: 0,
        }
    }

    /// Returns the token for the proposer.
    pub(super) fn insert(&mut self, job: ReadJob<M, R>) -> usize {
        self.jobs.insert(job)
    }

    /// Removes a read whose token the proposer has not accepted.
    pub(super) fn withdraw(&mut self, token: usize) -> ReadJob<M, R> {
        self.jobs.remove(token)
    }

    /// Removes the read of a message from the proposer. Returns `None` if it was already refused.
    pub(super) fn remove(&mut self, token: usize) -> Option<ReadJob<M, R>> {
        let job = self.jobs.remove(token);
        self.refused_count -= usize::from(job.is_refused);
        (!job.is_refused).then_some(job)
    }

    /// Marks the reads as refused for which `keep` returns false.
    pub(super) fn refuse_unless(&mut self, mut keep: impl FnMut(&ReadJob<M, R>) -> bool) {
        let refused = self.jobs.iter().filter(|(_, job)| job.is_refused);
        assert_eq!(self.refused_count, refused.count(), "the refused reads");
        for (_, job) in self.jobs.iter_mut().filter(|(_, job)| !job.is_refused) {
            job.is_refused = !keep(job);
            self.refused_count += usize::from(job.is_refused);
        }
    }

    /// Whether a read of these keys waits for its view.
    pub(super) fn overlap(&self, footprint: Footprint) -> bool {
        let mut jobs = self.jobs.iter();
        jobs.any(|(_, job)| !job.is_refused && job.footprint.overlaps(footprint))
    }

    /// The reads that wait for their view.
    pub(super) fn waiting_count(&self) -> usize {
        self.jobs.len() - self.refused_count
    }

    /// Whether the proposer has no token, not even of a refused read.
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(super) fn deadlines(&mut self) -> impl Iterator<Item = &mut Monotonic> {
        self.jobs.iter_mut().map(|(_, job)| &mut job.deadline)
    }

    pub(super) fn capacity(&self) -> usize {
        self.jobs.capacity()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.jobs.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_read_keeps_its_token_until_its_message_comes() {
        let job = |mark| ReadJob::new(mark, Footprint::Everything, Monotonic::default(), ());
        let mut reads = PiggybackedReads::new();
        let refused = reads.insert(job("refused"));
        reads.refuse_unless(|_| false);
        let next = reads.insert(job("next"));
        assert_eq!(reads.waiting_count(), 1);
        assert!(reads.remove(refused).is_none());
        assert_eq!(reads.waiting_count(), 1);
        assert_eq!(reads.remove(next).unwrap().mark, "next");
    }
}
