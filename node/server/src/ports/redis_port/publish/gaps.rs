//! Puts the messages of another shard's entries into log order, and notices lost ones (docs/adr/0075).
//!
//! Each leader sends those of its own entries. So the first of a new leader may pass the last of the
//! old one, and those may never come.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::{Monotonic, mutant};
use kelp_state::shard::PublishCount;
use kelp_state::{GroupId, NodeId, Revision};

use super::{BACKLOG_BYTES_MAX, EntryPart, bytes_of};
use crate::ports::redis_port::Registry;
use crate::ports::redis_port::subscriptions::Message;

/// The time that a former leader has for its last messages.
pub(super) const HOLD_TIME_MAX: Duration = Duration::from_secs(1);

/// The time for the messages behind a count that this node has asked for. That count passes the
/// leader's backlog, so this is as long as a node keeps its subscribers without a leader.
const BEHIND_TIME_MAX: Duration = Duration::from_secs(5);

/// Invariant: before an entry is skipped, each subscriber that may be older than it is closed.
/// Transcript: `messages_two_shards`.
#[derive(Default)]
pub(crate) struct Gaps(BTreeMap<GroupId, Sequence>);

/// The entries of one shard.
#[derive(Default)]
struct Sequence {
    base: Revision,
    /// The entries that were delivered or skipped.
    passed: u64,
    /// By the count of entries that must have passed.
    held: BTreeMap<u64, Held>,
    held_bytes: usize,
}

/// What has arrived of one entry. After a count alone, that is nothing.
struct Held {
    /// All earlier entries were committed by then.
    since: Monotonic,
    until: Monotonic,
    messages: Vec<Message>,
    is_complete: bool,
    sender: Option<NodeId>,
    /// What its sender has published next, outside the log.
    following: Vec<Message>,
}

impl Gaps {
    /// Delivers or holds a message.
    pub(super) fn take(
        &mut self,
        registry: &Registry,
        from: NodeId,
        part: EntryPart,
        message: Message,
    ) {
        let sequence = self.sequence(registry, part.count);
        sequence.held_bytes += bytes_of(&message);
        let held = sequence.hold(
            registry,
            part.count.entries.saturating_sub(1),
            HOLD_TIME_MAX,
        );
        held.messages.push(message);
        (held.is_complete, held.sender) = (part.is_last, Some(from));
        sequence.advance(registry);
    }

    /// Delivers a message of no entry, or holds it behind those of its sender. Returns its receivers.
    pub(super) fn take_plain(
        &mut self,
        registry: &Registry,
        from: NodeId,
        message: Message,
    ) -> usize {
        for sequence in self.0.values_mut() {
            if let Some(held) = sequence
                .held
                .values_mut()
                .rfind(|held| held.sender == Some(from))
            {
                let count = lock(&registry.subscriptions).receiver_count(&message);
                sequence.held_bytes += bytes_of(&message);
                held.following.push(message);
                sequence.advance(registry);
                return count;
            }
        }
        lock(&registry.subscriptions).deliver(&message)
    }

    /// Notes that the entries up to `count` must arrive within `time_max`.
    pub(super) fn expect(&mut self, registry: &Registry, count: PublishCount, time_max: Duration) {
        let sequence = self.sequence(registry, count);
        sequence.hold(registry, count.entries, time_max);
        sequence.advance(registry);
    }

    /// Takes a count that this node has asked for. The first one has the entries before its start.
    pub(crate) fn compare(&mut self, registry: &Registry, count: PublishCount) {
        let is_first = !self.0.contains_key(&count.shard);
        if !is_first && mutant!("leader_sends_no_count") {
            return;
        }
        self.expect(
            registry,
            count,
            if is_first {
                HOLD_TIME_MAX
            } else {
                BEHIND_TIME_MAX
            },
        );
    }

    /// Gives up the entries that are overdue. Returns when the next ones will be.
    pub(super) fn expire(&mut self, registry: &Registry) -> Option<Monotonic> {
        let now = registry.clock.monotonic();
        for sequence in self.0.values_mut() {
            while sequence.deadline().is_some_and(|until| until <= now) {
                sequence.skip(registry);
            }
        }
        self.0.values().filter_map(Sequence::deadline).min()
    }

    fn sequence(&mut self, registry: &Registry, count: PublishCount) -> &mut Sequence {
        let new = || Sequence {
            base: count.base,
            ..Sequence::default()
        };
        let sequence = self.0.entry(count.shard).or_insert_with(new);
        if sequence.base != count.base {
            // No node knows how far the lost log went.
            registry.close_subscribers("another shard was restored or recovered");
            *sequence = new();
        }
        sequence
    }
}

impl Sequence {
    fn hold(&mut self, registry: &Registry, behind: u64, time_max: Duration) -> &mut Held {
        let since = registry.clock.monotonic();
        let until = since + time_max;
        let held = self.held.entry(behind).or_insert(Held {
            since,
            until,
            messages: Vec::new(),
            is_complete: false,
            sender: None,
            following: Vec::new(),
        });
        held.until = held.until.min(until);
        held
    }

    fn deadline(&self) -> Option<Monotonic> {
        self.held.values().map(|held| held.until).min()
    }

    /// Waits for a missing entry only within the memory limit, and if there are subscribers.
    fn advance(&mut self, registry: &Registry) {
        self.release(registry);
        while !self.held.is_empty() {
            if self.held_bytes <= BACKLOG_BYTES_MAX
                && lock(&registry.subscriptions).counts() != [0; 3]
            {
                return registry.has_gap.notify_one();
            }
            self.skip(registry);
        }
    }

    /// Gives up the first gap.
    fn skip(&mut self, registry: &Registry) {
        let noticed = self.held.values().map(|held| held.since).min();
        if let Some((behind, noticed)) = self.held.keys().next().zip(noticed) {
            let count = lock(&registry.subscriptions).close_older(noticed);
            if count > 0 {
                tracing::warn!(
                    count,
                    "closing Redis subscribers, which may have missed messages of another shard"
                );
            }
            self.passed = *behind;
            self.release(registry);
        }
    }

    /// Delivers all before the first gap. An entry that comes after it was skipped is dropped.
    fn release(&mut self, registry: &Registry) {
        while let Some(first) = self
            .held
            .first_entry()
            .filter(|first| *first.key() <= self.passed)
        {
            let (behind, held) = first.remove_entry();
            let all = held.messages.iter().chain(&held.following);
            self.held_bytes -= all.map(bytes_of).sum::<usize>();
            if behind == self.passed {
                for message in &held.messages {
                    lock(&registry.subscriptions).deliver(message);
                }
                self.passed += u64::from(held.is_complete);
            }
            for message in &held.following {
                lock(&registry.subscriptions).deliver(message);
            }
        }
    }
}
