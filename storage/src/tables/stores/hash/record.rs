//! One entry as it is stored in a slot.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::codec::{Reader, long, push_varint};
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::entries::batch::Change;
use crate::entries::expiring::{Expiring, TIME_BYTES};
use crate::entries::internal_key::Kind;

/// The longest header: the check, and the varints of both lengths.
const HEADER_BYTES_MAX: usize = 4 + 3 + 5;

/// The longest record, with an expiry time.
pub(super) const RECORD_BYTES_MAX: usize = HEADER_BYTES_MAX + KEY_BYTES_MAX + BATCH_BYTES_MAX + 8;

/// A key with a value in its stored form. The kind is never a delete.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub(super) kind: Kind,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Decodes and verifies the record at the start of `slot`, whose check has `mask` applied.
    pub(super) fn decode(slot: &'a [u8], mask: u32) -> Result<Self, &'static str> {
        let (check, record) = Self::parse(slot).ok_or("a record has impossible lengths")?;
        if check ^ mask != record.digest() {
            return Err("a record does not match its check");
        }
        if record.kind == Kind::PutUntil && !Expiring::is_long_enough(record.value) {
            return Err("a record is too short for its expiry time");
        }
        Ok(record)
    }

    /// The length of the head of the record that begins with `start`, not verified.
    pub(super) fn head_bytes(start: &[u8]) -> Option<usize> {
        let mut reader = Reader::new(start);
        let header = Header::decode(&mut reader)?;
        Some(start.len() - reader.rest().len() + header.key_bytes + expiry_bytes(header.kind))
    }

    /// The record that has `head`, with its value omitted. It is not verified.
    pub(super) fn from_head(head: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(head);
        let header = Header::decode(&mut reader)?;
        Some(Self {
            kind: header.kind,
            key: reader.take(header.key_bytes)?,
            value: reader.take(expiry_bytes(header.kind))?,
        })
    }

    /// The expiry time, if any, and the rest of the stored value.
    #[inline]
    pub(super) fn split_value(&self) -> (&'a [u8], &'a [u8]) {
        self.value.split_at(expiry_bytes(self.kind))
    }

    /// Appends the head: header, key and expiry time. The check has no mask yet.
    pub(super) fn encode_head(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.digest().to_le_bytes());
        let expires = u64::from(self.kind == Kind::PutUntil);
        push_varint(out, long(self.key.len()) << 1 | expires);
        push_varint(out, long(self.value.len()));
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.split_value().0);
    }

    /// The value as a part of `source`, which the record was decoded from.
    pub(super) fn shared_change(&self, source: &Bytes) -> Change {
        Change::from_stored(self.kind, source.slice_ref(self.value))
    }

    /// A copy of the value, which keeps no larger buffer alive.
    pub(super) fn copied_change(&self) -> Change {
        Change::from_stored(self.kind, Bytes::copy_from_slice(self.value))
    }

    #[inline]
    fn parse(slot: &'a [u8]) -> Option<(u32, Self)> {
        let mut reader = Reader::new(slot);
        let header = Header::decode(&mut reader)?;
        let record = Self {
            kind: header.kind,
            key: reader.take(header.key_bytes)?,
            value: reader.take(header.value_bytes)?,
        };
        Some((header.check, record))
    }

    fn digest(&self) -> u32 {
        let seed = xxh3_64_with_seed(self.key, self.kind as u64);
        low_half(xxh3_64_with_seed(self.value, seed))
    }
}

/// Applies `mask` to the check of the record at the start of `slot`, or removes it.
pub(super) fn toggle_mask(slot: &mut [u8], mask: u32) {
    let check = slot.first_chunk_mut().expect("a slot holds a header");
    *check = (u32::from_le_bytes(*check) ^ mask).to_le_bytes();
}

/// Gives the record in `slot` a valid check without a mask, if it has possible lengths.
pub(super) fn renew_checksum(slot: &mut [u8]) {
    if let Some((check, record)) = Record::parse(slot) {
        let difference = check ^ record.digest();
        toggle_mask(slot, difference);
    }
}

#[inline]
fn expiry_bytes(kind: Kind) -> usize {
    if kind == Kind::PutUntil {
        TIME_BYTES
    } else {
        0
    }
}

#[inline]
pub(super) fn low_half(word: u64) -> u32 {
    u32::try_from(word & u64::from(u32::MAX)).expect("the high half is zero")
}

struct Header {
    check: u32,
    kind: Kind,
    key_bytes: usize,
    value_bytes: usize,
}

impl Header {
    #[inline]
    fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let (check, key, value) = (reader.u32()?, reader.varint()?, reader.varint()?);
        let key_bytes = usize::try_from(key >> 1).ok()?;
        let kind = match key & 1 {
            0 => Kind::Put,
            _ => Kind::PutUntil,
        };
        (key_bytes <= KEY_BYTES_MAX).then_some(Self {
            check,
            kind,
            key_bytes,
            value_bytes: usize::try_from(value).ok()?,
        })
    }
}
