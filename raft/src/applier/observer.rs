//! Notifications about applied entries.

use kelp_state::shard::PublishCount;
use kelp_state::{BatchNumber, Change, StateView, SubBatchOutcome};
use kelp_storage::raft::{Boot, LogIndex};

/// One of this node's own sub-batches in an applied entry.
pub struct OwnSubBatch<'a> {
    /// The boot of this node that sent it.
    pub boot: Boot,
    /// Its number within that boot.
    pub batch: BatchNumber,
    /// Its outcome.
    pub outcome: &'a SubBatchOutcome,
    /// The state right after it.
    pub view: StateView,
    /// Whether this node proposed the entry: then the outcome also comes from its
    /// [`Proposal`](crate::Proposal), right after this.
    pub is_proposed_here: bool,
}

/// Notified of applied entries, in order, on the applier's thread.
///
/// A call comes after the entry is visible to readers and before the proposer of the entry gets
/// its outcome. It must not block: apply waits for it.
pub trait ApplyObserver: Send + Sync {
    /// The entry at `index` was applied. `own` holds this node's sub-batches and is not empty.
    fn applied(&self, index: LogIndex, own: &[OwnSubBatch<'_>]);

    /// A snapshot up to `index` was installed.
    ///
    /// The skipped entries are never reported. `own_last` is this node's last sub-batch in the new
    /// state; no view will be delivered for it or earlier ones. Propose them again for their
    /// outcomes.
    fn installed(&self, index: LogIndex, own_last: Option<(Boot, BatchNumber)>);

    /// Whether reads wait for the views of sub-batches.
    fn has_waiters(&self) -> bool {
        false
    }
}

/// Receives the effects of all entries, in log order, on the applier's thread.
///
/// A call comes after the entry is visible to readers and before it counts as applied. It must not
/// block.
pub trait ChangeListener: Send + Sync {
    /// An entry has changed these keys and raised these other events.
    fn applied(&self, changes: &[Change], events: &[kelp_redis::Event]);

    /// Follows `applied` on the one node that has proposed the entry, if that has events.
    fn proposed(&self, _events: &[kelp_redis::Event]) {}

    /// Takes the place of `proposed`, on each node, for an entry that has raised the count.
    fn counted(&self, _count: PublishCount, events: &[kelp_redis::Event], is_proposed: bool) {
        if is_proposed {
            self.proposed(events);
        }
    }

    /// A snapshot was installed, so changes and events were skipped.
    fn skipped(&self);

    /// Whether a client waits for changes or events. A follower then learns of commits sooner.
    fn has_waiters(&self) -> bool;
}
