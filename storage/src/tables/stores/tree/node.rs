//! One node of the tree: its validation, and the search among its keys.
//!
//! ```text
//! | header | prefix | slot: head, start | ... | expiry times | record: flags, key, payload | ... |
//! ```
//!
//! All keys of a node begin with its prefix. The head of a key is the four bytes after the prefix,
//! so a search reads few records. The first record of an inner node has no key.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::{Buf, Bytes};
use kelp_mapped::prefetch;

use super::extent::{Child, Extent, PAGE_BYTES};
use crate::base::codec::Reader;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::expiring::{Expiring, TIME_BYTES};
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

/// The index of a record with a large value, and a copy of that value's expiry time.
pub(super) const EXPIRY_BYTES: usize = 2 + TIME_BYTES;

/// The length of a line of the CPU cache.
const LINE_BYTES: usize = 64;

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
        if !node.has_valid_expiries() {
            return Err("the expiry times of the node are malformed");
        }
        Ok(node)
    }

    /// For bytes that passed `decode` before, or that this process encoded.
    #[inline]
    pub(super) fn trusted(bytes: Bytes) -> Self {
        Self::with_header(bytes).expect(VALID)
    }

    #[inline]
    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    #[inline]
    pub(super) fn into_slice(self, range: Range<usize>) -> Bytes {
        let mut bytes = self.bytes;
        bytes.truncate(range.end);
        bytes.advance(range.start);
        bytes
    }

    #[inline]
    pub(super) fn level(&self) -> u8 {
        self.level
    }

    #[inline]
    pub(super) fn is_leaf(&self) -> bool {
        self.level == 0
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        usize::from(self.count)
    }

    /// The index of the first record that has a key.
    #[inline]
    pub(super) fn first_keyed(&self) -> usize {
        usize::from(!self.is_leaf())
    }

    /// The bytes that all stored keys lack.
    #[inline]
    pub(super) fn omitted(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..][..usize::from(self.omitted_bytes)]
    }

    #[inline]
    pub(super) fn record(&self, index: usize) -> Record<'_> {
        self.parse_record(index).expect(VALID)
    }

    #[inline]
    pub(super) fn key(&self, index: usize) -> Key<'_> {
        Key {
            omitted: self.omitted(),
            stored: self.record(index).stored_key,
        }
    }

    /// Gives `visit` the offset, stored key and value of the records in `range`, up to the first that
    /// has a flag or that it refuses. Returns the index of that record.
    #[inline]
    pub(super) fn visit_plain(
        &self,
        range: Range<usize>,
        mut visit: impl FnMut(usize, &[u8], &[u8]) -> bool,
    ) -> usize {
        let (bytes, slots) = (&*self.bytes, self.slots());
        let mut start = self.start(range.start);
        for index in range.clone() {
            let end = slots.get(index + 1).copied().map_or(bytes.len(), start_of);
            let (flags, key, value) = split_record(&bytes[start..end]).expect(VALID);
            if flags != 0 || !visit(start, key, value) {
                return index;
            }
            start = end;
        }
        range.end
    }

    /// The expiry time of the large value at `index`, if the leaf has a copy of it.
    pub(super) fn expiry_time(&self, index: usize) -> Option<&[u8; TIME_BYTES]> {
        let expiries = self.expiries().expect(VALID);
        let at = expiries.binary_search_by_key(&index, record_of).ok()?;
        expiries[at].last_chunk()
    }

    /// The offset of the record at `index`, or the length of the node if there is none.
    #[inline]
    pub(super) fn start(&self, index: usize) -> usize {
        self.slots()
            .get(index)
            .copied()
            .map_or(self.bytes.len(), start_of)
    }

    /// A child of an inner node.
    #[inline]
    pub(super) fn child(&self, index: usize) -> Child {
        // With the bytes after it, the numbers of the payload are decoded without a loop.
        let mut payload = Reader::new(&self.bytes[self.record(index).payload_start..]);
        Child::decode(&mut payload, self.level - 1).expect(VALID)
    }

    /// The index of the child of an inner node that may hold `key`.
    #[inline]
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
        prefetch_record(&self.bytes, start_of(slots[low.midpoint(high)]));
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

    #[inline]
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

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..self.slots_start()]
    }

    #[inline]
    fn slots_start(&self) -> usize {
        HEADER_BYTES + usize::from(self.prefix_bytes)
    }

    #[inline]
    fn slots(&self) -> &[[u8; SLOT_BYTES]] {
        &self.bytes[self.slots_start()..].as_chunks().0[..self.count()]
    }

    #[inline]
    fn parse_record(&self, index: usize) -> Option<Record<'_>> {
        let slots = self.slots();
        let end = slots
            .get(index + 1)
            .copied()
            .map_or(self.bytes.len(), start_of);
        let (flags, stored_key, payload) =
            split_record(self.bytes.get(start_of(slots[index])..end)?)?;
        Some(Record {
            flags,
            stored_key,
            payload,
            payload_start: end - payload.len(),
        })
    }

    /// What lies between the slots and the first record.
    fn expiries(&self) -> Option<&[[u8; EXPIRY_BYTES]]> {
        let start = self.slots_start() + self.count() * SLOT_BYTES;
        let (expiries, rest) = self.bytes.get(start..self.start(0))?.as_chunks();
        rest.is_empty().then_some(expiries)
    }

    fn has_valid_expiries(&self) -> bool {
        let expires =
            |index| index < self.count() && self.record(index).flags == EXPIRES | OVERFLOW;
        self.expiries().is_some_and(|expiries| {
            let mut indices = expiries.iter().map(record_of);
            indices.clone().is_sorted_by(|left, right| left < right) && indices.all(expires)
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
    #[inline]
    pub(super) fn kind(&self) -> Kind {
        if self.flags & EXPIRES == 0 {
            Kind::Put
        } else {
            Kind::PutUntil
        }
    }

    /// The offsets of the stored key in the node.
    #[inline]
    pub(super) fn key_range(&self) -> Range<usize> {
        self.payload_start - self.stored_key.len()..self.payload_start
    }

    /// The offsets of the payload in the node.
    #[inline]
    pub(super) fn payload_range(&self) -> Range<usize> {
        self.payload_start..self.payload_start + self.payload.len()
    }

    /// The value, if this is a record of a leaf.
    #[inline]
    pub(super) fn value(&self) -> Value {
        if self.flags & OVERFLOW == 0 {
            Value::Inline(self.payload_range())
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
        if self.omitted.is_empty() && other.omitted.is_empty() {
            return self.stored.cmp(other.stored);
        }
        let Some((same, more)) = other.omitted.split_at_checked(self.omitted.len()) else {
            return other.compare(self).reverse();
        };
        let (middle, end) = self.stored.split_at(more.len().min(self.stored.len()));
        (self.omitted, middle, end).cmp(&(same, more, other.stored))
    }
}

/// Begins to load the part of `range` that is within `node` into the CPU cache, up to a page.
pub(super) fn prefetch_range(node: &[u8], range: Range<usize>) {
    let lines = range.step_by(LINE_BYTES).take(PAGE_BYTES / LINE_BYTES);
    lines.map_while(|at| node.get(at)).for_each(prefetch);
}

/// The same for a record of usual length. The processor loads the rest of a longer one by itself.
#[inline]
pub(super) fn prefetch_record(node: &[u8], start: usize) {
    for line in 0..3 {
        if let Some(byte) = node.get(start + line * LINE_BYTES) {
            prefetch(byte);
        }
    }
}

/// The flags, the stored key and the payload.
#[inline]
fn split_record(record: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (word, rest) = match record {
        [first @ ..0x80, rest @ ..] => (usize::from(*first), rest),
        _ => split_long_word(record)?,
    };
    let (key, payload) = rest.split_at_checked(word >> FLAG_BITS)?;
    Some((word.to_le_bytes()[0] & (EXPIRES | OVERFLOW), key, payload))
}

/// Kept apart, so that the case of a short key is small enough to be inlined.
#[inline(never)]
fn split_long_word(record: &[u8]) -> Option<(usize, &[u8])> {
    let mut reader = Reader::new(record);
    Some((usize::try_from(reader.varint()?).ok()?, reader.rest()))
}

#[inline]
fn start_of([.., a, b, c, d]: [u8; SLOT_BYTES]) -> usize {
    u32::from_le_bytes([a, b, c, d]) as usize
}

fn record_of(&[low, high, ..]: &[u8; EXPIRY_BYTES]) -> usize {
    usize::from(u16::from_le_bytes([low, high]))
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
