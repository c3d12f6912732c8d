//! Packs the ascending records of one level into nodes. Knows nothing of the file.

use std::ops::Range;

use bytes::Bytes;

use super::extent::{PAGE_BYTES, pages_for};
use super::node::{EXPIRY_BYTES, FLAG_BITS, HEADER_BYTES, OVERFLOW, SLOT_BYTES, head};
use crate::base::codec::{long, push_varint, short};
use crate::entries::expiring::TIME_BYTES;

/// A node with less than this is merged with its right neighbour. It is well below a half, so that
/// a split is not undone by the next delete.
const FILL_BYTES_MIN: usize = PAGE_BYTES / 3;

/// A leaf omits its prefix only to save this much: a scan of whole keys copies nothing.
const SAVED_BYTES_MIN: usize = PAGE_BYTES / 8;

/// A flag that is not stored: the payload is followed by two unused bytes and the expiry time of its
/// value. The node gets these before its records.
pub(super) const WITH_EXPIRY: u8 = 1 << FLAG_BITS;

/// The records of one level that are not written yet: at most one full node and one that is being
/// filled. The full node is held back, so that the last two nodes can share their records evenly.
pub(super) struct Level {
    number: u8,
    /// The records as in a node, with whole keys.
    bytes: Vec<u8>,
    records: Vec<RecordSpan>,
    /// The count of records in the full node; 0 if there is none.
    full: usize,
    /// For leaves: greater than all keys before this level's records, and not greater than these.
    lower: Bytes,
}

/// Where a record is in [`Level::bytes`].
#[derive(Clone, Copy)]
struct RecordSpan {
    start: usize,
    key_start: usize,
    key_end: usize,
    flags: u8,
}

/// An encoded node.
pub(super) struct Packed {
    pub(super) bytes: Bytes,
    /// The key for its parent.
    pub(super) lower: Bytes,
    pub(super) count: usize,
    pub(super) has_overflow: bool,
}

impl Level {
    pub(super) fn new(number: u8) -> Self {
        Self {
            number,
            bytes: Vec::new(),
            records: Vec::new(),
            full: 0,
            lower: Bytes::new(),
        }
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// Sets the key that the parent gets for the next leaf.
    pub(super) fn begin_at(&mut self, lower: Bytes) {
        assert_eq!(self.count(), 0, "the next leaf has begun");
        self.lower = lower;
    }

    /// Adds a record. Returns the node that was held back, if the one after it is now full.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], flags: u8, payload: &[u8]) -> Option<Packed> {
        let start = self.bytes.len();
        push_key(&mut self.bytes, key, flags);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(payload);
        self.records.push(RecordSpan {
            start,
            key_start: key_end - key.len(),
            key_end,
            flags,
        });
        let slots = (self.count() - self.full) * SLOT_BYTES;
        let bytes = HEADER_BYTES + slots + self.bytes.len() - self.start(self.full);
        // The prefix of the node is no longer than this key.
        if bytes + key.len() <= PAGE_BYTES {
            return None;
        }
        self.cut_if_full()
    }

    /// Begins a new node with the last record, unless that fits.
    fn cut_if_full(&mut self) -> Option<Packed> {
        if self.fits(self.full..self.count()) {
            return None;
        }
        let packed = (self.full > 0).then(|| self.pack_first(self.full));
        self.full = self.count() - 1;
        packed
    }

    /// Whether there are records, but too few for a node.
    pub(super) fn is_underfull(&self) -> bool {
        let count = self.count();
        count > 0
            && self.full == 0
            && (count <= self.keyless() || self.node_bytes(0..count) < FILL_BYTES_MIN)
    }

    /// Takes the next of the last two nodes; none if no records are left.
    pub(super) fn take_closing(&mut self, is_end: bool) -> Option<Packed> {
        let count = self.closing_count(is_end);
        self.full = 0;
        (count > 0).then(|| self.pack_first(count))
    }

    /// The payload of the first record.
    pub(super) fn first_payload(&self) -> &[u8] {
        &self.bytes[self.records[0].key_end..self.start(1)]
    }

    /// The count of records for the next node, when no more records come. At the end of the tree
    /// the full node stays full, because ascending keys will fill the one after it.
    fn closing_count(&self, is_end: bool) -> usize {
        let (count, count_min) = (self.count(), self.keyless() + 1);
        if self.full == 0 {
            return count;
        }
        let is_better = |cut: usize| {
            self.fits(cut..count) && self.node_bytes(cut..count) <= self.node_bytes(0..cut)
        };
        let mut cut = self.full;
        while !is_end && cut > count_min && (count - cut < count_min || is_better(cut - 1)) {
            cut -= 1;
        }
        cut
    }

    /// Removes the first `count` records, as a node.
    fn pack_first(&mut self, count: usize) -> Packed {
        let lower = if self.number > 0 {
            Bytes::copy_from_slice(self.key(0))
        } else if count < self.count() {
            let next = Bytes::copy_from_slice(separator(self.key(count - 1), self.key(count)));
            std::mem::replace(&mut self.lower, next)
        } else {
            std::mem::take(&mut self.lower)
        };
        let bytes = self.encode(count);
        let has_overflow = self.records[..count].iter().any(RecordSpan::is_overflow);
        let taken = self.start(count);
        self.bytes.drain(..taken);
        self.records.drain(..count);
        for span in &mut self.records {
            span.start -= taken;
            span.key_start -= taken;
            span.key_end -= taken;
        }
        Packed {
            bytes,
            lower,
            count,
            has_overflow,
        }
    }

    fn encode(&self, count: usize) -> Bytes {
        let prefix = self.prefix(0..count);
        let whole = self.whole_bytes(0..count) + prefix.len();
        let truncated = whole - prefix.len() * (count - self.keyless());
        let (omitted, length) = if self.number > 0 || pages_for(truncated) < pages_for(whole) {
            (prefix.len(), truncated)
        } else {
            (0, whole)
        };
        let byte = |length| u8::try_from(length).expect("a prefix has at most 255 bytes");
        let mut out = Vec::with_capacity(length);
        out.extend_from_slice(&[self.number, byte(prefix.len()), byte(omitted)]);
        let count16 = u16::try_from(count).expect("the slots of a node fit about a page");
        out.extend_from_slice(&count16.to_le_bytes());
        out.extend_from_slice(prefix);
        let has_expiries = self.records[..count].iter().any(RecordSpan::has_expiry);
        if self.number == 0 && omitted == 0 && !has_expiries {
            self.copy_records(count, prefix.len(), &mut out);
        } else {
            self.encode_records(count, prefix, omitted, &mut out);
        }
        out.into()
    }

    /// Appends slots and records for a node that stores the records as they are.
    fn copy_records(&self, count: usize, prefix_bytes: usize, out: &mut Vec<u8>) {
        let first = out.len() + count * SLOT_BYTES;
        for span in &self.records[..count] {
            let head = head(&self.bytes[span.key_start + prefix_bytes..span.key_end]);
            out.extend_from_slice(&slot(head, first + span.start));
        }
        out.extend_from_slice(&self.bytes[..self.start(count)]);
    }

    /// Appends slots, expiry times and records for any node.
    fn encode_records(&self, count: usize, prefix: &[u8], omitted: usize, out: &mut Vec<u8>) {
        let slots_start = out.len();
        out.resize(slots_start + count * SLOT_BYTES, 0);
        for (span, index) in self.records[..count].iter().zip(0_u16..) {
            if span.has_expiry() {
                let end = self.start(usize::from(index) + 1);
                out.extend_from_slice(&index.to_le_bytes());
                out.extend_from_slice(&self.bytes[end - TIME_BYTES..end]);
            }
        }
        for (index, span) in self.records[..count].iter().enumerate() {
            let (head, stored) = if index < self.keyless() {
                (0, &[][..])
            } else {
                let key = self.key(index);
                (head(&key[prefix.len()..]), &key[omitted..])
            };
            let slot = slot(head, out.len());
            out[slots_start + index * SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&slot);
            push_key(out, stored, span.flags);
            let end = self.start(index + 1) - usize::from(span.has_expiry()) * EXPIRY_BYTES;
            out.extend_from_slice(&self.bytes[span.key_end..end]);
        }
    }

    /// Whether `range` may be one node. A node takes two keys of any length, and then what fits the
    /// pages that these need.
    fn fits(&self, range: Range<usize>) -> bool {
        let forced = range.start..range.start + self.keyless() + 2;
        range.end <= forced.end
            || self.whole_bytes(range.clone()) + usize::from(u8::MAX) <= PAGE_BYTES
            || pages_for(self.node_bytes(range)) <= pages_for(self.node_bytes(forced))
    }

    /// An upper bound of the length that a node of `range` needs.
    fn node_bytes(&self, range: Range<usize>) -> usize {
        let prefix = self.prefix(range.clone()).len();
        let saved = prefix * (range.len() - self.keyless());
        let whole = self.whole_bytes(range) + prefix;
        if self.number > 0 || saved >= SAVED_BYTES_MIN {
            whole - saved
        } else {
            whole
        }
    }

    /// The same for a node without a prefix.
    fn whole_bytes(&self, range: Range<usize>) -> usize {
        let unstored = self.keyless() * self.key(range.start).len();
        let records = self.start(range.end) - self.start(range.start) - unstored;
        HEADER_BYTES + range.len() * SLOT_BYTES + records
    }

    /// Its limit of 255 bytes bounds how much longer than its node the whole keys are.
    fn prefix(&self, range: Range<usize>) -> &[u8] {
        if range.len() <= self.keyless() {
            return &[];
        }
        let first = self.key(range.start + self.keyless());
        let first = &first[..first.len().min(usize::from(u8::MAX))];
        &first[..shared_bytes(first, self.key(range.end - 1))]
    }

    /// The count of records at the start of a node whose key is not stored.
    fn keyless(&self) -> usize {
        usize::from(self.number > 0)
    }

    fn key(&self, index: usize) -> &[u8] {
        let span = &self.records[index];
        &self.bytes[span.key_start..span.key_end]
    }

    #[inline]
    fn start(&self, index: usize) -> usize {
        let span = self.records.get(index);
        span.map_or(self.bytes.len(), |span| span.start)
    }
}

impl RecordSpan {
    fn is_overflow(&self) -> bool {
        self.flags & OVERFLOW != 0
    }

    fn has_expiry(&self) -> bool {
        self.flags & WITH_EXPIRY != 0
    }
}

#[inline]
fn slot(head: u32, start: usize) -> [u8; SLOT_BYTES] {
    (u64::from(head.swap_bytes()) | u64::from(short(start)) << 32).to_le_bytes()
}

#[inline]
fn push_key(out: &mut Vec<u8>, key: &[u8], flags: u8) {
    push_varint(
        out,
        long(key.len()) << FLAG_BITS | u64::from(flags & !WITH_EXPIRY),
    );
    out.extend_from_slice(key);
}

/// The shortest start of `right` that is greater than `left`.
fn separator<'a>(left: &[u8], right: &'a [u8]) -> &'a [u8] {
    &right[..=shared_bytes(left, right)]
}

fn shared_bytes(left: &[u8], right: &[u8]) -> usize {
    let words = left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0);
    let start = 8 * words.take_while(|(left, right)| left == right).count();
    let bytes = left[start..].iter().zip(&right[start..]);
    start + bytes.take_while(|(left, right)| left == right).count()
}
