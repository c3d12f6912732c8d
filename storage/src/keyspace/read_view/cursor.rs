//! One interface for scans of memtables, tables and trees.

use bytes::Bytes;

use super::key_buffer::KeyBuffer;
use crate::base::error::StorageError;
use crate::entries::internal_key::Kind;
use crate::entries::key_merge::KeySource;
use crate::entries::key_range::Bounds;
use crate::entries::memtable::MemtableCursor;
use crate::tables::stores::StoreCursor;
use crate::tables::stores::tree::TreeCursor;
use crate::tables::version::VersionCursor;

/// A scan of one source. Memory cannot fail, so errors are those of a file.
pub(super) enum Cursor {
    Memtable(MemtableCursor),
    Tables(VersionCursor),
    Tree(Box<TreeCursor>),
}

impl Cursor {
    /// Allows it to cut values to `head_bytes`, where that saves a read.
    pub(super) fn cut_values(&mut self, head_bytes: u8) {
        match self {
            Self::Tables(cursor) => cursor.cut_values(head_bytes),
            Self::Tree(cursor) if head_bytes == 0 => cursor.omit_values(),
            Self::Tree(_) | Self::Memtable(_) => {}
        }
    }

    /// Whether it may have deleted a range within the bounds of the scan.
    pub(super) fn has_ranges(&self) -> bool {
        match self {
            Self::Memtable(cursor) => cursor.has_ranges(),
            Self::Tables(cursor) => cursor.has_ranges(),
            Self::Tree(_) => false,
        }
    }

    /// This source's range tombstone that covers `key`. Keys must come in the order of the scan.
    pub(super) fn covering_tombstone(&mut self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        match self {
            Self::Memtable(cursor) => cursor.covering_tombstone(key),
            Self::Tables(cursor) => cursor.covering_tombstone(key),
            Self::Tree(_) => None,
        }
    }

    /// Moves to the next key if that is cheap and it has a plain value. Otherwise it returns false,
    /// and the next call must be `advance`, which goes to that key.
    #[inline]
    pub(super) fn advance_to_plain(&mut self, bounds: &Bounds) -> bool {
        match self {
            Self::Memtable(cursor) => cursor.advance_to_plain(bounds),
            Self::Tables(cursor) => cursor.advance_to_plain(bounds),
            Self::Tree(cursor) => cursor.advance_to_plain(),
        }
    }

    /// The current key and the stored value.
    #[inline]
    pub(super) fn entry(&self) -> (&[u8], &[u8]) {
        match self {
            Self::Memtable(cursor) => cursor.entry(),
            Self::Tables(cursor) => (cursor.current().key(), cursor.current().value_slice()),
            Self::Tree(cursor) => (cursor.key(), cursor.value()),
        }
    }

    /// The kind of the current version.
    #[inline]
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Memtable(cursor) => cursor.kind(),
            Self::Tables(cursor) => cursor.current().kind(),
            Self::Tree(cursor) => cursor.kind(),
        }
    }

    /// The stored value of the current version.
    #[inline]
    pub(super) fn value_slice(&self) -> &[u8] {
        match self {
            Self::Memtable(cursor) => cursor.value(),
            Self::Tables(cursor) => cursor.current().value_slice(),
            Self::Tree(cursor) => cursor.value(),
        }
    }

    /// The current key, which may be cut from `keys`, and the stored value.
    #[inline]
    pub(super) fn owned_entry(&self, keys: &mut KeyBuffer) -> (Bytes, Bytes) {
        match self {
            Self::Memtable(cursor) => (keys.copy(cursor.key()), cursor.shared_value()),
            Self::Tables(cursor) => (keys.copy(cursor.current().key()), cursor.current().value()),
            Self::Tree(cursor) => cursor.owned_entry_with(|key| keys.copy(key)),
        }
    }
}

impl KeySource for Cursor {
    type Error = StorageError;

    #[inline]
    fn advance(&mut self, bounds: &Bounds) -> Result<bool, StorageError> {
        match self {
            Self::Memtable(cursor) => Ok(cursor.advance(bounds)),
            Self::Tables(cursor) => Ok(cursor.advance(bounds)?),
            Self::Tree(cursor) => Ok(cursor.advance()?),
        }
    }

    #[inline]
    fn key(&self) -> &[u8] {
        match self {
            Self::Memtable(cursor) => cursor.key(),
            Self::Tables(cursor) => cursor.current().key(),
            Self::Tree(cursor) => cursor.key(),
        }
    }

    fn restart(&mut self, bounds: &Bounds) {
        match self {
            Self::Memtable(cursor) => cursor.restart(bounds),
            Self::Tables(cursor) => cursor.restart(bounds),
            Self::Tree(cursor) => cursor.restart(bounds),
        }
    }
}
