//! The pauses that let flushes and compactions keep up with the leader.

use std::time::Duration;

use super::Raft;
use crate::applier::throttle::PAUSE_NANOS_MAX;

impl Raft {
    /// The longest pause between two proposals.
    pub const WRITE_PAUSE_MAX: Duration = Duration::from_nanos(PAUSE_NANOS_MAX);

    /// The time that the engine needs for the writes since the last pause. Each is returned once.
    pub fn take_write_pause(&self) -> Option<Duration> {
        self.inner.published.throttle.take()
    }
}
