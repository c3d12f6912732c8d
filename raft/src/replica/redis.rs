//! What the Redis port needs from a replica besides reads and writes.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::Settings;
use kelp_state::shard::SlotGuard;
use kelp_state::{CommandReply, LogIndex, StateCounts, is_digest};

use super::Raft;
use crate::applier::observer::ChangeListener;

/// How long a node may take to apply an entry that the leader has applied. An entry takes seconds at
/// most, and a node that is further behind should not keep its client waiting.
const APPLY_TIME_MAX: Duration = Duration::from_secs(10);

impl Raft {
    /// Sets the receiver of all later changes and events.
    ///
    /// # Panics
    /// If one was set before.
    pub fn listen(&self, listener: Weak<dyn ChangeListener>) {
        self.inner.applier.listen(listener);
    }

    /// The applied Redis settings.
    #[inline]
    pub fn redis_settings(&self) -> Settings {
        self.inner.progress.borrow().redis_settings
    }

    /// The applied slot rule.
    #[inline]
    pub fn slot_guard(&self) -> &Arc<SlotGuard> {
        &self.inner.published.slot_guard
    }

    /// The entries since the start whose apply took a second or more, including one that still runs.
    pub fn slow_apply_count(&self) -> u64 {
        self.inner.published.slow_entries.count()
    }

    /// What this replica has written. A view that is taken later contains all of it.
    pub fn write_volume(&self) -> crate::WriteVolume {
        *self.inner.published.write_volume.lock()
    }

    /// The counts of this replica's keys. A caller that uses them must run their upkeep.
    pub fn counts(&self) -> &Arc<StateCounts> {
        &self.inner.published.counts
    }

    /// Drops the large replies that have waited for [`Raft::whole_reply`] since the last call, such as
    /// those of closed connections. Apply and its outcomes do not depend on it.
    pub fn drop_unclaimed_replies(&self) {
        self.inner.published.large_replies.lock().drop_unclaimed();
    }

    /// Lowers the bytes of large replies that wait for [`Raft::whole_reply`]. The oldest give way.
    pub fn limit_unclaimed_replies(&self, bytes_max: usize) {
        self.inner.published.large_replies.lock().bytes_max = Some(bytes_max);
    }

    /// The RESP reply to a Redis request that this node sent and the entry at `index` answered.
    /// A large one can be taken once, and is `None` if this node did not apply the entry in time.
    pub async fn whole_reply(&self, reply: &CommandReply, index: LogIndex) -> Option<Bytes> {
        if !is_digest(reply) {
            return Some(reply.value.clone());
        }
        self.wait_applied(index, APPLY_TIME_MAX).await.ok()?;
        self.inner
            .published
            .large_replies
            .lock()
            .take(reply.revision)
    }
}
