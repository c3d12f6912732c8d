//! The order in which the first tries of disk reads get a thread.
//!
//! One large value takes milliseconds to read, and its size is unknown before. So that a small read
//! does not wait for thousands of those, reads are ordered by the last read of their connection.

use std::collections::VecDeque;

/// One read in this many is taken from the lower classes first, so that none starves.
const FAIR_TURN: u32 = 8;

/// With more first reads waiting, the newest goes first: it is the least likely to be of the burst.
const BURST_COUNT: usize = 64;

/// The size of a connection's last disk read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LastRead {
    Small,
    #[default]
    Unknown,
    Large,
}

/// The limit on disk reads per connection bounds it.
pub(super) struct DiskReadQueue<T> {
    small: VecDeque<T>,
    unknown: VecDeque<T>,
    large: VecDeque<T>,
    turn: u32,
}

impl<T> DiskReadQueue<T> {
    pub(super) fn new() -> Self {
        Self {
            small: VecDeque::new(),
            unknown: VecDeque::new(),
            large: VecDeque::new(),
            turn: 0,
        }
    }

    pub(super) fn push(&mut self, read: T, last: LastRead) {
        match last {
            LastRead::Small => self.small.push_back(read),
            LastRead::Unknown => self.unknown.push_back(read),
            LastRead::Large => self.large.push_back(read),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.small.is_empty() && self.unknown.is_empty() && self.large.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        self.turn = (self.turn + 1) % (2 * FAIR_TURN);
        let fair = match self.turn {
            0 => self.large.pop_front(),
            FAIR_TURN => self.unknown.pop_front(),
            _ => None,
        };
        fair.or_else(|| self.small.pop_front())
            .or_else(|| match self.unknown.len() {
                ..=BURST_COUNT => self.unknown.pop_front(),
                _ => self.unknown.pop_back(),
            })
            .or_else(|| self.large.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_and_new_reads_overtake_a_burst_and_none_starves() {
        let mut queue = DiskReadQueue::new();
        queue.push(0, LastRead::Large);
        for read in 1..=1_000 {
            queue.push(read, LastRead::Unknown);
        }
        queue.push(2_000, LastRead::Small);
        assert_eq!([queue.pop(), queue.pop()], [Some(2_000), Some(1_000)]);
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(rest.len(), 1_000);
        assert!(rest[..14].contains(&0) && rest[..14].contains(&1));
    }
}
