//! Flow control per follower: the bytes in flight and the reply deadline.
//!
//! A fast follower can handle many requests at once. For a slow one they would queue up, time out
//! and be resent. So the window starts at one request, grows with prompt replies, and shrinks to
//! what the follower handles within [`REPLY_MAX`]. Each timeout doubles the next deadline, so that
//! requests also get through slow links.

use std::time::Duration;

use crate::log::store::READ_BYTES_MAX;

/// Most requests in flight to one peer; matches openraft's receive queue.
const REQUESTS_MAX: usize = 64;

/// Most bytes in flight to one peer: a few round trips of a fast link.
const BYTES_MAX: usize = 16 << 20;

/// The window of a follower that is slow, or not known yet: a full request.
const BYTES_MIN: usize = READ_BYTES_MAX;

/// A reply within this time lets the window grow: a round trip and a sync of a good disk.
const REPLY_PROMPT: Duration = Duration::from_millis(250);

/// A reply that took longer makes the window smaller. Deadlines are longer than this.
const REPLY_MAX: Duration = Duration::from_secs(1);

/// The maximum number of deadline doublings.
const DOUBLINGS_MAX: u32 = 4;

/// The flow control state of one follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Window {
    /// Between `BYTES_MIN` and `BYTES_MAX`; the request that reaches it is still sent.
    bytes_max: usize,
    /// How often deadlines are doubled.
    doublings: u32,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes_max: BYTES_MIN,
            doublings: 0,
        }
    }
}

impl Window {
    /// Whether another request may be sent with `requests` and `bytes` in flight.
    pub(super) fn has_capacity(self, requests: usize, bytes: usize) -> bool {
        requests < REQUESTS_MAX && bytes < self.bytes_max
    }

    /// Applies the backoff to the `usual` deadline.
    pub(super) fn deadline(self, usual: Duration) -> Duration {
        usual.saturating_mul(1 << self.doublings)
    }

    /// Records a reply after `elapsed`. `in_flight` was measured at send time and includes `bytes`.
    pub(super) fn answered(&mut self, bytes: usize, in_flight: usize, elapsed: Duration) {
        if elapsed <= REPLY_MAX {
            self.doublings = 0;
        }
        if elapsed <= REPLY_PROMPT {
            self.bytes_max = self.bytes_max.saturating_add(bytes).min(BYTES_MAX);
        } else if elapsed > REPLY_MAX {
            let in_flight = u128::try_from(in_flight).unwrap_or(u128::MAX);
            let taken = in_flight.saturating_mul(REPLY_MAX.as_millis()) / elapsed.as_millis();
            let taken = usize::try_from(taken).unwrap_or(usize::MAX);
            self.bytes_max = taken.max(BYTES_MIN).min(self.bytes_max);
        }
    }

    /// Records a timeout.
    pub(super) fn timed_out(&mut self) {
        self.bytes_max = BYTES_MIN;
        self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
    }
}

#[cfg(test)]
mod tests;
