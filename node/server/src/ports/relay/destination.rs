//! The nodes of one shard, and which of them takes streams.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_raft::PeerClass;
use kelp_state::{GroupId, NodeId};
use tokio::time::timeout;

use super::Outbound;
use super::message::{self, Readiness, Request, TAKES_NUMBERS};
use super::outbound::SHORT_TIME_MAX;

#[derive(Clone)]
pub(super) struct Destination {
    pub(super) outbound: Arc<Outbound>,
    pub(super) shard: GroupId,
    pub(super) needs_redis: bool,
}

/// Why there is none.
pub(super) struct NoNode {
    pub(super) cause: String,
    /// One is ready for the other services.
    pub(super) lacks_only_redis: bool,
}

impl Destination {
    /// Each relaying node begins with another one.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        let (state, own) = (self.outbound.shards.state(), self.outbound.node);
        let mut nodes: Vec<_> = match state.map.shards.get(&self.shard) {
            Some(shard) if self.shard != state.own => shard.members.keys().copied().collect(),
            _ => vec![own],
        };
        let first = usize::from(own.get()).checked_rem(nodes.len());
        nodes.rotate_left(first.unwrap_or(0));
        nodes
    }

    /// The first node that answers and is ready. Once one has answered, the others have `patience`.
    pub(super) async fn choose(&self, patience: Duration) -> Result<NodeId, NoNode> {
        let mut probes = FuturesUnordered::new();
        for node in self.nodes() {
            probes.push(async move { (node, self.probe(node, SHORT_TIME_MAX).await) });
        }
        let mut cause = if probes.is_empty() {
            "it is not restored yet"
        } else {
            "none of its nodes answers"
        }
        .to_owned();
        let (mut time_max, mut lacks_only_redis) = (SHORT_TIME_MAX, false);
        while let Ok(Some((node, answer))) = timeout(time_max, probes.next()).await {
            cause = match answer {
                Some(Readiness::Ready) => return Ok(node),
                Some(Readiness::NoRedisPort) => {
                    lacks_only_redis = true;
                    format!("node {node} has no Redis port")
                }
                Some(_) => format!("node {node} has no leader, or starts or stops"),
                None => continue,
            };
            time_max = patience;
        }
        Err(NoNode {
            cause,
            lacks_only_redis,
        })
    }

    pub(super) async fn is_ready(&self, node: NodeId, time_max: Duration) -> bool {
        self.probe(node, time_max).await == Some(Readiness::Ready)
    }

    pub(super) async fn call(
        &self,
        node: NodeId,
        request: Request,
        time_max: Duration,
    ) -> Result<(Readiness, Bytes), String> {
        let Outbound {
            inbound, shards, ..
        } = &*self.outbound;
        if node == self.outbound.node {
            return Ok(inbound.answer(node, request).await);
        }
        let request = request.encode(self.shard);
        let reply = shards.bus.call(node, PeerClass::Forward, request, time_max);
        let reply = reply
            .await
            .map_err(|error| format!("node {node}: {error}"))?;
        message::decode_reply(reply).ok_or_else(|| format!("node {node} refuses it"))
    }

    async fn probe(&self, node: NodeId, time_max: Duration) -> Option<Readiness> {
        let needs_redis = self.needs_redis;
        let answer = self.call(node, Request::Probe { needs_redis }, time_max);
        let (readiness, abilities) = answer.await.ok()?;
        Some(if abilities.starts_with(TAKES_NUMBERS) {
            readiness
        } else {
            Readiness::Unready
        })
    }
}
