//! What a request reports to each node's clients, besides its reply.

use bytes::Bytes;

use crate::{Kind, Settings, Value};

/// An effect of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A key was written or removed.
    Changed {
        /// The key's database.
        database: u8,
        /// The user key.
        key: Bytes,
        /// The new record. The body of a string in segments is left empty.
        value: Option<Value>,
    },
    /// A pub/sub message, from a script, a transaction or a keyspace notification.
    Message {
        /// Its channel.
        channel: Bytes,
        /// Its content.
        payload: Bytes,
        /// Whether it is for SSUBSCRIBE.
        is_sharded: bool,
    },
    /// One or all databases were emptied.
    Flushed {
        /// Whether each removed key also has a `Changed` event.
        lists_keys: bool,
    },
    /// The replicated settings have changed.
    Configured(Settings),
    /// Keys were evicted. Each also has a `Changed` event.
    Evicted {
        /// Their number.
        count: u64,
    },
}

impl Event {
    /// The length of the channel and content of a message; 0 for other events.
    pub fn message_bytes(&self) -> usize {
        match self {
            Self::Message {
                channel, payload, ..
            } => channel.len() + payload.len(),
            _ => 0,
        }
    }
}

/// A letter of `notify-keyspace-events`. The order is part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the Redis manual")]
pub enum Class {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream,
    Module,
    New,
    Keyspace,
    Keyevent,
    Miss,
}

impl Class {
    /// The class of the commands of a type.
    pub(crate) fn of(kind: Kind) -> Self {
        match kind {
            Kind::String => Self::String,
            Kind::Hash => Self::Hash,
            Kind::List => Self::List,
            Kind::Set => Self::Set,
            Kind::SortedSet => Self::SortedSet,
            Kind::Stream => Self::Stream,
        }
    }
}
