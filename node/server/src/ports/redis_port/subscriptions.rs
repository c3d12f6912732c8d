//! The subscribers on this node, by channel and pattern.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::subscribers::Topic;
use kelp_redis::{Glob, Reply};
use kelp_seams::Monotonic;

use super::node::clients::{Client, Delivery, SharedMessage};
use super::node::sentinel::is_event_channel;
use crate::ports::failure::{Failure, Result};

/// Matching steps for one log entry, message or listing: about half a second.
pub(super) const MATCH_STEPS_MAX: u64 = 256 << 20;

/// The steps that trying a pattern costs at least.
const PATTERN_STEPS: u64 = 16;

#[derive(Clone)]
pub(super) struct Message {
    pub(super) channel: Bytes,
    pub(super) payload: Bytes,
    pub(super) is_sharded: bool,
    /// By this node's clock, and not before it was published.
    pub(super) sent: Monotonic,
}

/// By client id, with the time of subscription.
type Subscribers = BTreeMap<u64, (Arc<Client>, Monotonic)>;

#[derive(Default)]
pub(super) struct Subscriptions {
    topics: [BTreeMap<Bytes, Subscribers>; 3],
}

impl Subscriptions {
    pub(super) fn add(&mut self, topic: Topic, name: Bytes, client: &Arc<Client>, now: Monotonic) {
        self.topics[topic as usize]
            .entry(name)
            .or_default()
            .insert(client.id, (Arc::clone(client), now));
    }

    pub(super) fn remove(&mut self, topic: Topic, name: &[u8], client: u64) {
        let names = &mut self.topics[topic as usize];
        if let Some(subscribers) = names.get_mut(name) {
            subscribers.remove(&client);
            if subscribers.is_empty() {
                names.remove(name);
            }
        }
    }

    pub(super) fn counts(&self) -> [usize; 3] {
        self.topics.each_ref().map(BTreeMap::len)
    }

    /// Closes the clients with a subscription from `time` or before, and returns their number.
    pub(super) fn close_older(&self, time: Monotonic) -> usize {
        let mut count = 0;
        for subscribers in self.topics.iter().flat_map(BTreeMap::values) {
            for (client, since) in subscribers.values() {
                if *since <= time && !client.is_killed() {
                    client.kill();
                    count += 1;
                }
            }
        }
        count
    }

    /// Returns the number of receivers.
    pub(super) fn deliver(&mut self, message: &Message) -> usize {
        self.deliver_within(message, &mut { MATCH_STEPS_MAX })
    }

    /// Every message of a user passes here, from any node. One that poses as an event of Sentinel
    /// is dropped.
    pub(super) fn deliver_within(&mut self, message: &Message, steps: &mut u64) -> usize {
        if is_event_channel(&message.channel) {
            return 0;
        }
        self.deliver_trusted(message, steps)
    }

    /// Delivers on any channel. If `steps` run out, the subscribers of the patterns that were not
    /// tried are closed.
    pub(super) fn deliver_trusted(&mut self, message: &Message, steps: &mut u64) -> usize {
        self.sum_over_matches(message, steps, send)
    }

    /// How many would receive it now.
    pub(super) fn receiver_count(&mut self, message: &Message) -> usize {
        if is_event_channel(&message.channel) {
            return 0;
        }
        self.sum_over_matches(
            message,
            &mut { MATCH_STEPS_MAX },
            |subscribers, _, message| receivers(subscribers, message).count(),
        )
    }

    /// `send` gets the subscribers of each matching name, and the start of their push.
    fn sum_over_matches(
        &mut self,
        message: &Message,
        steps: &mut u64,
        send: fn(&Subscribers, Vec<Reply>, &Message) -> usize,
    ) -> usize {
        let (topic, name) = if message.is_sharded {
            (Topic::Shard, "smessage")
        } else {
            (Topic::Channel, "message")
        };
        let direct = self.topics[topic as usize].get(&message.channel);
        let mut count = direct.map_or(0, |subscribers| {
            send(subscribers, vec![Reply::bulk(name)], message)
        });
        if message.is_sharded {
            return count;
        }
        self.topics[Topic::Pattern as usize].retain(|pattern, subscribers| {
            // One pattern cannot use up the steps of the others.
            let share = (*steps).min(MATCH_STEPS_MAX / 8);
            let mut left = share;
            let matches = Glob::from(pattern.clone()).matches_within(&message.channel, &mut left);
            *steps = steps.saturating_sub(PATTERN_STEPS + share - left);
            if matches == Some(true) {
                count += send(
                    subscribers,
                    vec![Reply::bulk("pmessage"), Reply::Bulk(pattern.clone())],
                    message,
                );
            } else if matches.is_none() {
                for (client, _) in subscribers
                    .values()
                    .filter(|(client, _)| !client.is_killed())
                {
                    tracing::warn!(
                        client = client.id,
                        "closing a Redis subscriber: matching patterns takes too long"
                    );
                    client.kill();
                }
            }
            matches.is_some()
        });
        count
    }

    /// This node's number of subscribers for each name.
    pub(super) fn subscriber_counts(&self, topic: Topic, names: &[Bytes]) -> Reply {
        let subscribed = &self.topics[topic as usize];
        let counts = names
            .iter()
            .map(|name| subscribed.get(name).map_or(0, BTreeMap::len));
        Reply::Array(counts.map(Reply::count).collect())
    }

    /// The names that have subscribers on this node, and match the pattern if there is one.
    pub(super) fn names(&self, topic: Topic, pattern: Option<&Bytes>) -> Result<Reply> {
        let names = &self.topics[topic as usize];
        let Some(pattern) = pattern.map(|pattern| Glob::new(pattern)) else {
            return Ok(Reply::bulks(names.keys().cloned()));
        };
        let (mut found, mut steps) = (Vec::new(), MATCH_STEPS_MAX);
        for name in names.keys() {
            if pattern
                .matches_within(name, &mut steps)
                .ok_or(Failure::of("ERR the pattern takes too long to match"))?
            {
                found.push(name.clone());
            }
        }
        Ok(Reply::bulks(found))
    }
}

/// A message that was resent after a broken link skips later subscribers: they may have received it
/// through another node.
fn receivers<'a>(
    subscribers: &'a Subscribers,
    message: &Message,
) -> impl Iterator<Item = &'a Arc<Client>> {
    subscribers
        .values()
        .filter(|(_, since)| *since <= message.sent)
        .map(|(client, _)| client)
}

fn send(subscribers: &Subscribers, mut items: Vec<Reply>, message: &Message) -> usize {
    items.extend([&message.channel, &message.payload].map(|part| Reply::Bulk(part.clone())));
    let (push, mut count) = (SharedMessage::new(Reply::Push(items)), 0);
    for client in receivers(subscribers, message) {
        client.deliver(Delivery::Message(Arc::clone(&push)));
        count += 1;
    }
    count
}
