//! Keeps the commands of a node in order when an entry has no work budget left (docs/adr/0036).
//!
//! ```text
//! a command finds no budget              it and the rest of its sub-batch are deferred
//! the next sub-batch, floor below it     deferred: the node made it before it knew
//! the next sub-batch, floor at it        executed: the node has all replies, and has started again
//! ```
//!
//! Large results under `maxmemory` end the budget of their sub-batch in the same way (docs/adr/0078).
//!
//! There is no record for this: the replies of a node's last sub-batch are always stored.

use std::collections::{BTreeMap, BTreeSet};

use kelp_storage::ReadView;

use crate::model::{
    CommandReply, DecodeError, NodeId, SubBatch, SubBatchId, decode_replies, deferred_from,
};
use crate::state::{NodeProgress, StateError, StateKey};

/// The nodes whose last sub-batch has deferred commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deferrals(BTreeSet<NodeId>);

impl Deferrals {
    pub(super) fn load(
        view: &ReadView,
        nodes: &BTreeMap<NodeId, NodeProgress>,
    ) -> Result<Self, StateError> {
        let mut deferrals = Self(BTreeSet::new());
        for (&node, progress) in nodes {
            let (boot, batch) = (progress.boot, progress.last);
            let key = StateKey::SubBatchResult(SubBatchId { node, boot, batch }).encode();
            let replies = view
                .get(&key)?
                .ok_or_else(|| DecodeError::malformed("missing sub-batch result"))
                .and_then(|value| decode_replies(&value))
                .map_err(|source| StateError::corrupt(&key, source))?;
            deferrals.record(node, &replies);
        }
        Ok(deferrals)
    }

    /// Whether all of `next`, the next sub-batch of its node, must be deferred. The first one of a
    /// boot never is.
    pub(super) fn must_defer(&self, next: &SubBatch) -> bool {
        self.0.contains(&next.id.node) && next.floor.get().max(1) < next.id.batch.get()
    }

    /// Takes the replies to the newest sub-batch of `node`.
    pub(super) fn record(&mut self, node: NodeId, replies: &[CommandReply]) {
        if deferred_from(replies).is_some() {
            self.0.insert(node);
        } else {
            self.0.remove(&node);
        }
    }
}
