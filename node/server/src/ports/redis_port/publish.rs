//! Sends published messages to the other nodes, in one numbered stream for each.
//!
//! One batch per node is in flight, and it is resent until it is acknowledged; the receiver skips
//! numbers that it has seen. A publisher waits only for nodes whose last batch arrived. For the
//! others a bounded backlog is kept. If that overflows, the receiver closes its subscribers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{Boot, NodeId, Revision};
use kelp_redis::{Event, Reply};
use kelp_seams::{Monotonic, mutant};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use super::peers::{call_node, other_members, other_nodes};
use super::subscriptions::Message;
use super::{RedisContext, Registry};
use crate::base::lock::lock;
use crate::base::small_map::SmallMap;

/// The backlog for an unreachable node: seconds of heavy traffic.
const BACKLOG_BYTES_MAX: usize = 8 << 20;
/// A batch stops growing at this size, so that it does not delay forwarded writes.
const BATCH_BYTES_TARGET: usize = 512 << 10;
const MESSAGE_OVERHEAD_BYTES: usize = 128;
/// The pause after a failed call, which is about the time to reconnect.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A message's age counts 3% less, because the sender's clock may run faster. With too high an age,
/// it would skip clients that subscribed just before it was published.
const AGE_NANOS_PER_MILLI: u64 = 970_000;

#[derive(Default)]
pub(super) struct Publisher {
    streams: Mutex<Streams>,
    has_work: Notify,
}

#[derive(Default)]
struct Streams {
    by_node: SmallMap<NodeId, Stream>,
    /// The count of Raft status changes and the version of the map at which they matched the nodes.
    known: Option<(u64, Option<Revision>)>,
}

#[derive(Default)]
struct Stream {
    /// The number of the first queued message.
    first: u64,
    /// Messages below this number were dropped without an acknowledgement.
    dropped_below: u64,
    queue: VecDeque<(Message, Option<oneshot::Sender<i64>>)>,
    bytes: usize,
    is_sending: bool,
    is_down: bool,
    /// Whether its node is in another shard, and so does not apply this one's log.
    is_foreign: bool,
}

/// The streams to all nodes that there are now.
fn peer_streams(context: &RedisContext) -> MutexGuard<'_, Streams> {
    let (mut streams, state) = (
        lock(&context.publisher.streams),
        context.replica().raft.shard_state(),
    );
    let changes = *context.replica().leadership.changes().borrow();
    let now = (changes, state.as_ref().map(|state| state.map.version));
    if streams.known.replace(now) != Some(now) {
        let (mut old, members) = (std::mem::take(&mut streams.by_node), other_members(context));
        for node in other_nodes(context) {
            let mut stream = old.remove(&node).unwrap_or_default();
            stream.is_foreign = !members.contains(&node)
                || state
                    .as_ref()
                    .is_some_and(|state| state.leaving.contains(&node));
            streams.by_node.insert(node, stream);
        }
    }
    streams
}

/// Queues the messages of an entry, such as those of scripts. It does not block.
pub(super) fn publish_to_other_shards(context: &RedisContext, events: &[Event]) {
    if context.replica().raft.slot_guard().served().is_none() {
        return;
    }
    let (mut streams, sent) = (peer_streams(context), context.port.clock.monotonic());
    for event in events.iter().cloned() {
        let Event::Message {
            channel,
            payload,
            is_sharded,
        } = event
        else {
            continue;
        };
        let message = Message {
            channel,
            payload,
            is_sharded,
            sent,
        };
        for stream in streams.by_node.values_mut().filter(|own| own.is_foreign) {
            // No publisher waits for these, so a slow node gets the backlog of one that is down.
            if stream.bytes > BACKLOG_BYTES_MAX {
                stream.fail();
            }
            stream.push(message.clone());
        }
    }
    context.publisher.has_work.notify_one();
}

/// Delivers and queues a message now. The future returns the number of receivers.
pub(super) fn publish_message(
    context: &RedisContext,
    message: &Message,
) -> impl Future<Output = Reply> + use<> {
    let streams = &mut peer_streams(context).by_node;
    // Under the lock, so that all nodes see one order.
    let local = lock(&context.registry().subscriptions).deliver(message);
    let counts: Vec<_> = streams
        .values_mut()
        .filter_map(|stream| stream.push(message.clone()))
        .collect();
    if !streams.is_empty() {
        context.publisher.has_work.notify_one();
    }
    async move {
        let mut sum = i64::try_from(local).unwrap_or(i64::MAX);
        for count in counts {
            sum = sum.saturating_add(count.await.unwrap_or(0));
        }
        Reply::Integer(sum)
    }
}

/// Runs until the port closes.
pub(super) async fn send_to_peers(context: Arc<RedisContext>) {
    let mut calls = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = calls.join_next() => {}
            () = context.publisher.has_work.notified() => {}
        }
        for (node, stream) in lock(&context.publisher.streams).by_node.iter_mut() {
            if !stream.is_sending && (stream.is_down || !stream.queue.is_empty()) {
                stream.is_sending = true;
                let batch = stream.batch(context.registry().boot, context.port.clock.monotonic());
                calls.spawn(send(Arc::clone(&context), *node, stream.first, batch));
            }
        }
    }
}

async fn send(context: Arc<RedisContext>, node: NodeId, first: u64, batch: Reply) {
    let update = |change: &dyn Fn(&mut Stream)| {
        lock(&context.publisher.streams)
            .by_node
            .get_mut(&node)
            .map(change)
    };
    if let Some(Reply::Array(counts)) = call_node(&context, node, &batch).await {
        update(&|stream| stream.acknowledge(first, &counts));
    } else {
        update(&Stream::fail);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    update(&|stream| stream.is_sending = false);
}

impl Stream {
    fn push(&mut self, message: Message) -> Option<oneshot::Receiver<i64>> {
        while self.is_down && self.bytes > BACKLOG_BYTES_MAX {
            self.pop();
            self.dropped_below = self.first;
        }
        let (sender, receiver) = (!self.is_down).then(oneshot::channel).unzip();
        self.bytes += bytes_of(&message);
        self.queue.push_back((message, sender));
        receiver
    }

    fn pop(&mut self) -> Option<oneshot::Sender<i64>> {
        let (message, sender) = self.queue.pop_front()?;
        self.first += 1;
        self.bytes -= bytes_of(&message);
        sender
    }

    /// An unreachable node gets an empty batch, until it answers one.
    fn batch(&self, boot: Boot, now: Monotonic) -> Reply {
        let mut items = vec![Reply::simple("publish")];
        items.extend([boot.get(), self.first, self.dropped_below].map(Reply::count));
        let mut bytes = 0;
        for (message, _) in &self.queue {
            if self.is_down || bytes >= BATCH_BYTES_TARGET {
                break;
            }
            bytes += bytes_of(message);
            items.extend([
                Reply::count(now.saturating_duration_since(message.sent).as_millis()),
                Reply::Boolean(message.is_sharded),
                Reply::Bulk(message.channel.clone()),
                Reply::Bulk(message.payload.clone()),
            ]);
        }
        Reply::Array(items)
    }

    fn acknowledge(&mut self, first: u64, counts: &[Reply]) {
        self.is_down = false;
        if self.dropped_below <= first {
            self.dropped_below = 0;
        }
        // The backlog may have dropped some of the batch meanwhile.
        let dropped = usize::try_from(self.first.saturating_sub(first)).unwrap_or(usize::MAX);
        for count in counts.iter().skip(dropped) {
            if let (Some(sender), Reply::Integer(count)) = (self.pop(), count) {
                let _publisher_may_be_gone = sender.send(*count);
            }
        }
    }

    fn fail(&mut self) {
        while mutant!("drop_unsent_messages") && !self.queue.is_empty() {
            self.pop();
        }
        if !std::mem::replace(&mut self.is_down, true) {
            self.queue.iter_mut().for_each(|(_, sender)| *sender = None);
        }
    }
}

fn bytes_of(message: &Message) -> usize {
    MESSAGE_OVERHEAD_BYTES + message.channel.len() + message.payload.len()
}

/// The boot and the next message number of each sender.
#[derive(Default)]
pub(super) struct Received(SmallMap<NodeId, (i64, i64)>);

impl Received {
    /// Delivers a batch and returns the receivers of each message; `None` if it is malformed.
    pub(super) fn deliver(
        &mut self,
        registry: &Registry,
        from: NodeId,
        batch: &[Reply],
    ) -> Option<Reply> {
        let [
            Reply::Integer(boot),
            Reply::Integer(first),
            Reply::Integer(dropped_below),
            messages @ ..,
        ] = batch
        else {
            return None;
        };
        let next = self.0.get_or_default(from);
        if *dropped_below > 0 && *next < (*boot, *dropped_below) {
            *next = (*boot, *dropped_below);
            registry.close_subscribers("another node could not reach this one");
        }
        let (now, mut number) = (registry.clock.monotonic(), *first);
        let counts = messages.chunks(4).map(|message| {
            let [
                Reply::Integer(age),
                Reply::Boolean(is_sharded),
                Reply::Bulk(channel),
                Reply::Bulk(payload),
            ] = message
            else {
                return None;
            };
            number = number.checked_add(1)?;
            if (*boot, number) <= *next && !mutant!("deliver_resent_messages") {
                return Some(Reply::Integer(0));
            }
            *next = (*boot, number);
            let sent = Monotonic::from_nanos(
                now.as_nanos()
                    .saturating_sub(age.unsigned_abs().saturating_mul(AGE_NANOS_PER_MILLI)),
            );
            // Copies, so that a queued message does not retain its whole batch.
            let [channel, payload] = [channel, payload].map(|part| Bytes::copy_from_slice(part));
            Some(Reply::count(lock(&registry.subscriptions).deliver(
                &Message {
                    channel,
                    payload,
                    is_sharded: *is_sharded,
                    sent,
                },
            )))
        });
        counts.collect::<Option<_>>().map(Reply::Array)
    }
}

#[cfg(test)]
mod tests;
