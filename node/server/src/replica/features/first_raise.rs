//! Raises a state below [`SERVING_FEATURES`]: that of an old release, or of a new cluster.
//!
//! All old entries, committed or not, precede the raise in the log. So each replica executes them by
//! the old rules.

use kelp_raft::{PeerBus, SendPermit};
use kelp_state::{BatchNumber, Boot, NodeId, Operation, SubBatch, SubBatchBuilder, SubBatchId};

use super::raise::offers;
use super::{KNOWN_FEATURES, SERVING_FEATURES};
use crate::replica::Replica;

/// The raise must pass the writes that wait in this node's outbox, so it is logged under an id that
/// no node has.
const NO_NODE: NodeId = NodeId::new(0);

/// Makes one attempt, on the leader. The state shows whether it has succeeded.
pub(super) async fn propose(replica: &Replica, bus: &dyn PeerBus) {
    let version = version(replica, bus).await;
    if version <= replica.raft.features() {
        return;
    }
    let raised = replica
        .packer
        .submit(sub_batch(version), SendPermit::default());
    if raised.await.is_ok() {
        tracing::info!(version, "the cluster uses a newer feature version");
    }
}

/// Waits for no member and no other shard, because a dead one would keep the cluster closed.
async fn version(replica: &Replica, bus: &dyn PeerBus) -> u32 {
    let own = replica.raft.known_features().newest;
    if replica.raft.features() > KNOWN_FEATURES.oldest {
        return SERVING_FEATURES.min(own);
    }
    // A new cluster has no release to return to, and its first clients expect all features.
    let offered = offers(replica, bus).await.into_iter().flatten();
    let lowest = offered.fold(own, u32::min);
    lowest.max(SERVING_FEATURES).min(own)
}

/// The version is the boot of the sub-batch, so apply drops a second copy and any lower version.
fn sub_batch(version: u32) -> SubBatch {
    let mut builder = SubBatchBuilder::new();
    let appended = builder.append(&Operation::RaiseFeatures { version }.command(0));
    appended.expect("one short command fits");
    let id = SubBatchId {
        node: NO_NODE,
        boot: Boot::new(version.into()),
        batch: BatchNumber::FIRST,
    };
    builder.take(id, BatchNumber::FIRST)
}
