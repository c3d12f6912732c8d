//! The complete contents of a stream, for DUMP, RESTORE and imports. Times are Unix milliseconds.

use bytes::Bytes;

/// A stream in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamImage {
    /// By ascending id, each with its fields and values in turn.
    pub(crate) entries: Vec<(StreamId, Vec<Bytes>)>,
    /// The id that a new entry must exceed.
    pub(crate) last_id: StreamId,
    /// The highest id that XDEL removed, or 0-0.
    pub(crate) max_deleted_id: StreamId,
    /// The number of entries that were ever added.
    pub(crate) entries_added: u64,
    /// The consumer groups.
    pub(crate) groups: Vec<GroupImage>,
    /// `None` if it has the default limits of IDMP, and remembers no message.
    pub(crate) idempotence: Option<IdempotenceImage>,
}

/// What a stream keeps for XADD with IDMP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdempotenceImage {
    /// For how long it remembers a message.
    pub(crate) seconds: u64,
    /// How many messages it remembers of each producer.
    pub(crate) size: u64,
    /// Those of one producer are adjacent, and the oldest is first.
    pub(crate) messages: Vec<MessageImage>,
}

/// A message whose retry adds no entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageImage {
    /// The name of its producer.
    pub producer: Bytes,
    /// The id that the producer or IDMPAUTO gave it.
    pub id: Bytes,
    /// The entry that it added, which may have been removed since.
    pub entry: StreamId,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupImage {
    /// Its name.
    pub(crate) name: Bytes,
    /// The last id that was delivered.
    pub(crate) last_id: StreamId,
    /// The number of entries that were ever added up to `last_id`, if known.
    pub(crate) entries_read: Option<u64>,
    /// Its consumers. Each pending entry of the group belongs to one of them.
    pub(crate) consumers: Vec<ConsumerImage>,
}

/// A consumer of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerImage {
    /// Its name.
    pub name: Bytes,
    /// When it last tried to read or claim.
    pub seen_at: u64,
    /// When it last received an entry to acknowledge.
    pub active_at: Option<u64>,
    /// The entries that it has not acknowledged.
    pub pending: Vec<PendingImage>,
}

impl ConsumerImage {
    /// Whether a consumer is in an image only to list the entries that XNACK has released.
    pub fn stands_for_none(name: &[u8], seen_at: u64) -> bool {
        name.is_empty() && seen_at == 0
    }
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PendingImage {
    /// The entry, which may have been removed since.
    pub id: StreamId,
    /// When it was last delivered.
    pub delivered_at: u64,
    /// How often it was delivered.
    pub delivery_count: u64,
}

impl PendingImage {
    /// Whether XNACK has released it. `owner` names the consumer that lists it.
    pub fn is_released(&self, owner: &[u8]) -> bool {
        owner.is_empty() && self.delivered_at == 0
    }
}

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// The part before the dash, by default a time.
    pub millis: u64,
    /// The part after the dash.
    pub sequence: u64,
}
