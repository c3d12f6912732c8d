//! The channels and patterns to which one connection has subscribed.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_redis::subscribers::Topic;

/// The memory of a subscription besides its name.
const SUBSCRIPTION_BYTES: usize = 512;

/// Invariants:
/// - `bytes` is the memory of all `names`, so it is 0 exactly if there are none.
///   Test: `a_name_counts_once_in_each_topic`.
/// - `add` and `remove` report exactly the changes, which the caller passes to the registry.
///   Test: `a_name_counts_once_in_each_topic`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct Subscribed {
    /// By the number of their topic.
    names: [BTreeSet<Bytes>; 3],
    bytes: usize,
}

impl Subscribed {
    /// The memory of a subscription to this name.
    pub(crate) fn bytes_of(name: &Bytes) -> usize {
        SUBSCRIPTION_BYTES + name.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the name is new.
    pub(crate) fn add(&mut self, topic: Topic, name: &Bytes) -> bool {
        let is_new = self.names[topic as usize].insert(name.clone());
        if is_new {
            self.bytes += Self::bytes_of(name);
        }
        is_new
    }

    /// Returns whether the name was there.
    pub(crate) fn remove(&mut self, topic: Topic, name: &Bytes) -> bool {
        let was_there = self.names[topic as usize].remove(name);
        if was_there {
            self.bytes -= Self::bytes_of(name);
        }
        was_there
    }

    pub(crate) fn has(&self, topic: Topic, name: &[u8]) -> bool {
        self.names[topic as usize].contains(name)
    }

    pub(crate) fn names(&self, topic: Topic) -> Vec<Bytes> {
        self.names[topic as usize].iter().cloned().collect()
    }

    /// The numbers of channels, patterns and shard channels.
    pub(crate) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    /// The number in a reply about `topic`. Redis counts channels and patterns together.
    pub(crate) fn count_in_reply(&self, topic: Topic) -> usize {
        let [channels, patterns, shards] = self.counts();
        if topic == Topic::Shard {
            shards
        } else {
            channels + patterns
        }
    }

    /// The commands that make these subscriptions, for a check of rights.
    pub(crate) fn commands(&self) -> impl Iterator<Item = Vec<Bytes>> {
        let commands = ["subscribe", "psubscribe", "ssubscribe"].into_iter();
        let used = commands
            .zip(&self.names)
            .filter(|(_, names)| !names.is_empty());
        used.map(|(command, names)| {
            let name = std::iter::once(command.into());
            name.chain(names.iter().cloned()).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_counts_once_in_each_topic() {
        let (mut subscribed, name) = (Subscribed::default(), Bytes::from("news"));
        let topics = [Topic::Channel, Topic::Pattern, Topic::Shard];
        for topic in topics {
            assert!(subscribed.add(topic, &name));
            assert!(!subscribed.add(topic, &name));
        }
        assert_eq!(subscribed.bytes(), 3 * Subscribed::bytes_of(&name));
        assert_eq!(
            topics.map(|topic| subscribed.count_in_reply(topic)),
            [2, 2, 1]
        );
        for topic in topics {
            assert!(!subscribed.is_empty());
            assert!(subscribed.remove(topic, &name));
            assert!(!subscribed.remove(topic, &name));
        }
        assert!(subscribed.is_empty());
    }

    #[test]
    fn each_used_topic_has_one_command() {
        let mut subscribed = Subscribed::default();
        subscribed.add(Topic::Shard, &"b".into());
        subscribed.add(Topic::Shard, &"a".into());
        subscribed.add(Topic::Pattern, &"c*".into());
        let commands: Vec<_> = subscribed.commands().collect();
        assert_eq!(commands[0], ["psubscribe", "c*"]);
        assert_eq!(commands[1], ["ssubscribe", "a", "b"]);
        assert_eq!(commands.len(), 2);
    }
}
