//! The ranges that flushes have deleted, against which older rows are checked when they are read.
//!
//! The rows are in hash tables, so a flush cannot find those of a range. The list here is bounded
//! by covering more than was deleted, which only makes some lookups read the tables again.

use std::cmp::Reverse;

use bytes::Bytes;

use crate::entries::range_tombstone::RangeSet;

/// The flushes whose ranges are kept apart. A row that is read less often than once in so many
/// flushes is checked against the ranges of all earlier ones together.
const FLUSH_COUNT_MAX: usize = 4;

/// The memory for the ranges of one flush: a few thousand with short keys.
const RANGES_BYTES_MAX: usize = 256 << 10;

/// Ranges with the last sequence number of their flush, oldest first.
///
/// Invariant: a range that was deleted at a sequence number is covered by a set whose number is at
/// least as high.
#[derive(Default)]
pub(super) struct DeletedRanges(Vec<(u64, RangeSet)>);

impl DeletedRanges {
    /// Adds the ranges of the flush of the writes up to `last`.
    pub(super) fn add(&mut self, last: u64, ranges: &RangeSet) {
        self.0.push((last, bounded(ranges)));
        if self.0.len() > FLUSH_COUNT_MAX {
            let (oldest_last, oldest) = self.0.remove(0);
            let (last, next) = &mut self.0[0];
            *last = oldest_last.max(*last);
            *next = bounded(&next.union(&oldest));
        }
    }

    /// Whether `key` may have been deleted after sequence number `since`.
    pub(super) fn may_cover(&self, key: &[u8], since: u64) -> bool {
        let mut later = self.0.iter().filter(|(last, _)| *last > since);
        later.any(|(_, ranges)| ranges.covering(key).is_some())
    }
}

/// A copy of `ranges`, with as many gaps closed as [`RANGES_BYTES_MAX`] needs. It keeps the gaps
/// whose ends differ earliest, which are those between the prefixes that group the keys.
fn bounded(ranges: &RangeSet) -> RangeSet {
    let ranges: Vec<_> = ranges.iter().collect();
    let gap = |next: usize| (&ranges[next - 1].1, &ranges[next].0);
    let mut gaps: Vec<usize> = (1..ranges.len()).collect();
    gaps.sort_by_cached_key(|&next| {
        let (start, end) = gap(next);
        let shared = start
            .iter()
            .zip(end)
            .take_while(|(one, other)| one == other);
        (shared.count(), Reverse(next))
    });
    let mut bytes = 0;
    let fits = |next: &&usize| {
        let (start, end) = gap(**next);
        bytes += start.len() + end.len() + size_of::<(Bytes, Bytes)>();
        bytes <= RANGES_BYTES_MAX
    };
    let mut cuts: Vec<usize> = gaps.iter().take_while(fits).copied().collect();
    cuts.extend([0, ranges.len()]);
    cuts.sort_unstable();
    // Copies, because the keys of a memtable keep their whole batches in memory.
    RangeSet::new(cuts.windows(2).filter_map(|pair| {
        let joined = &ranges[pair[0]..pair[1]];
        let (start, end) = (&joined.first()?.0, &joined.last()?.1);
        Some((Bytes::copy_from_slice(start), Bytes::copy_from_slice(end)))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(group: char, number: u64) -> Bytes {
        Bytes::from(format!("{group} {number:08}"))
    }

    #[test]
    fn any_number_of_ranges_is_covered_in_bounded_memory_and_spares_other_prefixes() {
        let mut deleted = DeletedRanges::default();
        let starts = |flush: u64| (0..3_000).map(move |number| number * 100 + flush * 10);
        for flush in 1..10 {
            let of = |group| starts(flush).map(move |at| (key(group, at), key(group, at + 1)));
            deleted.add(flush, &RangeSet::new(of('a').chain(of('c'))));
        }
        let bytes: usize = deleted.0.iter().map(|(_, ranges)| ranges.bytes()).sum();
        assert!(
            bytes < FLUSH_COUNT_MAX * (RANGES_BYTES_MAX + 100),
            "{bytes}"
        );
        for flush in 1..10 {
            for at in starts(flush) {
                assert!(deleted.may_cover(&key('a', at), flush - 1));
                assert!(deleted.may_cover(&key('c', at), flush - 1));
                assert!(!deleted.may_cover(&key('b', at), 0));
                assert!(!deleted.may_cover(&key('a', at), 9));
            }
        }
    }
}
