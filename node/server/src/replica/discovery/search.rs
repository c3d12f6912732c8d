//! The discovery loop, active while no leader is known or the leader cannot be dialled.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::{PeerBus, PeerClass};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{ClusterId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Addresses;
use super::message::{self, DiscoveryReply, MemberStatus};
use crate::peer::PeerLinks;
use crate::replica::Replica;
use crate::replica::leadership::LeaderLocation;
use crate::replica::shard::all_nodes;
use crate::security::tls::ForeignNode;

/// Interval between discovery rounds. A normal election is shorter.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// Time for an answer, for which the other node may have to ask a majority.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Interval between warnings that no member has replied.
const WARN_EVERY: Duration = Duration::from_secs(30);

pub(crate) struct SearchParts {
    pub(crate) cluster: ClusterId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) links: PeerLinks,
    /// The addresses of `--join`. Their node ids are unknown.
    pub(crate) seeds: Vec<String>,
    /// This node's peer address; empty if unknown.
    pub(crate) own: String,
    /// Set when the cluster rejects this node.
    pub(crate) refusal: watch::Sender<Option<Refusal>>,
}

/// Why a node cannot take part under its identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A majority does not know it.
    #[error(
        "node {0} is not a member of its cluster: it was removed, was not started in time, or was \
         never added"
    )]
    NotMember(NodeId),
    /// A seed address belongs to another cluster.
    #[error("{address}: {found}; this node's certificate is of cluster {own}")]
    WrongCluster {
        /// The seed address.
        address: String,
        /// The node at that address.
        found: ForeignNode,
        /// The cluster of this node.
        own: ClusterId,
    },
}

/// Queries the peers whenever no leader is reached. Returns if the cluster rejects this node.
pub(crate) async fn search(parts: SearchParts) {
    let mut warned_at = Instant::now();
    loop {
        parts.replica.raft.ticks().next(QUERY_INTERVAL).await;
        let reaches_leader = match parts.replica.leadership.route() {
            Some(LeaderLocation::Peer(leader)) => parts.links.book().dial_failure(leader).is_none(),
            route => route.is_some(),
        };
        if reaches_leader
            && parts.deciding_nodes().is_empty()
            && !parts.replica.shards.is_rejoining()
        {
            continue;
        }
        let has_log = parts.replica.raft.status().last_log.is_some();
        let found = match parts.query_peers().await {
            Ok(found) => found,
            // A reassigned address is no reason to leave the cluster.
            Err(refusal @ Refusal::WrongCluster { .. }) if has_log => {
                tracing::warn!(%refusal, "an address of --join is of no use");
                continue;
            }
            Err(refusal) => {
                parts.refusal.send_replace(Some(refusal));
                return;
            }
        };
        if found.is_empty() && !has_log && warned_at.elapsed() >= WARN_EVERY {
            warned_at = Instant::now();
            let seeds = parts.seeds.join(", ");
            tracing::warn!(
                seeds,
                "no member of the cluster answers yet, this node waits"
            );
        }
    }
}

impl SearchParts {
    /// Collects the replies of all reachable peers. Fails if this node is rejected.
    async fn query_peers(&self) -> Result<Vec<DiscoveryReply>, Refusal> {
        let seeds = join_all(self.seeds.iter().map(|seed| self.links.identify(seed))).await;
        let own = self.links.node();
        let mut foreign = None;
        // All known peers, not only those in the log, which this node may not have.
        let known = self.links.known().into_iter().map(|(node, _)| node);
        let mut peers: BTreeSet<NodeId> = known.collect();
        for (address, identified) in self.seeds.iter().zip(seeds) {
            match identified {
                Ok(node) if node != own => {
                    self.links.suggest_address(node, address);
                    peers.insert(node);
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(address, %error, "no node of this cluster is there");
                    let met = ForeignNode::met(&error);
                    foreign = met.map(|found| (address, found)).or(foreign);
                }
            }
        }
        peers.extend(self.deciding_nodes());
        if self.replica.shards.is_rejoining() {
            peers.extend(all_nodes(&self.replica.raft).into_keys());
        }
        peers.remove(&own);
        let answers = join_all(peers.clone().into_iter().map(|peer| self.query_peer(peer))).await;
        let answering = peers
            .into_iter()
            .zip(&answers)
            .filter(|(_, reply)| reply.is_some());
        let answering = answering.map(|(peer, _)| peer).collect();
        let answers: Vec<DiscoveryReply> = answers.into_iter().flatten().collect();
        let is_not_member = |found: &DiscoveryReply| found.member_status == MemberStatus::NotMember;
        if answers.iter().any(is_not_member) {
            return Err(Refusal::NotMember(own));
        }
        if let (true, Some((address, found))) = (answers.is_empty(), foreign) {
            return Err(Refusal::WrongCluster {
                address: address.clone(),
                found,
                own: self.cluster,
            });
        }
        for (node, address) in answers.iter().flat_map(|found| &found.addresses) {
            self.links.suggest_address(*node, address);
        }
        self.replica.shards.note_discovered(answering);
        Ok(answers)
    }

    /// The nodes from which an undecided child learns that it was aborted.
    fn deciding_nodes(&self) -> Vec<NodeId> {
        let Some(state) = self
            .replica
            .raft
            .shard_state()
            .filter(|state| state.is_undecided())
        else {
            return Vec::new();
        };
        let shards = [Some(FIRST_SHARD), state.map.parent_of(state.own)];
        let nodes = state
            .map
            .nodes()
            .filter(|(shard, ..)| shards.contains(&Some(*shard)));
        nodes.map(|(_, node, _)| node).collect()
    }

    async fn query_peer(&self, peer: NodeId) -> Option<DiscoveryReply> {
        let question = message::encode_request(self.replica.group, &self.own);
        let reply = self
            .links
            .call(peer, PeerClass::Control, question, ANSWER_TIME_MAX)
            .await;
        match message::decode_reply(reply.ok()?) {
            Ok(found) => Some(found),
            Err(error) => {
                tracing::warn!(%peer, %error, "malformed discovery reply");
                None
            }
        }
    }
}
