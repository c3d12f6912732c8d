//! [`Service::Log`]: a node executes commands of its own in the log of another shard.
//!
//! They pass no port, so neither a pause nor a full disk nor the rights of a user hold them up.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_redis::Reply;
use kelp_state::access::Credential;
use kelp_state::{Command, CommandReply, Commands, GroupId, decode_replies, encode_replies};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;

use super::message::StreamEnd;
use super::{Accepted, Exchange, Origin, Outbound, Service, SilenceLimit, accept};
use crate::ports::connections::PortContext;
use crate::replica::Replica;
use crate::replica::proposer::outbox::WriteOutcome;

/// The most commands of a stream, and the most numbers that a session has open.
pub(crate) const COMMAND_COUNT_MAX: usize = 1_024;

/// Several elections. The relaying node usually gives up earlier.
pub(super) const COMMAND_TIME_MAX: Duration = Duration::from_secs(5);

/// The log of one shard, for one list of commands.
pub(super) struct RemoteLog(Exchange);

impl RemoteLog {
    /// The error is why the shard is down. Nothing was sent then.
    pub(super) async fn send(
        port: &PortContext,
        relay: &Arc<Outbound>,
        shard: GroupId,
        commands: &[Command],
    ) -> Result<Self, String> {
        let mut exchange = open(port, relay, shard);
        exchange
            .wait_for_node()
            .await
            .map_err(|broken| broken.text)?;
        exchange.is_for_pop = true;
        exchange.set_movable(true);
        let mut out = BytesMut::new();
        for command in commands {
            command.encode_into(&mut out);
        }
        exchange.send_all(out, 0);
        exchange.close();
        Ok(Self(exchange))
    }

    /// The whole reply to the next command; `None` if its outcome is unknown.
    pub(super) async fn reply(&mut self) -> Option<CommandReply> {
        match Reply::decode(&mut self.0.reply().await.ok()?.freeze())? {
            Reply::Bulk(reply) => decode_replies(&reply).ok()?.pop(),
            _ => None,
        }
    }
}

/// Waits until a node of `shard` is ready. The error is why it is down.
pub(super) async fn wait_for_shard(
    port: &PortContext,
    relay: &Arc<Outbound>,
    shard: GroupId,
) -> Result<(), String> {
    open(port, relay, shard)
        .wait_for_node()
        .await
        .map_err(|broken| broken.text)
}

fn open(port: &PortContext, relay: &Arc<Outbound>, shard: GroupId) -> Exchange {
    let origin = Origin {
        credential: Credential::Node,
        address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        takes_large: true,
        hops: 0,
    };
    Exchange::open(port, relay, shard, Service::Log, origin, SilenceLimit::Long)
}

/// Serves the commands of other nodes until `stop` is set.
pub(crate) async fn serve_log(
    port: Arc<PortContext>,
    relay: Arc<Outbound>,
    stop: watch::Receiver<bool>,
) {
    let serve = |mut accepted: Accepted| {
        let served = async move {
            // A missing reply means an unknown outcome.
            let _complete_or_not = execute(&mut accepted).await;
            accepted.stream.finish(StreamEnd::Closed);
        };
        served.boxed()
    };
    accept(port, &relay, Service::Log, stop, Arc::new(serve)).await;
}

async fn execute(accepted: &mut Accepted) -> Option<()> {
    let input = accepted.whole_input().await?;
    let (replica, mut writes) = (&accepted.port.replica, Vec::new());
    let deadline = replica.clock.monotonic() + COMMAND_TIME_MAX;
    for command in Commands::new(&input).take(COMMAND_COUNT_MAX) {
        let command = command.ok()?;
        let command = Command::new(command.head, input.slice_ref(command.body));
        let Some(write) = replica.queue_as(accepted.origin.credential, &command, deadline, false)
        else {
            break;
        };
        writes.push(write);
    }
    for write in writes {
        let reply = encoded_reply(replica, write.into_outcome().await)
            .await
            .unwrap_or_default();
        let head = format!("${}\r\n", reply.len());
        let mut reply = head.as_bytes().chain(reply).chain(&b"\r\n"[..]);
        accepted.stream.write_all_buf(&mut reply).await.ok()?;
    }
    Some(())
}

async fn encoded_reply(replica: &Replica, outcome: WriteOutcome) -> Option<Bytes> {
    let WriteOutcome::Done { mut reply, index } = outcome else {
        return None;
    };
    reply.value = replica.raft.whole_reply(&reply, index).await?;
    let mut out = BytesMut::new();
    encode_replies(&[reply], &mut out);
    Some(out.freeze())
}
