//! The intervals of heartbeats and elections.

use std::time::Duration;

/// How long to wait before a silent leader is replaced.
///
/// All members of a group should agree. A silent leader is replaced after about `election_max` plus
/// `heartbeat`. An election that fails is repeated after `election_min` to `election_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval of the leader's heartbeats; default 100 ms. At least ten times the 99.9th
    /// percentile of an fsync, because a heartbeat is answered after the log before it is synced.
    pub heartbeat: Duration,
    /// Shortest silence that starts an election; default 250 ms, more than one heartbeat.
    pub election_min: Duration,
    /// Longest silence that starts an election; default 500 ms, more than `election_min`.
    pub election_max: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(250),
            election_max: Duration::from_millis(500),
        }
    }
}
