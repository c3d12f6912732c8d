//! Distinguishes blocked UDP from a dead peer, and reports it once.
//!
//! ```text
//!            heartbeat                 silence
//! Waiting ------------> Arriving --------------------> Missing
//!    |                     ^  ^                           |
//!    |                     |  `------- heartbeat ---------|
//!    |                     |                              | TCP is alive, UDP silent
//!    `---- the same ---> Blocked <------------------------'
//! ```

use std::time::Duration;

use kelp_seams::Monotonic;

use super::HEARTBEAT_INTERVAL;
use super::liveness::HeartbeatState;

/// Heartbeats are missing after this long: ten in a row do not get lost by chance.
pub(super) const MISSING_AFTER: Duration = HEARTBEAT_INTERVAL.saturating_mul(10);

/// UDP counts as blocked when the peer was reachable over TCP for this long without a heartbeat:
/// longer than a connection needs to be found dead or a peer to start.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// Minimum interval between warnings about a flapping network.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// An event to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UdpEvent {
    /// The peer is reachable over TCP, but its heartbeats do not arrive.
    Blocked,
    Unblocked,
}

/// Watches the heartbeats of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Silence {
    state: HeartbeatState,
    /// Since when the peer is reachable over TCP without a heartbeat.
    reachable_since: Option<Monotonic>,
    /// When a block was last logged, and whether its end must still be logged.
    warned: Option<Monotonic>,
    must_log_end: bool,
}

impl Silence {
    pub(super) fn state(&self) -> HeartbeatState {
        self.state
    }

    /// Updates the state from the time of the last heartbeat and TCP reachability.
    pub(super) fn inspect(
        &mut self,
        heard: Option<Monotonic>,
        is_reachable: bool,
        now: Monotonic,
    ) -> Option<UdpEvent> {
        let before = self.state;
        self.state = self.classify(heard, is_reachable, now);
        match (before, self.state) {
            (HeartbeatState::Blocked, HeartbeatState::Blocked) => None,
            (_, HeartbeatState::Blocked) => self.report_blocked(now),
            (_, HeartbeatState::Arriving) if self.must_log_end => {
                self.must_log_end = false;
                Some(UdpEvent::Unblocked)
            }
            _ => None,
        }
    }

    fn classify(
        &mut self,
        heard: Option<Monotonic>,
        is_reachable: bool,
        now: Monotonic,
    ) -> HeartbeatState {
        let age = heard.map(|heard| now.saturating_duration_since(heard));
        if age.is_some_and(|age| age < MISSING_AFTER) {
            self.reachable_since = None;
            return HeartbeatState::Arriving;
        }
        // Waiting is over with the first heartbeat, and with the first blockage.
        let silent = if heard.is_none() && self.state == HeartbeatState::Waiting {
            HeartbeatState::Waiting
        } else {
            HeartbeatState::Missing
        };
        if !is_reachable {
            self.reachable_since = None;
            return silent;
        }
        let since = *self.reachable_since.get_or_insert(now);
        if now.saturating_duration_since(since) < BLOCKED_AFTER {
            return silent;
        }
        HeartbeatState::Blocked
    }

    fn report_blocked(&mut self, now: Monotonic) -> Option<UdpEvent> {
        let recently = |warned: Monotonic| now.saturating_duration_since(warned) < WARN_INTERVAL;
        if self.warned.is_some_and(recently) {
            return None;
        }
        self.warned = Some(now);
        self.must_log_end = true;
        Some(UdpEvent::Blocked)
    }
}

#[cfg(test)]
mod tests;
