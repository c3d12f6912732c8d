//! The parts of a value, independent of its encoding.

use std::fmt;

use bytes::Bytes;

use crate::{MessageImage, PendingImage, StreamId};

/// About the sizes of an `Element` and a `Bytes`. They are fixed because budgets depend on them.
pub(super) const ELEMENT_BYTES: usize = 96;
pub(super) const STRING_BYTES: usize = 32;

/// One part of a value. Times are in Unix milliseconds.
///
/// A stream is its entries in order, its `Counters`, and then its groups. Each group is followed by
/// its consumers, and each consumer by its pending entries. `Idempotence` and its messages may come last.
#[derive(Clone, Debug, PartialEq)]
pub enum Element {
    /// A string, an element of a list or a member of a set.
    Plain(Bytes),
    /// A member of a sorted set, and its score.
    Scored(Bytes, f64),
    /// The name, value and expiry time of a hash field.
    Field(Bytes, Bytes, Option<u64>),
    /// A stream entry, with names and values in turn.
    Entry(StreamId, Vec<Bytes>),
    /// What a stream keeps about its past entries.
    Counters {
        /// The highest id that was added.
        last_id: StreamId,
        /// The highest id that XDEL removed.
        max_deleted_id: StreamId,
        /// How many entries were ever added.
        entries_added: u64,
    },
    /// A consumer group.
    Group {
        /// Its name.
        name: Bytes,
        /// The last id that was delivered.
        last_id: StreamId,
        /// How many entries it has read, if that is known.
        entries_read: Option<u64>,
    },
    /// A consumer.
    Consumer {
        /// Its name.
        name: Bytes,
        /// When it last tried to read.
        seen_at: u64,
        /// When it last received an entry.
        active_at: Option<u64>,
    },
    /// An entry that was delivered and is not acknowledged.
    Pending(PendingImage),
    /// The limits of a stream that has other ones than the defaults of IDMP, or has messages.
    Idempotence {
        /// For how long it remembers a message.
        seconds: u64,
        /// How many messages it remembers of each producer.
        size: u64,
    },
    /// A message whose retry adds no entry.
    Message(MessageImage),
}

impl Element {
    /// A score as ZSCORE shows it.
    pub fn score_text(score: f64) -> String {
        crate::number::format_float(score)
    }

    /// Whether it is a part of what a stream keeps for IDMP.
    pub(crate) fn is_of_idempotence(&self) -> bool {
        matches!(self, Self::Idempotence { .. } | Self::Message(_))
    }

    /// About the memory that it holds.
    pub fn bytes(&self) -> usize {
        ELEMENT_BYTES
            + match self {
                Self::Plain(name)
                | Self::Scored(name, _)
                | Self::Group { name, .. }
                | Self::Consumer { name, .. } => name.len(),
                Self::Field(name, value, _) => name.len() + value.len(),
                Self::Entry(_, fields) => {
                    fields.iter().map(|field| STRING_BYTES + field.len()).sum()
                }
                Self::Message(message) => message.producer.len() + message.id.len(),
                Self::Counters { .. } | Self::Pending(_) | Self::Idempotence { .. } => 0,
            }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.millis, self.sequence)
    }
}
