//! Which nodes have a cluster-mode port and answer, and how the slots are divided among them.
//!
//! Each node asks the others itself, so nodes may disagree briefly. No read or write of a key
//! depends on it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kelp_raft::NodeId;
use kelp_redis::Reply;
use kelp_redis::cluster::SLOT_COUNT;

use crate::base::lock::lock;
use crate::base::task;
use crate::ports::redis_port::RedisContext;

/// The pause between calls, so that slots move in about the time of an election.
const PERIOD: Duration = Duration::from_millis(250);
/// A node keeps its slots after one failed call, which a reconnection can cause.
const FAILURES_MAX: u8 = 1;

#[derive(Default)]
pub(crate) struct Topology {
    /// The address of this node's cluster-mode port.
    pub(crate) own: OnceLock<SocketAddr>,
    /// The address of each peer's port, and its failed calls in a row.
    peers: Mutex<BTreeMap<NodeId, (Option<SocketAddr>, u8)>>,
}

impl Topology {
    /// Notes the address of a peer and returns this node's; `None` if it is malformed.
    pub(crate) fn exchange(&self, peer: NodeId, address: &Reply) -> Option<Reply> {
        let address = match address {
            Reply::Null => None,
            Reply::Bulk(text) => Some(str::from_utf8(text).ok()?.parse().ok()?),
            _ => return None,
        };
        lock(&self.peers).insert(peer, (address, 0));
        Some(self.own_address())
    }

    fn own_address(&self) -> Reply {
        Reply::optional(self.own.get().map(|address| address.to_string().into()))
    }
}

impl RedisContext {
    pub(crate) fn own_slots(&self) -> Range<usize> {
        let own = self.slot_owners().find(|(node, ..)| *node == self.node());
        own.map_or(0..0, |(.., slots)| slots)
    }

    /// Equal ranges in the order of node ids.
    pub(super) fn slot_owners(&self) -> impl Iterator<Item = (NodeId, SocketAddr, Range<usize>)> {
        let topology = &self.registry().topology;
        let live: BTreeMap<_, _> = lock(&topology.peers)
            .iter()
            .filter(|(_, (_, failures))| *failures <= FAILURES_MAX)
            .filter_map(|(node, (address, _))| Some((*node, (*address)?)))
            .chain(topology.own.get().map(|address| (self.node(), *address)))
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
        let body = Reply::Array(vec![Reply::simple("port"), topology.own_address()]);
        let answer = self.call(node, &body).await;
        if answer
            .and_then(|address| topology.exchange(node, &address))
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
