//! Holds the feature version after an upgrade, until an operator finishes it.
//!
//! A node that holds offers only the version in use, so a leader of any release leaves it as it is.
//! The log has no record of the hold: the previous release could not read one.

use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass, Raft};
use kelp_state::{KnownFeatures, NodeId};

use super::raise::ANSWER_TIME_MAX;
use super::{KNOWN_FEATURES, SERVING_FEATURES, message};
use crate::replica::Replica;

/// The option `hold_upgrade`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UpgradeHold(pub(crate) bool);

impl UpgradeHold {
    /// The versions that this node offers. A new cluster has no previous release to return to.
    pub(crate) fn offered(self, raft: &Raft) -> KnownFeatures {
        let (known, used) = (raft.known_features(), raft.features());
        let is_held = self.0 && used > KNOWN_FEATURES.oldest;
        KnownFeatures {
            newest: if is_held {
                used.max(SERVING_FEATURES).min(known.newest)
            } else {
                known.newest
            },
            ..known
        }
    }
}

/// The newest version of this node, if every member supports it. The error names those that do not.
pub(crate) async fn supported_by_all(replica: &Replica, bus: &dyn PeerBus) -> Result<u32, String> {
    let (status, version) = (replica.raft.status(), replica.raft.known_features().newest);
    let others = status
        .members
        .iter()
        .filter(|(node, _)| **node != status.node);
    let reasons = others.map(|(node, member)| async move {
        let is_ready = supported_by(replica, bus, *node).await >= Some(version);
        (!is_ready).then(|| format!("node {node} ({})", member.name))
    });
    let unready: Vec<_> = join_all(reasons).await.into_iter().flatten().collect();
    if unready.is_empty() {
        return Ok(version);
    }
    Err(format!(
        "these members are down, or do not offer feature version {version}: {}",
        unready.join(", ")
    ))
}

/// The newest version of a member's program; `None` if it is down.
pub(super) async fn supported_by(
    replica: &Replica,
    bus: &dyn PeerBus,
    node: NodeId,
) -> Option<u32> {
    let request = message::encode_request_beside_hold(replica.group);
    let answer = bus.call(node, PeerClass::Control, request, ANSWER_TIME_MAX);
    Some(message::decode_reply(answer.await.ok()?).ok()?.newest)
}
