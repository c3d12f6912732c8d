//! Whether a learner has caught up, measured in time.
//!
//! A count of entries says nothing: under load, a link of 30 ms keeps hundreds of them in flight.

use std::collections::VecDeque;
use std::time::Duration;

use kelp_state::{LogIndex, NodeId};

use tokio::time::Instant;

use crate::base::lock::Lock;
use crate::replica::RaftStatus;

/// A learner that lacks an older entry has not caught up. As a voter it may delay commits by its
/// lag, so this is well below the 2.5 s within which a write is answered.
pub(super) const LAG_MAX: Duration = Duration::from_secs(1);

/// Where the leader's log ended during the last [`LAG_MAX`], oldest first.
#[derive(Default)]
pub(in crate::replica) struct RecentLogEnds(Lock<VecDeque<(Instant, Option<LogIndex>)>>);

impl RecentLogEnds {
    /// Records the end of the log now, and returns the entry that a learner must have.
    pub(super) fn required(&self, last_log: Option<LogIndex>) -> Option<LogIndex> {
        let now = Instant::now();
        let mut ends = self.0.lock();
        ends.retain(|(at, _)| now.duration_since(*at) <= LAG_MAX);
        ends.push_back((now, last_log));
        ends.front().and_then(|(_, end)| *end)
    }
}

/// Checks that `node` has the log up to `required`; the error is the number of missing entries.
pub(super) fn caught_up(
    status: &RaftStatus,
    node: NodeId,
    required: Option<LogIndex>,
) -> Result<(), u64> {
    let count = |index: Option<LogIndex>| index.map_or(0, |index| index.get() + 1);
    let matched = status.replication.get(&node).copied().flatten();
    if matched.is_some() && matched >= required {
        Ok(())
    } else {
        Err(count(status.last_log).saturating_sub(count(matched)))
    }
}
