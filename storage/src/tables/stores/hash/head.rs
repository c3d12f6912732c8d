//! Reads the key of a large record without its value.
//!
//! The check of a record needs its value. But a large record is alone in its extent, whose salt in
//! the map is a hash of the record's head: its header, its key and its expiry time.

use bytes::Bytes;

use super::extent::Extent;
use super::record::{Record, toggle_mask};
use crate::base::damage::ReadError;
use crate::entries::internal_key::Kind;
use crate::tables::stores::StoreFile;

/// A head with a longer key takes a second read.
const FIRST_READ_BYTES: usize = 512;

/// A record whose value is omitted.
pub(super) struct Head {
    pub(super) key: Bytes,
    pub(super) kind: Kind,
    /// The stored form of an empty value.
    pub(super) expiry: Bytes,
}

impl Extent {
    /// The verified head of the record in an extent that is not shared.
    pub(super) fn read_head(&self, file: &StoreFile) -> Result<Head, ReadError> {
        let read = |length| file.read(self.offset, length, |bytes| Ok(Vec::from(bytes)));
        let mut bytes = read(FIRST_READ_BYTES)?;
        if let Some(length) = Record::head_bytes(&bytes).filter(|own| *own <= self.slot_bytes) {
            if length > bytes.len() {
                bytes = read(length)?;
            }
            toggle_mask(&mut bytes, self.mask(0));
            if self.was_placed_with(file, &bytes[..length])
                && let Some(record) = Record::from_head(&bytes[..length])
            {
                return Ok(Head::from(record));
            }
        }
        // The head is damaged, or the salt of release 0.2.0 lacks its expiry time. The check decides.
        self.read(file, |bytes| self.record(&bytes, 0).map(Head::from))
    }
}

impl From<Record<'_>> for Head {
    fn from(record: Record<'_>) -> Self {
        Self {
            key: Bytes::copy_from_slice(record.key),
            kind: record.kind,
            expiry: Bytes::copy_from_slice(record.split_value().0),
        }
    }
}
