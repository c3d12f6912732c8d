//! The memory of a lane's queues, which keep their capacity after a long pipeline.

use super::{Completion, Held, Lane, ReadJob, RequestOutcome, Submitted};

impl<M: Copy, R> Lane<M, R> {
    /// The bytes of the queues.
    pub(crate) fn allocated(&self) -> usize {
        let reads = self.piggybacked.capacity()
            + self.waiting.capacity()
            + self.running.capacity()
            + self.ready.capacity();
        reads * size_of::<ReadJob<M, R>>()
            + (self.writes.capacity() + self.pending.capacity()) * size_of::<Submitted<M>>()
            + self.group.allocated()
            + self.held.capacity() * size_of::<Held<M, R>>()
            + self.outcomes.capacity() * size_of::<(M, RequestOutcome)>()
            // The mailbox has the other one of the two.
            + 2 * self.completions.capacity() * size_of::<Completion>()
    }

    /// Frees the queues if they are empty.
    pub(crate) fn release_queues(&mut self) {
        if self.in_flight_count() > 0 {
            return;
        }
        self.writes.shrink_to_fit();
        self.piggybacked.shrink_to_fit();
        self.waiting.shrink_to_fit();
        self.running.shrink_to_fit();
        self.ready.shrink_to_fit();
        self.pending.shrink_to_fit();
        self.group.release();
        self.held.shrink_to_fit();
        self.outcomes.shrink_to_fit();
        self.completions.shrink_to_fit();
        self.mailbox.shrink();
    }
}
