//! Whether the shards serve, for INFO, CLUSTER INFO and Sentinel. No read or write depends on it.
//!
//! A task for each other shard asks one of its nodes, so no command waits for an answer. The answer
//! also has the shard's count of publishing entries. Format: docs/formats/peer.md.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_state::{GroupId, NodeId};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::peers::call_node;
use super::publish::count::{decode_count, encode_count};
use super::{RedisContext, Registry};

/// With the most shards, a node then makes 126 calls a second.
const PERIOD: Duration = Duration::from_millis(500);

/// A shard keeps its health this long after its last good answer: a period and an election.
const GRACE: Duration = Duration::from_millis(1_500);

/// The numbers are part of the format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    /// No node with a Redis port that this one reaches has a leader, or the shard has not rejoined.
    Down = 0,
    /// It refuses writes that add data, because of `maxmemory` or full disks.
    OutOfMemory = 1,
    Ok = 2,
}

/// That of the other shards.
#[derive(Default)]
pub(super) struct ShardHealth(Mutex<BTreeMap<GroupId, Health>>);

impl Health {
    /// Another shard counts as healthy until it was asked.
    pub(super) fn of(context: &RedisContext, shard: GroupId) -> Self {
        if shard == context.peers.group {
            return Self::own(context, context.replica().leadership.is_lost());
        }
        let others = lock(&context.registry().shard_health.0);
        others.get(&shard).copied().unwrap_or(Self::Ok)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::OutOfMemory => "oom",
            Self::Ok => "ok",
        }
    }

    fn own(context: &RedisContext, is_leaderless: bool) -> Self {
        let raft = &context.replica().raft;
        if is_leaderless
            || context.replica().is_stuck()
            || raft.shard_state().is_none_or(|own| own.is_rejoining)
        {
            Self::Down
        } else if context.settings().is_full || context.port.disk_space.refusal().is_some() {
            Self::OutOfMemory
        } else {
            Self::Ok
        }
    }
}

/// This node's answer about its shard.
pub(super) fn own_report(registry: &Registry) -> Reply {
    let context = registry.port.get().and_then(Weak::upgrade);
    let health = context.map_or(Health::Down, |context| {
        Health::own(&context, context.replica().leadership.route().is_none())
    });
    let count = lock(&registry.published).filter(|_| health != Health::Down);
    Reply::Array(vec![Reply::count(health as u8), encode_count(count)])
}

/// Runs until the port closes. A shard never leaves the map.
pub(super) async fn follow(context: Arc<RedisContext>) {
    let raft = &context.replica().raft;
    let (mut states, mut tasks) = (raft.shard_watch(), JoinSet::new());
    let mut followed = vec![context.peers.group];
    loop {
        if let Some(state) = raft.shard_state() {
            for shard in state.map.shards.keys() {
                if !followed.contains(shard) {
                    followed.push(*shard);
                    tasks.spawn(follow_shard(Arc::clone(&context), *shard));
                }
            }
        }
        tokio::select! {
            biased;
            Some(ended) = tasks.join_next() => panic!("a shard is no longer asked: {ended:?}"),
            // The replica keeps the channel open.
            _changed = states.changed() => {}
        }
    }
}

async fn follow_shard(context: Arc<RedisContext>, shard: GroupId) {
    let (mut last, mut served_at) = (None, Instant::now());
    loop {
        // A silent node makes the answers of the others old.
        let asked_at = Instant::now();
        let found = find_serving(&context, shard, last).await;
        last = found.map(|(node, _)| node);
        let known = &context.registry().shard_health.0;
        if let Some((_, health)) = found {
            served_at = Instant::now();
            lock(known).insert(shard, health);
        } else if asked_at >= served_at + GRACE || !lock(known).contains_key(&shard) {
            lock(known).insert(shard, Health::Down);
        }
        context.replica().raft.ticks().next(PERIOD).await;
    }
}

/// Asks the node that has served last, and then all others.
async fn find_serving(
    context: &RedisContext,
    shard: GroupId,
    last: Option<NodeId>,
) -> Option<(NodeId, Health)> {
    if let Some(node) = last
        && let Some(found) = ask(context, node).await
    {
        return Some(found);
    }
    let state = context.replica().raft.shard_state()?;
    let mut calls = FuturesUnordered::new();
    for node in state.map.shards.get(&shard)?.members.keys() {
        calls.extend((Some(*node) != last).then(|| ask(context, *node)));
    }
    loop {
        if let Some(found) = calls.next().await? {
            return Some(found);
        }
    }
}

/// `None` unless the node serves.
async fn ask(context: &RedisContext, node: NodeId) -> Option<(NodeId, Health)> {
    let registry = context.registry();
    let body = Reply::Array(vec![Reply::simple("shard")]);
    match call_node(context, node, &body).await? {
        Reply::Array(ref items) if let [Reply::Integer(health), count] = &items[..] => {
            if let Some(count) = decode_count(count).ok()? {
                lock(&registry.received).gaps.compare(registry, count);
            }
            let mut serving = [Health::OutOfMemory, Health::Ok].into_iter();
            Some((node, serving.find(|own| *own as i64 == *health)?))
        }
        _ => None,
    }
}
