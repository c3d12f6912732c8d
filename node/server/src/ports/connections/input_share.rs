//! One connection's part of the memory for input: a large request that is arriving, and read-ahead.
//!
//! Memory is reserved before it is allocated. A connection that gets none stops reading.
//!
//! | For | Up to |
//! |---|---|
//! | a large request, or read-ahead of a client that reads its replies | half of the share |
//! | read-ahead of a client that reads only after it has sent everything | the whole share |
//! | one large request of the node at a time | its own size, beyond the share |

use std::sync::atomic::{AtomicUsize, Ordering};

use super::Budget;

pub(super) struct InputShare {
    budget: Budget,
    /// Frames of the binary protocol also stay within the soft limit of the budget.
    is_binary: bool,
    bytes: usize,
    /// Whether its request is the one that may exceed the share.
    has_excess: bool,
}

impl InputShare {
    pub(super) fn new(budget: &Budget, is_binary: bool) -> Self {
        Self {
            budget: budget.clone(),
            is_binary,
            bytes: 0,
            has_excess: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reports the connection's current usage.
    pub(super) fn set(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        let memory = self.budget.memory();
        // The sum wraps around to a subtraction if the usage has shrunk.
        let change = bytes.wrapping_sub(self.bytes);
        memory.input.fetch_add(change, Ordering::Relaxed);
        if self.is_binary {
            memory.frames.fetch_add(change, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Reserves `more` bytes for a request that is arriving.
    pub(super) fn reserve_for_request(&mut self, more: usize) -> bool {
        let (budget, memory) = (&self.budget, self.budget.memory());
        let is_within = fits(&memory.input, more, self.share_bytes() / 2)
            && (!self.is_binary || fits(&memory.frames, more, budget.soft_bytes()));
        if !is_within && !self.has_excess {
            let is_taken = &budget.accounts().is_excess_taken;
            if is_taken.swap(true, Ordering::Relaxed) {
                self.note_shortage();
                return false;
            }
            self.has_excess = true;
        }
        self.set(self.bytes + more);
        true
    }

    /// Reserves `more` bytes of read-ahead. `is_needed` if the client does not read its replies.
    pub(super) fn reserve_for_backlog(&mut self, more: usize, is_needed: bool) -> bool {
        let limit = self.share_bytes() / if is_needed { 1 } else { 2 };
        let is_within = fits(&self.budget.memory().input, more, limit);
        if is_within {
            self.set(self.bytes + more);
        }
        is_within
    }

    /// Lets another request exceed the share.
    pub(super) fn request_ended(&mut self) {
        if std::mem::take(&mut self.has_excess) {
            let is_taken = &self.budget.accounts().is_excess_taken;
            is_taken.store(false, Ordering::Relaxed);
        }
    }

    /// Asks for stalled connections to be closed.
    pub(super) fn note_shortage(&self) {
        let lacks_input = &self.budget.accounts().lacks_input;
        lacks_input.store(true, Ordering::Relaxed);
    }

    /// What closing the connection would free for others. The right to exceed the share counts as
    /// all of it, because every waiting request needs it.
    pub(super) fn weight(&self) -> usize {
        self.bytes + usize::from(self.has_excess) * self.share_bytes() / 4
    }

    fn share_bytes(&self) -> usize {
        self.budget.tightened(self.budget.plan().input)
    }
}

impl Drop for InputShare {
    fn drop(&mut self) {
        self.request_ended();
        self.set(0);
    }
}

fn fits(used: &AtomicUsize, more: usize, limit: usize) -> bool {
    used.load(Ordering::Relaxed) + more <= limit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::connections::budget::tests::smallest;

    #[test]
    fn one_request_at_a_time_may_exceed_the_share() {
        let budget = smallest();
        let quarter = budget.plan().input / 4;
        let [mut one, mut two, mut three] = [(); 3].map(|()| InputShare::new(&budget, false));
        assert!(one.reserve_for_request(quarter) && two.reserve_for_request(quarter));
        assert!(three.reserve_for_request(quarter) && three.reserve_for_request(quarter));
        assert!(!one.reserve_for_request(1_000));
        drop(three);
        assert!(one.reserve_for_request(1_000));
        assert!(!two.reserve_for_request(1_000));
        one.request_ended();
        assert!(two.reserve_for_request(1_000));
        drop((one, two));
        assert_eq!(budget.memory().input.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn half_of_the_share_is_kept_for_pipelines_that_would_deadlock() {
        let budget = smallest();
        let half = budget.plan().input / 2;
        let mut share = InputShare::new(&budget, false);
        assert!(share.reserve_for_backlog(half, false));
        assert!(!share.reserve_for_backlog(1_000, false));
        assert!(share.reserve_for_backlog(half, true));
        assert!(!share.reserve_for_backlog(1_000, true));
    }
}
