//! Decides how long the sender waits for more writes before it closes a sub-batch.
//!
//! Clients that have just received a reply usually write again within microseconds. If the sender
//! waits for them, they share one log entry and one sync. It waits by yielding to the runtime, which
//! reads the ready sockets; a timer would take a millisecond. A single client never waits.

use super::outbox::EFFICIENT_WRITE_COUNT;

/// Yields without a new write, a few microseconds each, after which the only voter stops waiting.
const IDLE_YIELDS_MAX: usize = 32;

/// Estimates how many clients are writing.
#[derive(Default)]
pub(super) struct Gather {
    /// The writes without an outcome when the last sub-batch was closed, or the most since then.
    expected: usize,
    /// The writes in the open sub-batch at the last yield.
    open: usize,
    idle_yields: usize,
}

impl Gather {
    /// Whether to yield once more, given the `open` writes and `all` writes without an outcome.
    pub(super) fn should_yield(&mut self, open: usize, all: usize, is_sole_voter: bool) -> bool {
        let has_grown = std::mem::replace(&mut self.open, open) < open;
        self.idle_yields = if has_grown { 0 } else { self.idle_yields + 1 };
        // With peers, several sub-batches in flight matter more than large ones.
        let idle_yields_max = if is_sole_voter { IDLE_YIELDS_MAX } else { 1 };
        if open == 0 {
            return false;
        }
        if all < self.expected && open < EFFICIENT_WRITE_COUNT && self.idle_yields < idle_yields_max
        {
            return true;
        }
        *self = Self {
            expected: all,
            ..Self::default()
        };
        false
    }

    /// Records the most writes that were without an outcome at once.
    pub(super) fn expect(&mut self, all: usize) {
        self.expected = self.expected.max(all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_ends_when_all_clients_have_written() {
        let mut gather = Gather::default();
        gather.expect(3);
        assert_eq!(
            [1, 1, 2, 3].map(|open| gather.should_yield(open, open, true)),
            [true, true, true, false]
        );
    }

    #[test]
    fn clients_that_have_left_are_awaited_once() {
        let mut gather = Gather::default();
        gather.expect(50);
        let mut yields = || {
            (0..1_000)
                .take_while(|_| gather.should_yield(1, 1, true))
                .count()
        };
        assert_eq!([yields(), yields()], [IDLE_YIELDS_MAX, 0]);
    }
}
