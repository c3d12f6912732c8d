//! What the applier publishes for the replica, besides its progress.

use std::sync::Arc;

use kelp_redis::acl::ScriptRefusal;
use kelp_seams::{Clock, Executor};
use kelp_state::access::AccessTable;
use kelp_state::shard::{ShardState, SlotGuard};
use kelp_state::{EntryApplier, StateCounts};
use tokio::sync::watch;

use super::integrity::{Ranges, RecentChains};
use super::large_replies::LargeReplies;
use super::slow_entries::SlowEntries;
use super::throttle::Throttle;
use super::write_volume::WriteVolume;
use crate::base::lock::Lock;

type RefusalListener = Box<dyn Fn(&ScriptRefusal) + Send>;

/// The job writes each part, and the replica reads it.
pub(crate) struct Published {
    /// This channel changes only with its value, because every connection waits on it.
    pub(crate) access_table: watch::Sender<Arc<AccessTable>>,
    pub(crate) audit_end: watch::Sender<u64>,
    pub(crate) chains: RecentChains,
    pub(crate) counts: Arc<StateCounts>,
    pub(crate) ranges: Ranges,
    pub(crate) large_replies: Lock<LargeReplies>,
    pub(crate) on_script_refusal: Lock<Option<RefusalListener>>,
    pub(crate) shards: watch::Sender<Option<Arc<ShardState>>>,
    /// Whether nothing is applied until the node has restarted, as a member of another group.
    pub(crate) is_halted: watch::Sender<bool>,
    pub(crate) slot_guard: Arc<SlotGuard>,
    pub(crate) slow_entries: SlowEntries,
    pub(crate) throttle: Throttle,
    pub(crate) write_volume: Lock<WriteVolume>,
}

impl Published {
    /// Starts empty and spawns the range hashing job.
    pub(super) fn spawn(
        executor: &dyn Executor,
        clock: Arc<dyn Clock>,
        counts: StateCounts,
    ) -> Self {
        Self {
            access_table: watch::Sender::default(),
            audit_end: watch::Sender::default(),
            chains: RecentChains::default(),
            counts: Arc::new(counts),
            ranges: Ranges::spawn(executor),
            large_replies: Lock::default(),
            on_script_refusal: Lock::default(),
            shards: watch::Sender::default(),
            is_halted: watch::Sender::default(),
            slot_guard: Arc::default(),
            slow_entries: SlowEntries::new(clock),
            throttle: Throttle::default(),
            write_volume: Lock::default(),
        }
    }

    /// Call it before a batch becomes visible, so that no view is newer than the users, the slot
    /// rule and the served slots.
    pub(super) fn publish_rules(&self, entries: &EntryApplier) {
        if !Arc::ptr_eq(&self.access_table.borrow(), entries.access()) {
            self.access_table.send_replace(Arc::clone(entries.access()));
        }
        self.publish_slots(entries);
    }

    pub(super) fn publish_slots(&self, entries: &EntryApplier) {
        self.slot_guard
            .publish(entries.slot_rule(), entries.clock());
        let Some(state) = entries.shards() else {
            return;
        };
        self.shards.send_if_modified(|known| {
            let is_new = !known
                .as_ref()
                .is_some_and(|known| Arc::ptr_eq(known, state));
            if is_new {
                // Under the channel's lock, so that its state is never older than the guard's.
                self.slot_guard.publish_served(state.served_part());
                *known = Some(Arc::clone(state));
            }
            is_new
        });
    }

    /// Call it after a batch has become visible.
    pub(super) fn publish_audit_end(&self, entries: &EntryApplier) {
        if *self.audit_end.borrow() != entries.audit_end() {
            self.audit_end.send_replace(entries.audit_end());
        }
    }
}
