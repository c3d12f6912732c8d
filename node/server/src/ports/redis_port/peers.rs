//! The peer message of the Redis port: published messages, and commands that concern all nodes.
//!
//! Bodies are RESP3 values. Format: docs/formats/peer.md.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::{
    BusError, HandleError, NODE_KIND_FIRST, PeerBus, PeerClass, PeerReply, PeerRequest, SendPermit,
};
use kelp_redis::Reply;
use kelp_state::{LogIndex, NodeId};
use kelp_wire::RespVersion;

use super::publish::BatchForm;
use super::shard_health::own_report;
use super::{RedisContext, Registry};
use crate::ports::failure::{Failure, Result};
use crate::replica::shard::all_nodes;

/// The kind of the message.
pub(crate) const REDIS: u8 = NODE_KIND_FIRST + 9;

/// A node that takes longer is treated as unreachable, well within the clients' timeouts.
const CALL_TIME_MAX: Duration = Duration::from_secs(1);

/// The largest command or answer, so that it fits a peer frame.
pub(super) const BODY_BYTES_MAX: usize = 10 << 20;

pub(super) fn other_members(context: &RedisContext) -> Vec<NodeId> {
    context
        .replica()
        .raft
        .status()
        .members
        .into_keys()
        .filter(|node| *node != context.node())
        .collect()
}

/// Like `other_members`, with the nodes of all shards.
pub(super) fn other_nodes(context: &RedisContext) -> Vec<NodeId> {
    let nodes = all_nodes(&context.replica().raft).into_keys();
    nodes.filter(|node| *node != context.node()).collect()
}

/// `None` if the node does not answer.
pub(super) async fn call_node(context: &RedisContext, node: NodeId, body: &Reply) -> Option<Reply> {
    call(context, SendPermit::default(), node, body).await.ok()
}

/// Like `call_node`, for an operation that peers know from the feature version `features` on.
pub(super) async fn call_since(
    context: &RedisContext,
    features: u32,
    node: NodeId,
    body: &Reply,
) -> Result<Reply, BusError> {
    call(context, SendPermit::for_features(features), node, body).await
}

async fn call(
    context: &RedisContext,
    permit: SendPermit,
    node: NodeId,
    body: &Reply,
) -> Result<Reply, BusError> {
    let body = body.encode(RespVersion::V3).freeze();
    let request = PeerRequest {
        kind: REDIS,
        group: context.peers.group,
        body,
    }
    .encode();
    let called = context
        .peers
        .links
        .call_permitted(
            node,
            PeerClass::Forward,
            request,
            CALL_TIME_MAX,
            permit.clone(),
        )
        .await;
    // A request that still waits for a connection must not arrive much later.
    permit.withdraw();
    let reply = PeerReply::decode(called?).ok();
    let reply = reply.filter(|reply| reply.kind == REDIS);
    let answer = reply.and_then(|mut reply| Reply::decode(&mut reply.body));
    answer.ok_or_else(|| BusError::Lost("its reply is malformed".to_owned()))
}

/// Runs [`Registry::answer`] on this node and all that are reachable, and joins their arrays.
pub(super) async fn ask_all(
    context: &RedisContext,
    sender: u64,
    arguments: &[Bytes],
) -> Result<Vec<Reply>> {
    let body = Reply::Array(vec![
        Reply::simple("ask"),
        Reply::count(sender),
        Reply::bulks(arguments.to_vec()),
    ]);
    if body.bytes() > BODY_BYTES_MAX {
        return Err(too_large());
    }
    let own = context.registry().answer(sender, arguments)?;
    let others = join_all(
        other_nodes(context)
            .into_iter()
            .map(|node| call_node(context, node, &body)),
    )
    .await;
    let mut all = Vec::new();
    for answer in [own].into_iter().chain(others.into_iter().flatten()) {
        match answer {
            Reply::Array(items) => all.extend(items),
            Reply::Error(text) => return Err(Failure::parse(&text)),
            other => all.push(other),
        }
    }
    Ok(all)
}

impl Registry {
    /// Handles the message and returns the encoded reply. `copies` counts the replicas with an entry.
    pub(crate) fn answer_peer(
        &self,
        from: NodeId,
        mut body: Bytes,
        copies: &dyn Fn(LogIndex) -> Option<usize>,
    ) -> Result<Bytes, HandleError> {
        let answer = match Reply::decode(&mut body) {
            Some(Reply::Array(items)) if body.is_empty() => self.handle(from, &items, copies),
            _ => None,
        };
        let answer =
            answer.ok_or_else(|| HandleError::Malformed("malformed Redis message".to_owned()))?;
        let body = answer.encode(RespVersion::V3).freeze();
        Ok(PeerReply {
            kind: REDIS,
            wall: self.clock.wall(),
            body,
        }
        .encode())
    }

    fn handle(
        &self,
        from: NodeId,
        items: &[Reply],
        copies: &dyn Fn(LogIndex) -> Option<usize>,
    ) -> Option<Reply> {
        match items {
            [Reply::Simple(name), Reply::Bulk(report)] if name == "used" => {
                self.take_samples(report)
            }
            [Reply::Simple(name), endpoint] if name == "endpoint" => {
                self.topology.note(from, endpoint)?;
                Some(self.topology.own_endpoint())
            }
            [Reply::Simple(name), report @ ..] if name == "division" => {
                self.topology.note_report(from, report)?;
                Some(Reply::Array(self.topology.own_report().into()))
            }
            [Reply::Simple(name), Reply::Integer(index)] if name == "copies" => {
                let count = copies(LogIndex::new(index.cast_unsigned()));
                Some(count.map_or(Reply::Null, Reply::count))
            }
            [Reply::Simple(name), report] if name == "sentinel" => {
                self.sentinel.exchange(from, report, self.clock.monotonic())
            }
            [Reply::Simple(name), batch @ ..] if name == "publish" => {
                lock(&self.received).deliver(self, from, BatchForm::Plain, batch)
            }
            [Reply::Simple(name), batch @ ..] if name == "counted" => {
                lock(&self.received).deliver(self, from, BatchForm::Counted, batch)
            }
            [Reply::Simple(name)] if name == "shard" => Some(own_report(self)),
            [
                Reply::Simple(name),
                Reply::Integer(sender),
                Reply::Array(arguments),
            ] if name == "ask" => {
                let arguments: Vec<_> = arguments.iter().map(bytes_of).collect::<Option<_>>()?;
                Some(match self.answer(sender.cast_unsigned(), &arguments) {
                    Ok(answer) if answer.bytes() <= BODY_BYTES_MAX => answer,
                    other => other.err().unwrap_or_else(too_large).into(),
                })
            }
            _ => None,
        }
    }
}

pub(super) fn bytes_of(reply: &Reply) -> Option<Bytes> {
    if let Reply::Bulk(bytes) = reply {
        Some(bytes.clone())
    } else {
        None
    }
}

pub(super) fn too_large() -> Failure {
    Failure::new(format!(
        "ERR a message between nodes has at most {BODY_BYTES_MAX} bytes"
    ))
}

/// Adds the counts that nodes have answered.
pub(super) fn sum<'a>(counts: impl Iterator<Item = &'a Reply>) -> i64 {
    counts
        .map(|count| {
            if let Reply::Integer(count) = count {
                *count
            } else {
                0
            }
        })
        .fold(0, i64::saturating_add)
}
