//! One node of the tree: its validation, and the search among its keys.
//!
//! ```text
//! | header | prefix | slot: head, start | ... | record: length and flags, key, payload | ... |
//! ```
//!
//! All keys of a node begin with its prefix. The head of a key is the four bytes after the prefix,
//! so a search reads few records. The first record of an inner node has no key.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::{Buf, Bytes};

use super::extent::{Child, Extent};
use crate::base::codec::Reader;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::expiring::Expiring;
use crate::entries::internal_key::Kind;

/// Level, length of the prefix, count of omitted bytes, count of records.
pub(super) const HEADER_BYTES: usize = 5;
pub(super) const SLOT_BYTES: usize = 8;

/// A longer value has an extent of its own. From this length on, it fills most of a page.
pub(super) const INLINE_BYTES_MAX: usize = 3072;

/// A node has several pages only if two keys and their payloads need them.
pub(super) const NODE_BYTES_MAX: usize = 3 * KEY_BYTES_MAX;

/// The flags of a record: its value has an expiry time; its payload is the extent of its value.
pub(super) const EXPIRES: u8 = 1;
pub(super) const OVERFLOW: u8 = 2;
pub(super) const FLAG_BITS: u32 = 2;

const VALID: &str = "the node was validated";

/// A valid node.
///
/// Invariants, checked by `decode`:
/// - It has at least one record, and its keys ascend strictly.
/// - Prefix and heads agree with the keys.
/// - All its references lie within the file.
#[derive(Clone, Debug)]
pub(super) struct Node {
    bytes: Bytes,
    level: u8,
    prefix_bytes: u8,
    /// How much of each key is left out: nothing, or the prefix.
    omitted_bytes: u8,
    count: u16,
}

pub(super) struct Record<'a> {
    pub(super) flags: u8,
    /// The key without its omitted bytes.
    pub(super) stored_key: &'a [u8],
    pub(super) payload: &'a [u8],
    /// The offset of the payload in the node.
    payload_start: usize,
}

/// Where the value of an entry is.
pub(super) enum Value {
    /// At these offsets of the leaf.
    Inline(Range<usize>),
    Overflow(Extent),
}

/// A key in two parts.
#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    pub(super) omitted: &'a [u8],
    pub(super) stored: &'a [u8],
}

impl Node {
    /// Validates `bytes` as the node that `reference` names, in a file of `page_count` pages.
    pub(super) fn decode(
        bytes: Bytes,
        reference: &Child,
        page_count: u64,
    ) -> Result<Self, &'static str> {
        let node = Self::with_header(bytes).ok_or("the node is cut off")?;
        if node.level != reference.level || node.count() != reference.count {
            return Err("the node has another level or count than its reference");
        }
        if node.count == 0
            || ![0, node.prefix_bytes].contains(&node.omitted_bytes)
            || node.slots_start() + node.count() * SLOT_BYTES > node.bytes.len()
        {
            return Err("the header of the node is malformed");
        }
        let (mut previous, mut has_overflow) = (None, false);
        for index in 0..node.count() {
            let record = node.parse_record(index);
            let record = record.filter(|record| node.is_valid(index, record, page_count));
            let record = record.ok_or("a record of the node is malformed")?;
            has_overflow |= record.flags & OVERFLOW != 0;
            if index >= node.first_keyed() {
                if previous >= Some(record.stored_key) {
                    return Err("the keys of the node do not ascend");
                }
                previous = Some(record.stored_key);
            }
        }
        if has_overflow != reference.has_overflow {
            return Err("the node has other values than its reference says");
        }
        Ok(node)
    }

    /// For bytes that passed `decode` before, or that this process encoded.
    pub(super) fn trusted(bytes: Bytes) -> Self {
        Self::with_header(bytes).expect(VALID)
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn into_slice(self, range: Range<usize>) -> Bytes {
        let mut bytes = self.bytes;
        bytes.truncate(range.end);
        bytes.advance(range.start);
        bytes
    }

    pub(super) fn level(&self) -> u8 {
        self.level
    }

    pub(super) fn is_leaf(&self) -> bool {
        self.level == 0
    }

    pub(super) fn count(&self) -> usize {
        usize::from(self.count)
    }

    /// The index of the first record that has a key.
    pub(super) fn first_keyed(&self) -> usize {
        usize::from(!self.is_leaf())
    }

    /// The bytes that all stored keys lack.
    pub(super) fn omitted(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..][..usize::from(self.omitted_bytes)]
    }

    #[inline]
    pub(super) fn record(&self, index: usize) -> Record<'_> {
        self.parse_record(index).expect(VALID)
    }

    pub(super) fn key(&self, index: usize) -> Key<'_> {
        Key {
            omitted: self.omitted(),
            stored: self.record(index).stored_key,
        }
    }

    /// A child of an inner node.
    pub(super) fn child(&self, index: usize) -> Child {
        let mut payload = Reader::new(self.record(index).payload);
        Child::decode(&mut payload, self.level - 1).expect(VALID)
    }

    /// The index of the child of an inner node that may hold `key`.
    pub(super) fn child_index(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|after| after - 1)
    }

    /// The index of `key`, or else that of the first greater key.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (first, slots) = (self.first_keyed(), self.slots());
        let Some(rest) = key.strip_prefix(self.prefix()) else {
            let is_before = key < self.prefix();
            return Err(if is_before { first } else { slots.len() });
        };
        let wanted = head(rest);
        let is_tie = |slot: &[u8; SLOT_BYTES]| head(slot) == wanted;
        let mut low = first + slots[first..].partition_point(|slot| head(slot) < wanted);
        if !slots.get(low).is_some_and(is_tie) {
            return Err(low);
        }
        let mut high = low + 1;
        if slots.get(high).is_some_and(is_tie) {
            high += slots[high..].partition_point(is_tie);
        }
        let stored = &key[usize::from(self.omitted_bytes)..];
        while low < high {
            let middle = low.midpoint(high);
            match self.record(middle).stored_key.cmp(stored) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    fn with_header(bytes: Bytes) -> Option<Self> {
        let &[level, prefix_bytes, omitted_bytes, low, high] = bytes.first_chunk()?;
        Some(Self {
            bytes,
            level,
            prefix_bytes,
            omitted_bytes,
            count: u16::from_le_bytes([low, high]),
        })
    }

    fn prefix(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..self.slots_start()]
    }

    fn slots_start(&self) -> usize {
        HEADER_BYTES + usize::from(self.prefix_bytes)
    }

    #[inline]
    fn slots(&self) -> &[[u8; SLOT_BYTES]] {
        &self.bytes[self.slots_start()..].as_chunks().0[..self.count()]
    }

    #[inline]
    fn parse_record(&self, index: usize) -> Option<Record<'_>> {
        let start =
            |&[.., a, b, c, d]: &[u8; SLOT_BYTES]| u32::from_le_bytes([a, b, c, d]) as usize;
        let slots = self.slots();
        let end = slots.get(index + 1).map_or(self.bytes.len(), start);
        let mut reader = Reader::new(self.bytes.get(start(&slots[index])..end)?);
        let word = reader.varint()?;
        let stored_key = reader.take(usize::try_from(word >> FLAG_BITS).ok()?)?;
        Some(Record {
            flags: word.to_le_bytes()[0] & (EXPIRES | OVERFLOW),
            stored_key,
            payload: reader.rest(),
            payload_start: end - reader.rest().len(),
        })
    }

    fn is_valid(&self, index: usize, record: &Record<'_>, page_count: u64) -> bool {
        let omitted = usize::from(self.omitted_bytes);
        let is_key_valid = if index < self.first_keyed() {
            record.stored_key.is_empty()
        } else {
            let rest = record.stored_key.strip_prefix(&self.prefix()[omitted..]);
            omitted + record.stored_key.len() <= KEY_BYTES_MAX
                && rest.is_some_and(|rest| head(rest) == head(&self.slots()[index]))
        };
        let mut payload = Reader::new(record.payload);
        let is_payload_valid = if !self.is_leaf() {
            let child = Child::decode(&mut payload, self.level - 1);
            record.flags == 0
                && child.is_some_and(|child| child.is_within(page_count))
                && payload.rest().is_empty()
        } else if record.flags & OVERFLOW != 0 {
            let extent = Extent::decode(&mut payload);
            extent.is_some_and(|at| at.bytes > INLINE_BYTES_MAX && at.is_within(page_count))
                && payload.rest().is_empty()
        } else {
            record.payload.len() <= INLINE_BYTES_MAX
                && (record.flags & EXPIRES == 0 || Expiring::is_long_enough(record.payload))
        };
        is_key_valid && is_payload_valid
    }
}

impl Record<'_> {
    pub(super) fn kind(&self) -> Kind {
        if self.flags & EXPIRES == 0 {
            Kind::Put
        } else {
            Kind::PutUntil
        }
    }

    /// The offsets of the stored key in the node.
    pub(super) fn key_range(&self) -> Range<usize> {
        self.payload_start - self.stored_key.len()..self.payload_start
    }

    /// The value, if this is a record of a leaf.
    #[inline]
    pub(super) fn value(&self) -> Value {
        if self.flags & OVERFLOW == 0 {
            Value::Inline(self.payload_start..self.payload_start + self.payload.len())
        } else {
            Value::Overflow(Extent::decode(&mut Reader::new(self.payload)).expect(VALID))
        }
    }
}

impl<'a> Key<'a> {
    pub(super) fn whole(stored: &'a [u8]) -> Self {
        Self {
            omitted: &[],
            stored,
        }
    }

    pub(super) fn to_bytes(self) -> Bytes {
        [self.omitted, self.stored].concat().into()
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.omitted);
        out.extend_from_slice(self.stored);
    }

    pub(super) fn compare(self, other: Key<'_>) -> Ordering {
        let Some((same, more)) = other.omitted.split_at_checked(self.omitted.len()) else {
            return other.compare(self).reverse();
        };
        let (middle, end) = self.stored.split_at(more.len().min(self.stored.len()));
        (self.omitted, middle, end).cmp(&(same, more, other.stored))
    }
}

/// The first four bytes, filled up with zeros. Of two keys, the smaller has no greater head.
#[inline]
pub(super) fn head(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(match *bytes {
        [a, b, c, d, ..] => [a, b, c, d],
        [a, b, c] => [a, b, c, 0],
        [a, b] => [a, b, 0, 0],
        [a] => [a, 0, 0, 0],
        [] => [0; 4],
    })
}
