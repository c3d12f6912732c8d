//! Which nodes have a cluster-mode port and answer, and how the slots are divided among them.
//!
//! Each node asks the others itself, so nodes may disagree briefly. Listings wait for that to end;
//! the result of a read or write of a key does not depend on it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::BusError;
use kelp_redis::Reply;
use kelp_redis::cluster::SLOT_COUNT;
use kelp_redis::shard::Served;
use kelp_seams::mutant;
use kelp_state::{EXACT_FEATURES, NodeId};

use super::division::{self, Division};
use crate::ports::redis_port::peers::{call_node, call_since, other_members, other_nodes};
use crate::ports::redis_port::shard_health::Health;
use crate::ports::redis_port::{Endpoint, RedisContext};

/// The pause between calls, so that slots move in about the time of an election.
const PERIOD: Duration = Duration::from_millis(250);
/// A node keeps its slots after one failed call, which a reconnection can cause.
const FAILURES_MAX: u8 = 1;
/// The nodes of other shards are asked in turn, so many in each period. With 100 nodes, the slots of
/// one that is down then move after a few seconds.
const FOREIGN_COUNT_MAX: usize = 12;

/// A node, its port and its slots.
type Owner = (NodeId, Endpoint, Range<usize>);

#[derive(Default)]
pub(crate) struct Topology {
    /// The listen address of this node's cluster-mode port, and what it announces.
    pub(crate) own: OnceLock<(SocketAddr, Endpoint)>,
    /// The endpoint of each peer's port, and its failed calls in a row.
    peers: Mutex<BTreeMap<NodeId, (Option<Endpoint>, u8)>>,
    /// The last fingerprint of each peer that reports its division.
    fingerprints: Mutex<BTreeMap<NodeId, u64>>,
    pub(crate) division: Division,
}

impl Topology {
    /// Notes the endpoint of a peer; `None` if it is malformed.
    pub(crate) fn note(&self, peer: NodeId, endpoint: &Reply) -> Option<()> {
        let endpoint = Endpoint::from_reply(endpoint).ok()?;
        lock(&self.peers).insert(peer, (endpoint, 0));
        lock(&self.fingerprints).remove(&peer);
        Some(())
    }

    /// Like `note`, for the result of `own_report`.
    pub(crate) fn note_report(&self, peer: NodeId, report: &[Reply]) -> Option<()> {
        let [endpoint, Reply::Integer(fingerprint)] = report else {
            return None;
        };
        let endpoint = Endpoint::from_reply(endpoint).ok()?;
        lock(&self.fingerprints).insert(peer, fingerprint.cast_unsigned());
        lock(&self.peers).insert(peer, (endpoint, 0));
        Some(())
    }

    pub(crate) fn own_report(&self) -> [Reply; 2] {
        let fingerprint = self.division.fingerprint().cast_signed();
        [self.own_endpoint(), Reply::Integer(fingerprint)]
    }

    pub(super) fn fingerprint_of(&self, peer: NodeId) -> Option<u64> {
        lock(&self.fingerprints).get(&peer).copied()
    }

    pub(crate) fn own_endpoint(&self) -> Reply {
        Endpoint::to_reply(self.own.get().map(|(_, endpoint)| endpoint))
    }
}

pub(crate) fn own_slots(context: &RedisContext) -> Range<usize> {
    if mutant!("list_foreign_keys") {
        return 0..SLOT_COUNT;
    }
    let own = slot_owners(context).find(|(node, ..)| *node == context.node());
    own.map_or(0..0, |(.., slots)| slots)
}

/// Those of this node's shard.
pub(crate) fn served_slots(context: &RedisContext) -> Range<usize> {
    let served = context.replica().raft.slot_guard().served();
    served.map_or(0..SLOT_COUNT, Served::slots)
}

/// The slots of each shard, divided among its nodes.
pub(super) fn slot_owners(context: &RedisContext) -> impl Iterator<Item = Owner> + use<> {
    let topology = &context.registry().topology;
    let mut ports = lock(&topology.peers).clone();
    ports.insert(
        context.node(),
        (topology.own.get().map(|(_, own)| own.clone()), 0),
    );
    let Some(state) = context.replica().raft.shard_state() else {
        let all = ports.iter().map(|(node, port)| (*node, port.clone()));
        return divide(0..SLOT_COUNT, all).into_iter();
    };
    let mut owners = Vec::new();
    for shard in state.map.shards.values() {
        let own = shard
            .members
            .keys()
            .filter_map(|node| Some((*node, ports.remove(node)?)));
        owners.extend(divide(
            shard.slots.start.into()..shard.slots.end.into(),
            own,
        ));
    }
    owners.into_iter()
}

/// Asks the members that were never asked, so that the first client sees all of them.
pub(super) async fn ask_new_members(context: &RedisContext) {
    let mut members = other_nodes(context);
    members.retain(|node| !lock(&context.registry().topology.peers).contains_key(node));
    join_all(members.into_iter().map(|node| ask_for_port(context, node))).await;
}

/// Asks the nodes of each shard that has no known port, as right after a quick split.
pub(super) async fn ask_unknown_shards(context: &RedisContext) {
    let Some(state) = context.replica().raft.shard_state() else {
        return;
    };
    let starts: Vec<_> = slot_owners(context)
        .map(|(.., slots)| slots.start)
        .collect();
    let mut nodes = Vec::new();
    for (number, shard) in &state.map.shards {
        // Frozen nodes would delay each command. `follow_peers` still asks them.
        if !starts.contains(&shard.slots.start.into())
            && Health::of(context, *number) != Health::Down
        {
            nodes.extend(shard.members.keys().copied());
        }
    }
    join_all(nodes.into_iter().map(|node| ask_for_port(context, node))).await;
}

async fn ask_for_port(context: &RedisContext, node: NodeId) {
    let topology = &context.registry().topology;
    let [endpoint, fingerprint] = topology.own_report();
    let body = Reply::Array(vec![Reply::simple("division"), endpoint, fingerprint]);
    let noted = match call_since(context, EXACT_FEATURES, node, &body).await {
        Ok(Reply::Array(report)) => topology.note_report(node, &report),
        Err(BusError::Outdated) => {
            // A node of release 0.4.0 reports no division.
            let body = Reply::Array(vec![Reply::simple("endpoint"), topology.own_endpoint()]);
            let endpoint = call_node(context, node, &body).await;
            endpoint.and_then(|endpoint| topology.note(node, &endpoint))
        }
        _ => None,
    };
    if noted.is_none() {
        let mut peers = lock(&topology.peers);
        let (_, failures) = peers.entry(node).or_default();
        *failures = failures.saturating_add(1);
    }
}

/// Equal ranges in the order of node ids. If no node answers, the last known ones keep the slots:
/// clients refuse a cluster in which a slot has no node.
fn divide(
    slots: Range<usize>,
    ports: impl Iterator<Item = (NodeId, (Option<Endpoint>, u8))>,
) -> Vec<Owner> {
    let known = ports.filter_map(|(node, (endpoint, failures))| Some((node, endpoint?, failures)));
    let (live, down): (Vec<_>, _) = known.partition(|(.., failures)| *failures <= FAILURES_MAX);
    let nodes = if live.is_empty() { down } else { live };
    let count = nodes.len().min(slots.len());
    let start = |at: usize| slots.start + at * slots.len() / count;
    let ranges = (0..count).map(|at| start(at)..start(at + 1));
    let owners = nodes.into_iter().zip(ranges);
    owners
        .map(|((node, endpoint, _), slots)| (node, endpoint, slots))
        .collect()
}

/// Runs until the cluster-mode port closes.
pub(crate) async fn follow_peers(context: Arc<RedisContext>) {
    let mut turn = 0;
    loop {
        let (mut asked, mut foreign) = (other_members(&context), other_nodes(&context));
        let topology = &context.registry().topology;
        lock(&topology.peers).retain(|node, _| foreign.contains(node));
        lock(&topology.fingerprints).retain(|node, _| foreign.contains(node));
        division::follow(&context);
        foreign.retain(|node| !asked.contains(node));
        turn = (turn + FOREIGN_COUNT_MAX) % foreign.len().max(1);
        foreign.rotate_left(turn);
        asked.extend(foreign.into_iter().take(FOREIGN_COUNT_MAX));
        join_all(asked.into_iter().map(|node| ask_for_port(&context, node))).await;
        division::follow(&context);
        context.replica().raft.ticks().next(PERIOD).await;
    }
}
