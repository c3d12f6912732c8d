//! One node's counts of subscribers, and which of them the log does not have yet.
//!
//! An update holds the present value of each changed row, not the changes. So it may be executed
//! twice, and any number of clients that come and go meanwhile need one more update.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{PREFIX_BYTES_MAX, Topic, channel_row, command_head, pattern_row};
use crate::Glob;
use crate::layout::{join, put_sized, put_varint};

/// An update stops growing at this size, so that it delays other writes by milliseconds.
const UPDATE_BYTES_TARGET: usize = 256 << 10;

/// What a row adds to an update besides its bytes. An update therefore has at most 4,096 rows.
const ROW_OVERHEAD_BYTES: usize = 64;

/// The patterns of one row, which each message with their prefix reads: some thousands.
const PATTERNS_BYTES_MAX: usize = 128 << 10;

/// The subscriptions of one node. Its size is bounded by those that exist and those in the log.
#[derive(Debug, Default)]
pub struct Tally {
    /// By row and pattern, which is empty for a channel. No count is 0.
    counts: BTreeMap<(Bytes, Bytes), u64>,
    changed: BTreeMap<Bytes, Changed>,
    /// The rows of `changed` by their first change.
    queue: BTreeMap<u64, Bytes>,
    change_count: u64,
}

#[derive(Debug)]
struct Changed {
    first: u64,
    /// Whether the row is absent in the log, once the updates that were taken are executed.
    was_absent: bool,
}

/// Rows for the log. Updates must be executed in the order in which they were taken.
#[derive(Debug)]
pub struct Update {
    /// Names and values in turn.
    rows: Vec<Bytes>,
    through: u64,
}

impl Tally {
    /// Counts one more subscriber.
    pub fn add(&mut self, topic: Topic, name: &Bytes) {
        let key = key_of(topic, name);
        self.note_change(&key.0);
        *self.counts.entry(key).or_default() += 1;
    }

    /// Counts one subscriber less.
    pub fn remove(&mut self, topic: Topic, name: &Bytes) {
        let key = key_of(topic, name);
        let Some(count) = self.counts.get(&key).copied() else {
            return;
        };
        self.note_change(&key.0);
        if count > 1 {
            self.counts.insert(key, count - 1);
            return;
        }
        self.counts.remove(&key);
        if self.is_absent(&key.0)
            && let Some(changed) = self.changed.get(&key.0).filter(|own| own.was_absent)
        {
            self.queue.remove(&changed.first);
            self.changed.remove(&key.0);
        }
    }

    /// The number of changes so far.
    pub fn change_count(&self) -> u64 {
        self.change_count
    }

    /// Takes the rows that have waited longest.
    pub fn take_update(&mut self) -> Update {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < UPDATE_BYTES_TARGET
            && let Some((_, row)) = self.queue.pop_first()
        {
            self.changed.remove(&row);
            let value = self.value_of(&row);
            bytes += ROW_OVERHEAD_BYTES + row.len() + value.len();
            rows.extend([row, value]);
        }
        let next = self.queue.keys().next();
        Update {
            rows,
            through: next.map_or(self.change_count, |next| next - 1),
        }
    }

    fn note_change(&mut self, row: &Bytes) {
        self.change_count += 1;
        if !self.changed.contains_key(row) {
            let (first, was_absent) = (self.change_count, self.is_absent(row));
            self.changed
                .insert(row.clone(), Changed { first, was_absent });
            self.queue.insert(first, row.clone());
        }
    }

    fn is_absent(&self, row: &Bytes) -> bool {
        self.counts_of(row).next().is_none()
    }

    fn counts_of<'a>(&'a self, row: &'a Bytes) -> impl Iterator<Item = (&'a Bytes, u64)> {
        let from_row = self.counts.range((row.clone(), Bytes::new())..);
        from_row.map_while(move |((own, pattern), count)| (own == row).then_some((pattern, *count)))
    }

    /// Empty for a row without subscribers.
    fn value_of(&self, row: &Bytes) -> Bytes {
        let (mut value, mut others) = (Vec::new(), 0);
        for (pattern, count) in self.counts_of(row) {
            if row[0] != Topic::Pattern as u8 {
                put_varint(&mut value, count);
            } else if value.len() + pattern.len() <= PATTERNS_BYTES_MAX {
                put_varint(&mut value, count);
                put_sized(&mut value, pattern);
            } else {
                others += count;
            }
        }
        if others > 0 {
            put_varint(&mut value, others);
            put_sized(&mut value, &join(&[&row[1..], b"*"]));
            // A count of 0 marks the row as incomplete.
            put_varint(&mut value, 0);
            put_sized(&mut value, b"");
        }
        value.into()
    }
}

impl Update {
    /// Whether it has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Once it is executed, the log has the changes up to this [`Tally::change_count`].
    pub fn through(&self) -> u64 {
        self.through
    }

    /// Its command. Unless the node `is_listed`, that replaces all its counts. The reply is 0 if the
    /// node was said to be listed and is not.
    pub fn command(&self, node: u16, is_listed: bool) -> Vec<Bytes> {
        let mut command = command_head(node, if is_listed { "update" } else { "begin" });
        command.extend_from_slice(&self.rows);
        command
    }
}

fn key_of(topic: Topic, name: &Bytes) -> (Bytes, Bytes) {
    if topic != Topic::Pattern {
        return (channel_row(topic, name), Bytes::new());
    }
    let start = Glob::from(name.slice(..name.len().min(PREFIX_BYTES_MAX)));
    (pattern_row(start.prefix()), name.clone())
}
