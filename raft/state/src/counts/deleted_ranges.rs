//! Range deletes that are yet to be applied to a set of rows without an order.

use bytes::Bytes;
use kelp_redis::Span;

/// Numbers the range deletes from 1, and knows the last one that covers a key.
#[derive(Default)]
pub(super) struct DeletedRanges {
    /// From each key up to the next: the number of the last delete, or 0.
    from: Vec<(Bytes, u64)>,
    count: u64,
    bytes: usize,
}

impl DeletedRanges {
    /// An insert moves the later bounds, so they are few: a few hundred ranges.
    const BYTES_MAX: usize = 64 << 10;

    /// The memory of a range, besides its keys.
    const OVERHEAD_BYTES: usize = 128;

    pub(super) fn add(&mut self, range: &Span) {
        self.count += 1;
        self.bytes += Self::OVERHEAD_BYTES + range.start.len() + range.end.len();
        let first = self.from.partition_point(|(key, _)| *key < range.start);
        let end = self.from.partition_point(|(key, _)| *key <= range.end);
        let bounds = [
            (Bytes::copy_from_slice(&range.start), self.count),
            (Bytes::copy_from_slice(&range.end), self.last_of(&range.end)),
        ];
        self.from.splice(first..end, bounds);
    }

    /// The number of deletes so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// The number of the last delete that covers `key`, or 0.
    pub(super) fn last_of(&self, key: &[u8]) -> u64 {
        let after = self.from.partition_point(|(start, _)| *start <= key);
        self.from[..after].last().map_or(0, |(_, number)| *number)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.from.is_empty()
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.bytes > Self::BYTES_MAX
    }

    /// Forgets the ranges. The numbers continue.
    pub(super) fn clear(&mut self) {
        self.from.clear();
        self.bytes = 0;
    }
}
