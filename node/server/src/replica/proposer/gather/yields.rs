//! The sender's shortest wait: for the writes that are in the sockets already.
//!
//! It waits by yielding to the runtime, which reads the ready sockets. That is too short to harm any
//! client. The only voter has no other wait, and yields for longer. A single client never waits.

use crate::replica::proposer::outbox::EFFICIENT_WRITE_COUNT;

/// Yields without a new write, a few microseconds each, after which the only voter stops waiting.
const IDLE_YIELDS_MAX: usize = 32;

/// Estimates how many clients are writing.
#[derive(Default)]
pub(crate) struct Yields {
    /// The writes without an outcome when the last sub-batch was closed, or the most since then.
    expected: usize,
    /// The writes in the open sub-batch at the last yield.
    open: usize,
    idle_count: usize,
}

impl Yields {
    /// Whether to yield once more, given the `open` writes and `all` writes without an outcome.
    pub(crate) fn should_yield(&mut self, open: usize, all: usize, is_sole_voter: bool) -> bool {
        let has_grown = std::mem::replace(&mut self.open, open) < open;
        self.idle_count = if has_grown { 0 } else { self.idle_count + 1 };
        // With peers, several sub-batches in flight matter more than large ones.
        let idle_count_max = if is_sole_voter { IDLE_YIELDS_MAX } else { 1 };
        if open == 0 {
            return false;
        }
        if all < self.expected && open < EFFICIENT_WRITE_COUNT && self.idle_count < idle_count_max {
            return true;
        }
        *self = Self {
            expected: all,
            ..Self::default()
        };
        false
    }

    /// Records the most writes that were without an outcome at once.
    pub(crate) fn expect(&mut self, all: usize) {
        self.expected = self.expected.max(all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_ends_when_all_clients_have_written() {
        let mut waits = Yields::default();
        waits.expect(3);
        assert_eq!(
            [1, 1, 2, 3].map(|open| waits.should_yield(open, open, true)),
            [true, true, true, false]
        );
    }

    #[test]
    fn clients_that_have_left_are_awaited_once() {
        let mut waits = Yields::default();
        waits.expect(50);
        let mut yields = || {
            (0..1_000)
                .take_while(|_| waits.should_yield(1, 1, true))
                .count()
        };
        assert_eq!([yields(), yields()], [IDLE_YIELDS_MAX, 0]);
    }
}
