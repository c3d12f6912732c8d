//! The replies that describe the nodes: CLUSTER SLOTS, SHARDS, NODES and INFO.

use kelp_redis::Reply;
use kelp_redis::cluster::SLOT_COUNT;
use kelp_state::NodeId;
use sha2::{Digest, Sha256};

use super::topology::{ask_new_members, ask_unknown_shards, slot_owners};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::shard_health::Health;
use crate::ports::redis_port::{Endpoint, RedisContext};
use crate::replica::shard::all_nodes;

/// A node as cluster clients see it.
struct Shard {
    node: NodeId,
    id: String,
    host: String,
    port: u16,
    /// The first and last slot of each of its ranges.
    slots: Vec<[usize; 2]>,
}

pub(super) async fn cluster_info(context: &RedisContext) -> Reply {
    ask_new_members(context).await;
    let (shards, is_down) = (node_shards(context), context.replica().leadership.is_lost());
    let failed = failed_slot_count(context);
    Reply::text(format!(
        "cluster_state:{}\r\ncluster_slots_assigned:{SLOT_COUNT}\r\n\
         cluster_slots_ok:{}\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:{failed}\r\n\
         cluster_known_nodes:{count}\r\ncluster_size:{count}\r\n\
         cluster_current_epoch:{}\r\ncluster_my_epoch:{}\r\n",
        if is_down { "fail" } else { "ok" },
        SLOT_COUNT - failed,
        shards.last().map_or(0, |shard| shard.node.get()),
        context.node().get(),
        count = shards.len(),
    ))
}

/// The state stays `ok` beside them: with `fail`, clients would not use the other shards either.
fn failed_slot_count(context: &RedisContext) -> usize {
    context.replica().raft.shard_state().map_or(0, |state| {
        let shards = state.map.shards.iter();
        let down = shards.filter(|(number, _)| Health::of(context, **number) == Health::Down);
        down.map(|(_, shard)| shard.slots.len()).sum()
    })
}

pub(super) async fn cluster_slots(context: &RedisContext) -> Result<Reply> {
    let shards = live_shards(context).await?.into_iter();
    Ok(Reply::Array(shards.flat_map(Shard::into_ranges).collect()))
}

pub(super) async fn cluster_shards(context: &RedisContext) -> Result<Reply> {
    let shards = live_shards(context).await?.into_iter();
    Ok(Reply::Array(shards.map(Shard::into_fields).collect()))
}

pub(super) async fn cluster_nodes(context: &RedisContext) -> Result<Reply> {
    let shards = live_shards(context).await?;
    let lines = shards.iter().map(|shard| shard.line(context.node()));
    Ok(Reply::text(lines.collect::<String>()))
}

/// The node that clients are sent to for a slot, as in MOVED.
pub(crate) async fn address_of(context: &RedisContext, slot: usize) -> Option<String> {
    ask_unknown_shards(context).await;
    known_address_of(context, slot)
}

/// Like `address_of`, without asking other nodes.
pub(crate) fn known_address_of(context: &RedisContext, slot: usize) -> Option<String> {
    let (node, endpoint, _) = slot_owners(context).find(|(.., slots)| slots.contains(&slot))?;
    let Endpoint { host, port } = endpoint.reaching(all_nodes(&context.replica().raft).get(&node));
    Some(format!("{host}:{port}"))
}

async fn live_shards(context: &RedisContext) -> Result<Vec<Shard>> {
    ask_new_members(context).await;
    ask_unknown_shards(context).await;
    let shards = node_shards(context);
    if context.replica().leadership.is_lost() {
        // An isolated node would claim all slots, and clients would forget the other nodes.
        return Err(Failure::no_leader("The cluster is down"));
    }
    Ok(shards)
}

/// Forty hexadecimal digits that survive restarts.
pub(crate) fn cluster_id_of(context: &RedisContext, node: NodeId) -> String {
    let digest = Sha256::digest(format!("{} {node}", context.port.cluster));
    hex::encode(&digest[..20])
}

/// Replaces the lines of INFO that depend on the port.
pub(crate) fn with_cluster_mode(context: &RedisContext, info: Reply) -> Reply {
    let (Reply::Verbatim(_, text), Some((address, _))) =
        (&info, context.registry().topology.own.get())
    else {
        return info;
    };
    let text = String::from_utf8_lossy(text);
    let port = format!("tcp_port:{}", address.port());
    let lines = text.split("\r\n").map(|line| match line.split_once(':') {
        Some(("redis_mode", _)) => "redis_mode:cluster",
        Some(("cluster_enabled", _)) => "cluster_enabled:1",
        Some(("tcp_port", _)) => &port,
        _ => line,
    });
    Reply::text(lines.collect::<Vec<_>>().join("\r\n"))
}

fn node_shards(context: &RedisContext) -> Vec<Shard> {
    let members = all_nodes(&context.replica().raft);
    let shards = slot_owners(context).map(|(node, endpoint, slots)| {
        let Endpoint { host, port } = endpoint.reaching(members.get(&node));
        Shard {
            node,
            id: cluster_id_of(context, node),
            host,
            port,
            slots: vec![[slots.start, slots.end - 1]],
        }
    });
    let mut shards: Vec<_> = shards.collect();
    // Clients refuse a cluster in which a slot has no node. So this node stands in for a shard that
    // has been down since its start. It answers with CLUSTERDOWN, and later with MOVED.
    if let Some(state) = context.replica().raft.shard_state() {
        let own = shards.iter().position(|shard| shard.node == context.node());
        for slots in state.map.shards.values().map(|shard| &shard.slots) {
            let range = [slots.start, slots.end - 1].map(usize::from);
            if let Some(own) = own
                && !shards.iter().any(|shard| {
                    shard
                        .slots
                        .iter()
                        .any(|[first, last]| (first..=last).contains(&&range[0]))
                })
            {
                shards[own].slots.push(range);
            }
        }
    }
    shards
}

impl Shard {
    fn into_ranges(self) -> impl Iterator<Item = Reply> {
        let node = vec![
            Reply::bulk(self.host),
            Reply::count(self.port),
            Reply::bulk(self.id),
            Reply::Map(Vec::new()),
        ];
        self.slots.into_iter().map(move |range| {
            let [first, last] = range.map(Reply::count);
            Reply::Array(vec![first, last, Reply::Array(node.clone())])
        })
    }

    fn into_fields(self) -> Reply {
        let node = Reply::fields([
            ("id", Reply::bulk(self.id)),
            ("port", Reply::count(self.port)),
            ("ip", Reply::bulk(self.host.clone())),
            ("endpoint", Reply::bulk(self.host)),
            ("role", Reply::bulk("master")),
            ("replication-offset", Reply::Integer(0)),
            ("health", Reply::bulk("online")),
        ]);
        Reply::fields([
            (
                "slots",
                Reply::Array(self.slots.into_iter().flatten().map(Reply::count).collect()),
            ),
            ("nodes", Reply::Array(vec![node])),
        ])
    }

    fn line(&self, own: NodeId) -> String {
        let Self {
            node,
            id,
            host,
            port,
            slots,
        } = self;
        let ranges = slots.iter().map(|[first, last]| format!("{first}-{last}"));
        let ranges = ranges.collect::<Vec<_>>().join(" ");
        let (myself, epoch) = (if *node == own { "myself," } else { "" }, node.get());
        format!("{id} {host}:{port}@0 {myself}master - 0 0 {epoch} connected {ranges}\n")
    }
}
