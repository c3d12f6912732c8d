//! Which nodes have a cluster-mode port and answer, and how the slots are divided among them.
//!
//! Each node asks the others itself, so nodes may disagree briefly. No read or write of a key
//! depends on it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kelp_raft::{BusError, NodeId, OPERATION_FEATURES};
use kelp_redis::Reply;
use kelp_redis::cluster::SLOT_COUNT;

use crate::base::lock::lock;
use crate::base::task;
use crate::ports::redis_port::{Endpoint, RedisContext};

/// The pause between calls, so that slots move in about the time of an election.
const PERIOD: Duration = Duration::from_millis(250);
/// A node keeps its slots after one failed call, which a reconnection can cause.
const FAILURES_MAX: u8 = 1;

#[derive(Default)]
pub(crate) struct Topology {
    /// The listen address of this node's cluster-mode port, and what it announces.
    pub(crate) own: OnceLock<(SocketAddr, Endpoint)>,
    /// The endpoint of each peer's port, and its failed calls in a row.
    peers: Mutex<BTreeMap<NodeId, (Option<Endpoint>, u8)>>,
}

impl Topology {
    /// Notes the endpoint of a peer; `None` if it is malformed.
    pub(crate) fn note(&self, peer: NodeId, endpoint: &Reply) -> Option<()> {
        let endpoint = Endpoint::from_reply(endpoint).ok()?;
        lock(&self.peers).insert(peer, (endpoint, 0));
        Some(())
    }

    pub(crate) fn own_endpoint(&self) -> Reply {
        Endpoint::to_reply(self.own.get().map(|(_, endpoint)| endpoint))
    }

    /// For a peer of release 0.2.0, which reads no host names.
    pub(crate) fn own_address(&self) -> Reply {
        Reply::optional(
            self.own
                .get()
                .map(|(address, _)| address.to_string().into()),
        )
    }
}

impl RedisContext {
    pub(crate) fn own_slots(&self) -> Range<usize> {
        let own = self.slot_owners().find(|(node, ..)| *node == self.node());
        own.map_or(0..0, |(.., slots)| slots)
    }

    /// Equal ranges in the order of node ids.
    pub(super) fn slot_owners(&self) -> impl Iterator<Item = (NodeId, Endpoint, Range<usize>)> {
        let topology = &self.registry().topology;
        let live: BTreeMap<_, _> = lock(&topology.peers)
            .iter()
            .filter(|(_, (_, failures))| *failures <= FAILURES_MAX)
            .filter_map(|(node, (address, _))| Some((*node, address.clone()?)))
            .chain(
                topology
                    .own
                    .get()
                    .map(|(_, own)| (self.node(), own.clone())),
            )
            .collect();
        let count = live.len();
        live.into_iter()
            .enumerate()
            .map(move |(at, (node, address))| {
                (
                    node,
                    address,
                    at * SLOT_COUNT / count..(at + 1) * SLOT_COUNT / count,
                )
            })
    }

    /// Asks the members that were never asked, so that the first client sees all of them.
    pub(super) async fn ask_new_members(&self) {
        let mut members = self.other_members();
        members.retain(|node| !lock(&self.registry().topology.peers).contains_key(node));
        task::join_few(members.into_iter().map(|node| self.ask_for_port(node))).await;
    }

    async fn ask_for_port(&self, node: NodeId) {
        let topology = &self.registry().topology;
        let body = Reply::Array(vec![Reply::simple("endpoint"), topology.own_endpoint()]);
        let answer = match self.call_since(OPERATION_FEATURES, node, &body).await {
            Err(BusError::Outdated) => {
                let body = Reply::Array(vec![Reply::simple("port"), topology.own_address()]);
                self.call(node, &body).await
            }
            answer => answer.ok(),
        };
        if answer
            .and_then(|address| topology.note(node, &address))
            .is_none()
        {
            let mut peers = lock(&topology.peers);
            let (_, failures) = peers.entry(node).or_default();
            *failures = failures.saturating_add(1);
        }
    }
}

/// Runs until the cluster-mode port closes.
pub(crate) async fn follow_peers(context: Arc<RedisContext>) {
    loop {
        let members = context.other_members();
        lock(&context.registry().topology.peers).retain(|node, _| members.contains(node));
        task::join_few(members.into_iter().map(|node| context.ask_for_port(node))).await;
        tokio::time::sleep(PERIOD).await;
    }
}
