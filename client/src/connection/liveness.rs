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
pub(super) struct Liveness {
    alive_at: Instant,
    has_pinged: bool,
    ping_after: Duration,
    dead_after: Duration,
}

/// The result of a liveness check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeHealth {
    /// Nothing to do until the next check.
    Healthy,
    /// The node has been silent: ping it. Returned once per period of silence.
    Suspect,
    /// The node did not answer the ping.
    Dead,
}

impl Liveness {
    pub(super) fn new(now: Instant, ping_after: Duration, dead_after: Duration) -> Self {
        Self {
            alive_at: now,
            has_pinged: false,
            ping_after,
            dead_after: dead_after.max(ping_after),
        }
    }

    pub(super) fn note_activity(&mut self, now: Instant) {
        self.alive_at = now;
        self.has_pinged = false;
    }

    /// The time of the next check, if replies have been pending since `pending_since`.
    pub(super) fn next_check(&self, pending_since: Instant) -> Instant {
        let timeout = if self.has_pinged {
            self.dead_after
        } else {
            self.ping_after
        };
        self.alive_at.max(pending_since) + timeout
    }

    pub(super) fn check(&mut self, now: Instant, pending_since: Instant) -> NodeHealth {
        if now < self.next_check(pending_since) {
            return NodeHealth::Healthy;
        }
        if self.has_pinged {
            return NodeHealth::Dead;
        }
        self.has_pinged = true;
        NodeHealth::Suspect
    }
}
