//! The records of logged keyspaces: batches, and their sequence numbers at the start of a file.
//!
//! Pure encoding and decoding; format page: docs/formats/wal.md. A batch is encoded before any lock
//! is taken. Only its sequence numbers, assigned under the write locks, are appended later.

use bytes::Bytes;
use crc32fast::Hasher;

use crate::base::codec::{Reader, index, long, push_varint, short};
use crate::base::ids::KeyspaceId;
use crate::entries::batch::{Change, Operation, WriteBatch};
use crate::entries::expiring::Expiring;
use crate::entries::internal_key::Kind;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::wal::format::RECORD_BYTES_MAX;

pub(super) const KIND_BATCH: u8 = 7;
pub(super) const KIND_KEYSPACES: u8 = 8;
const KIND_PIECE: u8 = 9;

/// Operation codes: the version kinds, and range deletion.
const DELETE: u8 = Kind::Delete as u8;
const PUT: u8 = Kind::Put as u8;
const PUT_UNTIL: u8 = Kind::PutUntil as u8;
const DELETE_RANGE: u8 = 5;

/// A [`BatchPlace`], and an entry of a record of kind 8: a keyspace and a number.
pub(super) const PLACE_BYTES: usize = 12;

/// The bytes before the first operation: kind, three zeros, and the count of keyspaces.
const PREFIX_BYTES: usize = 8;

/// The bytes before a piece of a batch: kind, three zeros, and how many pieces follow.
const PIECE_PREFIX_BYTES: usize = 8;

/// The longest piece of a batch that does not fit one record.
const PIECE_BYTES_MAX: usize = RECORD_BYTES_MAX - PIECE_PREFIX_BYTES;

/// Maximum encoding overhead of an operation: its kind and two lengths.
const OPERATION_OVERHEAD_BYTES: usize = 11;

/// The keyspace and sequence numbers of one part of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPlace {
    pub(crate) keyspace: KeyspaceId,
    /// The number of the first operation; the others follow it.
    pub(crate) first: SequenceNumber,
}

/// An encoded batch that has no sequence numbers yet.
pub(crate) struct EncodedBatch {
    bytes: Vec<u8>,
    hasher: Hasher,
}

impl EncodedBatch {
    /// Encodes one part per keyspace.
    pub(crate) fn new<'a>(parts: impl ExactSizeIterator<Item = &'a WriteBatch> + Clone) -> Self {
        let content = parts.clone().map(|part| {
            part.bytes() + part.len() * OPERATION_OVERHEAD_BYTES + OPERATION_OVERHEAD_BYTES
        });
        let capacity = PREFIX_BYTES + content.sum::<usize>() + parts.len() * PLACE_BYTES;
        let mut bytes = Vec::with_capacity(capacity);
        bytes.extend_from_slice(&[KIND_BATCH, 0, 0, 0]);
        bytes.extend_from_slice(&short(parts.len()).to_le_bytes());
        for part in parts {
            push_varint(&mut bytes, long(part.len()));
            for operation in part.operations() {
                push_operation(&mut bytes, operation);
            }
        }
        let mut hasher = Hasher::new();
        hasher.update(&bytes);
        Self { bytes, hasher }
    }

    /// Appends one `BatchPlace` per keyspace; returns the record and its checksum.
    pub(crate) fn place(mut self, places: impl Iterator<Item = BatchPlace>) -> (Vec<u8>, u32) {
        let content = self.bytes.len();
        for BatchPlace { keyspace, first } in places {
            push_place(&mut self.bytes, keyspace, first);
        }
        self.hasher.update(&self.bytes[content..]);
        (self.bytes, self.hasher.finalize())
    }
}

/// Splits a batch that is too long for one record into (prefix, piece) pairs.
pub(super) fn pieces(payload: &[u8]) -> impl Iterator<Item = ([u8; PIECE_PREFIX_BYTES], &[u8])> {
    let count = payload.len().div_ceil(PIECE_BYTES_MAX);
    let following = (0..count).rev().map(short);
    following
        .zip(payload.chunks(PIECE_BYTES_MAX))
        .map(|(following, piece)| {
            let mut prefix = [KIND_PIECE, 0, 0, 0, 0, 0, 0, 0];
            prefix[4..].copy_from_slice(&following.to_le_bytes());
            (prefix, piece)
        })
}

/// Reassembles batches from their pieces, which are consecutive in one file. A batch with missing
/// final pieces was never acknowledged and is ignored.
#[derive(Default)]
pub(super) struct Pieces {
    bytes: Vec<u8>,
    start: u64,
    /// How many pieces follow the next one; none when no batch has begun.
    following: Option<u32>,
}

impl Pieces {
    /// Adds the record at `offset`. Returns the start offset and payload once they are complete.
    pub(super) fn add<'a>(&'a mut self, offset: u64, payload: &'a [u8]) -> Option<(u64, &'a [u8])> {
        let Some(piece) = payload.strip_prefix(&[KIND_PIECE, 0, 0, 0]) else {
            return Some((offset, payload));
        };
        let Some((following, piece)) = piece.split_first_chunk() else {
            return Some((offset, payload));
        };
        let following = u32::from_le_bytes(*following);
        if self.following != Some(following) {
            self.bytes.clear();
            self.start = offset;
        }
        self.bytes.extend_from_slice(piece);
        self.following = following.checked_sub(1);
        (following == 0).then_some((self.start, &*self.bytes))
    }
}

/// A decoded batch, with one part per keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DecodedBatch {
    pub(crate) parts: Vec<(BatchPlace, Vec<Operation>)>,
}

impl DecodedBatch {
    /// Keys and values share one copy of `payload`. `None` if it is not a valid batch.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(payload);
        if reader.array()? != [KIND_BATCH, 0, 0, 0] {
            return None;
        }
        let count = index(u64::from(reader.u32()?));
        let payload = Bytes::copy_from_slice(payload);
        let places_at = payload.len().checked_sub(count.checked_mul(PLACE_BYTES)?)?;
        let mut places = Reader::new(payload.get(places_at..)?);
        let mut reader = Reader::new(payload.get(PREFIX_BYTES..places_at)?);
        let mut parts = Vec::new();
        for _ in 0..count {
            let operations = take_operations(&payload, &mut reader)?;
            let (keyspace, first) = take_place(&mut places)?;
            if first == SequenceNumber::ZERO {
                return None;
            }
            parts.push((BatchPlace { keyspace, first }, operations));
        }
        reader.rest().is_empty().then_some(Self { parts })
    }
}

/// Encodes the last sequence number of each keyspace.
pub(super) fn encode_keyspaces(
    keyspaces: impl Iterator<Item = (KeyspaceId, SequenceNumber)>,
) -> Vec<u8> {
    let mut out = vec![KIND_KEYSPACES, 0, 0, 0];
    for (keyspace, last) in keyspaces {
        push_place(&mut out, keyspace, last);
    }
    out
}

/// The last sequence number of each keyspace; `None` if `payload` is not such a record.
pub(crate) fn decode_keyspaces(payload: &[u8]) -> Option<Vec<(KeyspaceId, SequenceNumber)>> {
    let mut reader = Reader::new(payload);
    if reader.array()? != [KIND_KEYSPACES, 0, 0, 0] {
        return None;
    }
    let mut keyspaces = Vec::new();
    while !reader.rest().is_empty() {
        keyspaces.push(take_place(&mut reader)?);
    }
    Some(keyspaces)
}

fn push_operation(out: &mut Vec<u8>, operation: &Operation) {
    let (kind, first, second) = match operation {
        Operation::Point { key, change } => match change {
            Change::Put(value) => (PUT, key, Some(value)),
            Change::PutUntil(value) => (PUT_UNTIL, key, Some(value.encoded())),
            Change::Delete => (DELETE, key, None),
        },
        Operation::DeleteRange { start, end } => (DELETE_RANGE, start, Some(end)),
    };
    out.push(kind);
    for bytes in [Some(first), second].into_iter().flatten() {
        push_varint(out, long(bytes.len()));
        out.extend_from_slice(bytes);
    }
}

fn take_operations(payload: &Bytes, reader: &mut Reader<'_>) -> Option<Vec<Operation>> {
    let count = reader.varint()?;
    // An operation takes at least two bytes, which bounds the allocation.
    if count == 0 || count > long(reader.rest().len()) / 2 {
        return None;
    }
    let mut operations = Vec::with_capacity(index(count));
    for _ in 0..count {
        let kind = reader.u8()?;
        let key = take_bytes(payload, reader)?;
        let point = |key, change| Operation::Point { key, change };
        operations.push(match kind {
            PUT => point(key, Change::Put(take_bytes(payload, reader)?)),
            PUT_UNTIL => {
                let value = Expiring::from_encoded(take_bytes(payload, reader)?)?;
                point(key, Change::PutUntil(value))
            }
            DELETE => point(key, Change::Delete),
            DELETE_RANGE => Operation::DeleteRange {
                start: key,
                end: take_bytes(payload, reader)?,
            },
            _ => return None,
        });
    }
    Some(operations)
}

fn take_bytes(payload: &Bytes, reader: &mut Reader<'_>) -> Option<Bytes> {
    let length = reader.varint()?;
    if length > long(reader.rest().len()) {
        return None;
    }
    Some(payload.slice_ref(reader.take(index(length))?))
}

fn push_place(out: &mut Vec<u8>, keyspace: KeyspaceId, number: SequenceNumber) {
    out.extend_from_slice(&keyspace.get().to_le_bytes());
    out.extend_from_slice(&number.get().to_le_bytes());
}

fn take_place(reader: &mut Reader<'_>) -> Option<(KeyspaceId, SequenceNumber)> {
    let keyspace = KeyspaceId::from_encoded(reader.u32()?)?;
    Some((keyspace, SequenceNumber::from_encoded(reader.u64()?)?))
}

#[cfg(test)]
mod tests;
