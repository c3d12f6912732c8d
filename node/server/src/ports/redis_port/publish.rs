//! Sends published messages to the other nodes, in one numbered stream for each.
//!
//! One batch per node is in flight, and it is resent until it is acknowledged; the receiver skips
//! numbers that it has seen. A publisher waits only for nodes whose last batch arrived. For the
//! others a bounded backlog is kept. If that overflows, the receiver closes its subscribers.
//!
//! A stream ends with its sender. For the messages of log entries, `gaps` notices that loss too.

pub(super) mod count;
mod gaps;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::{Event, Reply};
use kelp_seams::{Monotonic, mutant};
use kelp_state::shard::PublishCount;
use kelp_state::{Boot, NodeId, Revision};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use super::peers::{call_node, other_members, other_nodes};
use super::subscriptions::Message;
use super::{RedisContext, Registry};
use count::{decode_count, encode_count};
use gaps::{Gaps, HOLD_TIME_MAX};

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

/// How long a stopping node sends the messages of its last entries: a commit and a few calls.
const FINISH_TIME_MAX: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Publisher {
    streams: Mutex<Streams>,
    has_work: Notify,
    has_sent: Notify,
}

#[derive(Default)]
struct Streams {
    by_node: BTreeMap<NodeId, Stream>,
    /// The count of Raft status changes and the version of the map at which they matched the nodes.
    known: Option<(u64, Option<Revision>)>,
}

#[derive(Default)]
struct Stream {
    /// The number of the first queued message.
    first: u64,
    /// Messages below this number were dropped without an acknowledgement.
    dropped_below: u64,
    queue: VecDeque<Queued>,
    /// The count of a new leader, until it is acknowledged.
    count: Option<PublishCount>,
    bytes: usize,
    is_sending: bool,
    is_down: bool,
    /// Whether its node is in another shard, and so does not apply this one's log.
    is_foreign: bool,
}

struct Queued {
    message: Message,
    part: Option<EntryPart>,
    receivers: Option<oneshot::Sender<i64>>,
}

/// The place of a message in a counted entry, which may need several batches.
#[derive(Clone, Copy)]
struct EntryPart {
    count: PublishCount,
    is_last: bool,
}

/// The operation that carries a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchForm {
    Plain,
    /// For the nodes of other shards.
    Counted,
}

/// The streams to all nodes that there are now.
fn peer_streams(context: &RedisContext) -> MutexGuard<'_, Streams> {
    let mut streams = lock(&context.publisher.streams);
    let state = context.replica().raft.shard_state();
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
pub(super) fn publish_to_other_shards(
    context: &RedisContext,
    events: &[Event],
    count: Option<PublishCount>,
) {
    if context.replica().raft.slot_guard().served().is_none() {
        return;
    }
    let (mut streams, sent) = (peer_streams(context), context.port.clock.monotonic());
    let last = events
        .iter()
        .rposition(|event| matches!(event, Event::Message { .. }));
    for (at, event) in events.iter().cloned().enumerate() {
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
        let is_last = Some(at) == last;
        let part = count.map(|count| EntryPart { count, is_last });
        for stream in streams.by_node.values_mut().filter(|own| own.is_foreign) {
            // No publisher waits for these, so a slow node gets the backlog of one that is down.
            if stream.bytes > BACKLOG_BYTES_MAX {
                stream.fail();
            }
            stream.push(message.clone(), part);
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
        .filter_map(|stream| stream.push(message.clone(), None))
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
        for (node, stream) in &mut lock(&context.publisher.streams).by_node {
            if !stream.is_sending
                && (stream.is_down || !stream.queue.is_empty() || stream.count.is_some())
            {
                stream.is_sending = true;
                let form = if stream.is_foreign {
                    BatchForm::Counted
                } else {
                    BatchForm::Plain
                };
                calls.spawn(send(Arc::clone(&context), *node, form));
            }
        }
    }
}

/// Lets a leader that stops send the messages of its last entries, which no other node would.
pub(super) async fn finish(context: &RedisContext) {
    if lock(&context.registry().published).is_none_or(|count| count.entries == 0) {
        return;
    }
    let is_busy = |stream: &Stream| !stream.is_down && !stream.queue.is_empty();
    let sent = async {
        let _applied_or_late = context.view().await;
        while peer_streams(context).by_node.values().any(is_busy) {
            context.publisher.has_sent.notified().await;
        }
    };
    let _sent_or_left_as_a_gap = tokio::time::timeout(FINISH_TIME_MAX, sent).await;
}

/// Ends the waits for missing messages. Runs until the port closes.
pub(super) async fn expire_gaps(context: Arc<RedisContext>) {
    let registry = context.registry();
    loop {
        let next = lock(&registry.received).gaps.expire(registry);
        if let Some(next) = next {
            // No gap that opens meanwhile ends sooner.
            let left = next.saturating_duration_since(registry.clock.monotonic());
            tokio::time::sleep(left.min(HOLD_TIME_MAX)).await;
        } else {
            registry.has_gap.notified().await;
        }
    }
}

async fn send(context: Arc<RedisContext>, node: NodeId, form: BatchForm) {
    let update = |change: fn(&mut Stream)| {
        lock(&context.publisher.streams)
            .by_node
            .get_mut(&node)
            .map(change);
        context.publisher.has_sent.notify_one();
    };
    if send_batch(&context, node, form).await.is_none() {
        update(Stream::fail);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    update(|stream| stream.is_sending = false);
}

/// `None` unless it was acknowledged.
async fn send_batch(context: &RedisContext, node: NodeId, form: BatchForm) -> Option<()> {
    let (streams, registry) = (&context.publisher.streams, context.registry());
    let (first, count, batch) = lock(streams).by_node.get(&node).map(|stream| {
        let batch = stream.batch(form, registry.boot, registry.clock.monotonic());
        (stream.first, stream.count, batch)
    })?;
    let Reply::Array(receivers) = call_node(context, node, &batch).await? else {
        return None;
    };
    let mut streams = lock(streams);
    let stream = streams.by_node.get_mut(&node)?;
    stream.acknowledge(first, &receivers);
    stream.count.take_if(|own| Some(*own) == count);
    Some(())
}

impl Stream {
    fn push(
        &mut self,
        message: Message,
        part: Option<EntryPart>,
    ) -> Option<oneshot::Receiver<i64>> {
        while self.is_down && self.bytes > BACKLOG_BYTES_MAX {
            self.pop();
            self.dropped_below = self.first;
        }
        let (sender, receiver) = (!self.is_down).then(oneshot::channel).unzip();
        self.bytes += bytes_of(&message);
        self.queue.push_back(Queued {
            message,
            part,
            receivers: sender,
        });
        receiver
    }

    fn pop(&mut self) -> Option<oneshot::Sender<i64>> {
        let queued = self.queue.pop_front()?;
        self.first += 1;
        self.bytes -= bytes_of(&queued.message);
        queued.receivers
    }

    /// An unreachable node gets an empty batch, until it answers one.
    fn batch(&self, form: BatchForm, boot: Boot, now: Monotonic) -> Reply {
        let mut items = match form {
            BatchForm::Plain => vec![Reply::simple("publish")],
            BatchForm::Counted => vec![Reply::simple("counted"), encode_count(self.count)],
        };
        items.extend([boot.get(), self.first, self.dropped_below].map(Reply::count));
        let mut bytes = 0;
        for Queued { message, part, .. } in &self.queue {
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
            if form == BatchForm::Counted {
                items.push(encode_count(part.map(|part| part.count)));
                items.push(Reply::Boolean(part.is_some_and(|part| part.is_last)));
            }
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
            self.queue
                .iter_mut()
                .for_each(|queued| queued.receivers = None);
        }
    }
}

fn bytes_of(message: &Message) -> usize {
    MESSAGE_OVERHEAD_BYTES + message.channel.len() + message.payload.len()
}

#[derive(Default)]
pub(super) struct Received {
    /// The boot and the next message number of each sender.
    next: BTreeMap<NodeId, (i64, i64)>,
    pub(super) gaps: Gaps,
}

impl Received {
    /// Delivers a batch and returns the receivers of each message; `None` if it is malformed.
    pub(super) fn deliver(
        &mut self,
        registry: &Registry,
        from: NodeId,
        form: BatchForm,
        batch: &[Reply],
    ) -> Option<Reply> {
        let (count, batch, message_items) = match form {
            BatchForm::Plain => (None, batch, 4),
            BatchForm::Counted => (decode_count(batch.first()?).ok()?, &batch[1..], 6),
        };
        let [
            Reply::Integer(boot),
            Reply::Integer(first),
            Reply::Integer(dropped_below),
            messages @ ..,
        ] = batch
        else {
            return None;
        };
        let next = self.next.entry(from).or_default();
        if *dropped_below > 0 && *next < (*boot, *dropped_below) {
            *next = (*boot, *dropped_below);
            registry.close_subscribers("another node could not reach this one");
        }
        let (now, mut number) = (registry.clock.monotonic(), *first);
        let mut receivers = Vec::new();
        for items in messages.chunks(message_items) {
            let (message, part) = decode_message(form, items, now)?;
            number = number.checked_add(1)?;
            let mut receiver_count = 0;
            if (*boot, number) > *next || mutant!("deliver_resent_messages") {
                *next = (*boot, number);
                match part {
                    // No publisher waits for its receivers.
                    Some(part) => self.gaps.take(registry, from, part, message),
                    None => receiver_count = self.gaps.take_plain(registry, from, message),
                }
            }
            receivers.push(Reply::count(receiver_count));
        }
        if let Some(count) = count {
            self.gaps.expect(registry, count, HOLD_TIME_MAX);
        }
        Some(Reply::Array(receivers))
    }
}

fn decode_message(
    form: BatchForm,
    items: &[Reply],
    now: Monotonic,
) -> Option<(Message, Option<EntryPart>)> {
    let [
        Reply::Integer(age),
        Reply::Boolean(is_sharded),
        Reply::Bulk(channel),
        Reply::Bulk(payload),
        rest @ ..,
    ] = items
    else {
        return None;
    };
    let part = match (form, rest) {
        (BatchForm::Plain, []) => None,
        (BatchForm::Counted, &[ref count, Reply::Boolean(is_last)]) => decode_count(count)
            .ok()?
            .map(|count| EntryPart { count, is_last }),
        _ => return None,
    };
    let age_nanos = age.unsigned_abs().saturating_mul(AGE_NANOS_PER_MILLI);
    let message = Message {
        // Copies, so that a queued message does not retain its whole batch.
        channel: Bytes::copy_from_slice(channel),
        payload: Bytes::copy_from_slice(payload),
        is_sharded: *is_sharded,
        sent: Monotonic::from_nanos(now.as_nanos().saturating_sub(age_nanos)),
    };
    Some((message, part))
}

#[cfg(test)]
mod tests;
