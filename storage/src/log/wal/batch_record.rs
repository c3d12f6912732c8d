//! The records of logged keyspaces: batches, and their sequence numbers at the start of a file.
//!
//! Pure encoding and decoding; format page: docs/formats/wal.md.

use bytes::Bytes;

use crate::base::codec::{Output, Reader, index, long, push_varint, short, varint_bytes};
use crate::base::ids::KeyspaceId;
use crate::entries::batch::{Action, Lent, Operation, Operations};
use crate::entries::expiring::Expiring;
use crate::entries::internal_key::Kind;
use crate::entries::sequence_number::SequenceNumber;
use crate::log::wal::format::RECORD_BYTES_MAX;

pub(super) const KIND_BATCH: u8 = 7;
pub(super) const KIND_KEYSPACES: u8 = 8;
const KIND_PIECE: u8 = 9;

/// A [`BatchPlace`], and an entry of a record of kind 8: a keyspace and a number.
pub(super) const PLACE_BYTES: usize = 12;

/// The start of a record: kind, three zeros, and the count of keyspaces or of following pieces.
const PREFIX_BYTES: usize = 8;

/// The longest piece of a batch that does not fit one record.
const PIECE_BYTES_MAX: usize = RECORD_BYTES_MAX - PREFIX_BYTES;

/// From this length on, a further system call costs far less than a copy of the value.
const UNCOPIED_BYTES_MIN: usize = 256 << 10;

/// The keyspace and sequence numbers of one part of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPlace {
    pub(crate) keyspace: KeyspaceId,
    /// The number of the first operation; the others follow it.
    pub(crate) first: SequenceNumber,
}

/// What a batch writes to one keyspace; never empty.
pub(crate) struct BatchPart<'a, O> {
    pub(crate) place: BatchPlace,
    pub(crate) operations: &'a O,
}

impl<O: Operations> BatchPart<'_, O> {
    /// The number of its last operation.
    pub(super) fn last(&self) -> SequenceNumber {
        self.place
            .first
            .advanced_by(long(self.operations.count() - 1))
    }
}

/// The length of what [`encode`] appends.
#[inline]
pub(super) fn encoded_bytes(parts: &[BatchPart<'_, impl Operations>]) -> usize {
    let mut bytes = PREFIX_BYTES;
    for BatchPart { operations, .. } in parts {
        let (encoded, others) = operations.split();
        bytes += varint_bytes(long(operations.count())) + encoded.len() + PLACE_BYTES;
        bytes += others.map(Lent::encoded_bytes).sum::<usize>();
    }
    bytes
}

/// Appends the record of a batch.
#[inline]
pub(super) fn encode(parts: &[BatchPart<'_, impl Operations>], out: &mut impl Output) {
    encode_with(parts, out, |out, next| out.put(next.value));
}

/// The same bytes as those of [`encode`], in segments. Each large value is one, and is not copied.
pub(super) fn encode_large(parts: &[BatchPart<'_, impl Operations>]) -> Vec<Bytes> {
    let (mut segments, mut out) = (Vec::new(), Vec::new());
    encode_with(parts, &mut out, |out, next| match next.buffer {
        Some(value) if value.len() >= UNCOPIED_BYTES_MIN => {
            segments.extend([std::mem::take(out).into(), value.clone()]);
        }
        _ => out.put(next.value),
    });
    segments.push(out.into());
    segments
}

#[inline]
fn encode_with<O: Output>(
    parts: &[BatchPart<'_, impl Operations>],
    out: &mut O,
    mut push_value: impl FnMut(&mut O, Lent<'_>),
) {
    out.put(&prefix(KIND_BATCH, parts.len()));
    for BatchPart { operations, .. } in parts {
        let (encoded, others) = operations.split();
        push_varint(out, long(operations.count()));
        out.put(encoded);
        for operation in others {
            operation.encode_head(out);
            push_value(out, operation);
        }
    }
    for BatchPart { place, .. } in parts {
        push_place(out, place.keyspace, place.first);
    }
}

/// The records of the batch that consists of `segments`: itself, or pieces if it is too long.
pub(super) fn records(segments: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    let bytes: usize = segments.iter().map(Bytes::len).sum();
    if bytes <= RECORD_BYTES_MAX {
        return vec![segments];
    }
    let following = (0..bytes.div_ceil(PIECE_BYTES_MAX)).rev();
    let begin = |following| vec![Bytes::copy_from_slice(&prefix(KIND_PIECE, following))];
    let mut pieces: Vec<_> = following.map(begin).collect();
    let mut offset = 0;
    for mut segment in segments {
        while !segment.is_empty() {
            let length = segment
                .len()
                .min(PIECE_BYTES_MAX - offset % PIECE_BYTES_MAX);
            pieces[offset / PIECE_BYTES_MAX].push(segment.split_to(length));
            offset += length;
        }
    }
    pieces
}

#[inline]
fn prefix(kind: u8, count: usize) -> [u8; PREFIX_BYTES] {
    (u64::from(short(count)) << 32 | u64::from(kind)).to_le_bytes()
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

fn take_operations(payload: &Bytes, reader: &mut Reader<'_>) -> Option<Vec<Operation>> {
    let count = reader.varint()?;
    // An operation takes at least two bytes, which bounds the allocation.
    if count == 0 || count > long(reader.rest().len()) / 2 {
        return None;
    }
    let mut operations = Vec::with_capacity(index(count));
    for _ in 0..count {
        let operation = Lent::decode(reader)?;
        let expires = operation.action == Action::Point(Kind::PutUntil);
        if expires && !Expiring::is_long_enough(operation.value) {
            return None;
        }
        operations.push(operation.to_operation(|bytes| payload.slice_ref(bytes)));
    }
    Some(operations)
}

#[inline]
fn push_place(out: &mut impl Output, keyspace: KeyspaceId, number: SequenceNumber) {
    out.put(&keyspace.get().to_le_bytes());
    out.put(&number.get().to_le_bytes());
}

fn take_place(reader: &mut Reader<'_>) -> Option<(KeyspaceId, SequenceNumber)> {
    let keyspace = KeyspaceId::from_encoded(reader.u32()?)?;
    Some((keyspace, SequenceNumber::from_encoded(reader.u64()?)?))
}

#[cfg(test)]
mod tests;
