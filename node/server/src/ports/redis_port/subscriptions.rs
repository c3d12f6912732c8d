//! The subscribers on this node, by channel and pattern.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::subscribers::Topic;
use kelp_redis::{Error, Glob, Reply, Result};
use kelp_seams::Monotonic;

use super::clients::{Client, Delivery, SharedMessage};

/// Matching steps for one log entry, message or listing: about half a second.
pub(super) const MATCH_STEPS_MAX: u64 = 256 << 20;

/// The steps that trying a pattern costs at least.
const PATTERN_STEPS: u64 = 16;

/// What a subscription names. The number is its index in tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Channel,
    Pattern,
    Shard,
}

impl Scope {
    pub(super) fn topic(self) -> Topic {
        match self {
            Self::Channel => Topic::Channel,
            Self::Pattern => Topic::Pattern,
            Self::Shard => Topic::Shard,
        }
    }
}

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
    scopes: [BTreeMap<Bytes, Subscribers>; 3],
}

impl Subscriptions {
    pub(super) fn add(&mut self, scope: Scope, name: Bytes, client: &Arc<Client>, now: Monotonic) {
        self.scopes[scope as usize]
            .entry(name)
            .or_default()
            .insert(client.id, (Arc::clone(client), now));
    }

    pub(super) fn remove(&mut self, scope: Scope, name: &[u8], client: u64) {
        let names = &mut self.scopes[scope as usize];
        if let Some(subscribers) = names.get_mut(name) {
            subscribers.remove(&client);
            if subscribers.is_empty() {
                names.remove(name);
            }
        }
    }

    pub(super) fn counts(&self) -> [usize; 3] {
        self.scopes.each_ref().map(BTreeMap::len)
    }

    /// Returns the number of receivers.
    pub(super) fn deliver(&mut self, message: &Message) -> usize {
        self.deliver_within(message, &mut { MATCH_STEPS_MAX })
    }

    /// If `steps` run out, the subscribers of the patterns that were not tried are closed.
    pub(super) fn deliver_within(&mut self, message: &Message, steps: &mut u64) -> usize {
        let (scope, name) = if message.is_sharded {
            (Scope::Shard, "smessage")
        } else {
            (Scope::Channel, "message")
        };
        let direct = self.scopes[scope as usize].get(&message.channel);
        let mut count = direct.map_or(0, |subscribers| {
            send(subscribers, vec![Reply::bulk(name)], message)
        });
        if message.is_sharded {
            return count;
        }
        self.scopes[Scope::Pattern as usize].retain(|pattern, subscribers| {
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

    /// This node's part of PUBSUB: names, or a count for each given name.
    pub(super) fn describe(&self, command: &str, arguments: &[Bytes]) -> Result<Reply> {
        let names = &self.scopes[match command {
            "pubsub|channels" | "pubsub|numsub" => Scope::Channel,
            "pubsub|shardchannels" | "pubsub|shardnumsub" => Scope::Shard,
            "pubsub|numpat" => Scope::Pattern,
            _ => return Err(Error::syntax()),
        } as usize];
        if command.ends_with("numsub") {
            return Ok(Reply::Array(
                arguments
                    .iter()
                    .map(|name| Reply::count(names.get(name).map_or(0, BTreeMap::len)))
                    .collect(),
            ));
        }
        let pattern = match arguments {
            [] => return Ok(Reply::bulks(names.keys().cloned())),
            [pattern] => Glob::new(pattern),
            _ => return Err(Error::arity(command)),
        };
        let (mut found, mut steps) = (Vec::new(), MATCH_STEPS_MAX);
        for name in names.keys() {
            if pattern
                .matches_within(name, &mut steps)
                .ok_or(Error::of("ERR the pattern takes too long to match"))?
            {
                found.push(name.clone());
            }
        }
        Ok(Reply::bulks(found))
    }
}

/// A message that was resent after a broken link skips later subscribers: they may have received it
/// through another node.
fn send(subscribers: &Subscribers, mut items: Vec<Reply>, message: &Message) -> usize {
    items.extend([&message.channel, &message.payload].map(|part| Reply::Bulk(part.clone())));
    let (push, mut count) = (SharedMessage::new(Reply::Push(items)), 0);
    for (client, _) in subscribers
        .values()
        .filter(|(_, since)| *since <= message.sent)
    {
        client.deliver(Delivery::Message(Arc::clone(&push)));
        count += 1;
    }
    count
}
