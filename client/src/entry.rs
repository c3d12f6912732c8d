//! Keys of any type, as scans and watches report them.

use bytes::Bytes;
use kelp_wire::{CollectionType, Revision, Typed};

use crate::{Change, ScanRecord};

/// What a key holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A plain value, which Redis calls a string. It is empty in a scan without values.
    Value(Bytes),
    /// A Redis collection. Read it with [`Client::command`](crate::Client::command).
    Collection(CollectionType),
}

impl Content {
    /// The value, unless it is a collection.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Value(value) => Some(value),
            Self::Collection(_) => None,
        }
    }
}

/// A key that a scan has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// What it holds.
    pub content: Content,
    /// When it was last written.
    pub revision: Revision,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// What it holds now; `None` if it was deleted or has expired.
    pub content: Option<Content>,
    /// When it changed. Keys that were written together have one revision.
    pub revision: Revision,
}

/// The next changes of a watch, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Events {
    /// The changes; never empty.
    pub events: Vec<Event>,
    /// All changes up to this revision have been returned. A later watch can resume after it.
    pub revision: Revision,
}

impl From<Typed<ScanRecord>> for Entry {
    fn from((record, collection): Typed<ScanRecord>) -> Self {
        Self {
            key: record.key,
            content: collection.map_or(Content::Value(record.value), Content::Collection),
            revision: record.revision,
        }
    }
}

impl From<Typed<Change>> for Event {
    fn from((change, collection): Typed<Change>) -> Self {
        Self {
            key: change.key,
            content: collection
                .map(Content::Collection)
                .or(change.value.map(Content::Value)),
            revision: change.revision,
        }
    }
}
