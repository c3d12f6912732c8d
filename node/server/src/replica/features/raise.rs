//! Raises the cluster's feature version, while this node leads.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass};
use kelp_seams::mutant;
use kelp_state::{KnownFeatures, NodeId, Operation};

use super::{first_raise, hold, message};
use crate::replica::Replica;
use crate::replica::envelope::MessageError;
use crate::replica::proposer::outbox::WriteOutcome;

/// Poll interval while the leader supports a newer version than the cluster uses.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// The first interval after a change of leader or members. It doubles from there.
const QUERY_INTERVAL_FIRST: Duration = Duration::from_millis(10);

/// Time for a member to answer.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// How long raising waits for a majority before it is tried again.
const DEADLINE: Duration = Duration::from_secs(10);

const HOLDS: &str = "holds the upgrade until `kelp upgrade finish`";

/// Runs until the node stops.
pub(crate) async fn raise(replica: Arc<Replica>, bus: Arc<dyn PeerBus>) {
    let mut changes = replica.leadership.changes();
    let mut pause = QUERY_INTERVAL_FIRST;
    loop {
        // A new cluster serves nothing until this is done, so a new leader asks soon.
        pause = tokio::select! {
            biased;
            () = replica.raft.ticks().next(pause) => QUERY_INTERVAL.min(2 * pause),
            Ok(()) = changes.changed() => QUERY_INTERVAL_FIRST,
        };
        if !replica.leads() {
            continue;
        }
        if !replica.raft.serves() {
            first_raise::propose(&replica, &*bus).await;
            continue;
        }
        let used = replica.raft.features();
        if used >= replica.hold.offered(&replica.raft).newest {
            continue;
        }
        let common = common_version(&replica, &*bus).await;
        let Some(common) = common.filter(|common| *common > used) else {
            continue;
        };
        let operation = Operation::RaiseFeatures { version: common };
        // If the outcome is unknown, the next iteration reads it from the state.
        if let WriteOutcome::Done { .. } = replica.execute(&operation, DEADLINE).await {
            tracing::info!(version = common, "the cluster uses a newer feature version");
        }
    }
}

/// The newest version that every member supports; `None` if one does not reply.
async fn common_version(replica: &Replica, bus: &dyn PeerBus) -> Option<u32> {
    let answers = offers(replica, bus).await;
    let mut newest = replica.hold.offered(&replica.raft).newest;
    for answer in answers {
        match answer {
            Some(offered) => newest = newest.min(offered),
            None if mutant!("raise_without_all") => {}
            None => return None,
        }
    }
    Some(newest.min(replica.shards.features_max().await?))
}

/// The newest version that each other member offers; `None` for one that does not reply.
pub(super) async fn offers(replica: &Replica, bus: &dyn PeerBus) -> Vec<Option<u32>> {
    let status = replica.raft.status();
    let others = status.members.keys().filter(|node| **node != status.node);
    let offer = |node| async move { Some(features_of(replica, bus, node).await?.newest) };
    join_all(others.copied().map(offer)).await
}

/// Describes each member that keeps the cluster below `version`.
pub(crate) async fn members_below(
    replica: &Replica,
    bus: &dyn PeerBus,
    version: u32,
) -> Vec<String> {
    let status = replica.raft.status();
    let others = status
        .members
        .iter()
        .filter(|(node, _)| **node != status.node);
    let reasons = others.map(|(node, member)| async move {
        let name = &member.name;
        match features_of(replica, bus, *node).await {
            Some(known) if known.newest >= version => None,
            Some(_) if hold::supported_by(replica, bus, *node).await >= Some(version) => {
                Some(format!("node {node} ({name}) {HOLDS}"))
            }
            Some(_) => Some(format!("node {node} ({name}) runs an older program")),
            None => Some(format!("node {node} ({name}) does not answer")),
        }
    });
    let holds = replica.hold.0 && replica.hold.offered(&replica.raft).newest < version;
    let own = holds.then(|| format!("node {} {HOLDS}", status.node));
    let reasons = join_all(reasons).await.into_iter().flatten();
    own.into_iter().chain(reasons).collect()
}

/// Whether a member runs and can be reached.
pub(crate) async fn answers(replica: &Replica, bus: &dyn PeerBus, node: NodeId) -> bool {
    features_of(replica, bus, node).await.is_some()
}

async fn features_of(replica: &Replica, bus: &dyn PeerBus, node: NodeId) -> Option<KnownFeatures> {
    let request = message::encode_request(replica.group);
    let answer = bus.call(node, PeerClass::Control, request, ANSWER_TIME_MAX);
    match message::decode_reply(answer.await.ok()?) {
        Ok(known) => Some(known),
        Err(MessageError::Refused) => None,
        Err(error) => {
            tracing::warn!(peer = %node, %error, "malformed feature version reply");
            None
        }
    }
}
