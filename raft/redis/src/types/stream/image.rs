//! The complete contents of a stream, for DUMP, RESTORE and imports. Times are Unix milliseconds.

use bytes::Bytes;

/// A stream in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamImage {
    /// By ascending id, each with its fields and values in turn.
    pub entries: Vec<(StreamId, Vec<Bytes>)>,
    /// The id that a new entry must exceed.
    pub last_id: StreamId,
    /// The highest id that XDEL removed, or 0-0.
    pub max_deleted_id: StreamId,
    /// The number of entries that were ever added.
    pub entries_added: u64,
    /// The consumer groups.
    pub groups: Vec<GroupImage>,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupImage {
    /// Its name.
    pub name: Bytes,
    /// The last id that was delivered.
    pub last_id: StreamId,
    /// The number of entries that were ever added up to `last_id`, if known.
    pub entries_read: Option<u64>,
    /// Its consumers. Each pending entry of the group belongs to one of them.
    pub consumers: Vec<ConsumerImage>,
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

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// The part before the dash, by default a time.
    pub millis: u64,
    /// The part after the dash.
    pub sequence: u64,
}
