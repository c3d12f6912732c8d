//! Detects a dead node while replies are pending.
//!
//! A node that loses its network does not close its connections. Without this check a caller would
//! wait for the TCP retransmission timeout, about 15 minutes. Time is passed in.

#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::time::Instant;

/// Tracks the last activity of one node.
#[derive(Debug)]
pub(super) struct Vigil {
    alive_at: Instant,
    has_asked: bool,
    ask_after: Duration,
    dead_after: Duration,
}

/// The result of a liveness check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// Nothing to do until the next check.
    Well,
    /// The node has been silent: ping it. Returned once per period of silence.
    Doubtful,
    /// The node did not answer the ping.
    Dead,
}

impl Vigil {
    pub(super) fn new(now: Instant, ask_after: Duration, dead_after: Duration) -> Self {
        Self {
            alive_at: now,
            has_asked: false,
            ask_after,
            dead_after: dead_after.max(ask_after),
        }
    }

    pub(super) fn note_life(&mut self, now: Instant) {
        self.alive_at = now;
        self.has_asked = false;
    }

    /// The time of the next check, if replies have been pending since `owes_since`.
    pub(super) fn next_look(&self, owes_since: Instant) -> Instant {
        let patience = if self.has_asked {
            self.dead_after
        } else {
            self.ask_after
        };
        self.alive_at.max(owes_since) + patience
    }

    pub(super) fn look(&mut self, now: Instant, owes_since: Instant) -> Finding {
        if now < self.next_look(owes_since) {
            return Finding::Well;
        }
        if self.has_asked {
            return Finding::Dead;
        }
        self.has_asked = true;
        Finding::Doubtful
    }
}
