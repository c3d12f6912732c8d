//! The key ranges into which a compaction is divided.

use bytes::Bytes;

use crate::base::codec::long;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::table::{Table, TableMeta};

/// The keys that are sampled per table and span. Spans then differ by about an eighth.
const SAMPLES_PER_SPAN: usize = 8;

/// The keys above `after` and up to `through`; `None` is no bound. The end is inclusive, because
/// only then a range tombstone that is cut there has an exact last key.
#[derive(Clone, Debug, Default)]
pub(super) struct Span {
    pub(super) after: Option<Bytes>,
    pub(super) through: Option<Bytes>,
}

impl Span {
    /// At most `count` ascending spans that cover all keys, with similar shares of `tables`.
    pub(super) fn divide(tables: &[&Table], count: usize) -> Vec<Self> {
        let mut spans = Vec::new();
        let mut after = None;
        for end in ends(tables, count) {
            let through = Some(end);
            let after = std::mem::replace(&mut after, through.clone());
            spans.push(Self { after, through });
        }
        let through = None;
        spans.push(Self { after, through });
        spans
    }

    pub(super) fn starts_after(&self, key: &[u8]) -> bool {
        self.after.as_deref().is_some_and(|after| key <= after)
    }

    pub(super) fn ends_before(&self, key: &[u8]) -> bool {
        self.through.as_deref().is_some_and(|last| key > last)
    }

    pub(super) fn overlaps(&self, table: &TableMeta) -> bool {
        !self.starts_after(&table.largest) && !self.ends_before(&table.smallest)
    }

    pub(super) fn contains(&self, table: &TableMeta) -> bool {
        !self.starts_after(&table.smallest) && !self.ends_before(&table.largest)
    }

    /// The part of `ranges` within the span.
    pub(super) fn clip(&self, mut ranges: RangeSet) -> RangeSet {
        if let Some(after) = &self.after {
            ranges.split_through(after);
        }
        match &self.through {
            Some(through) => ranges.split_through(through),
            None => ranges,
        }
    }
}

/// The last keys of all spans but the last, strictly ascending.
fn ends(tables: &[&Table], count: usize) -> Vec<Bytes> {
    if count < 2 {
        return Vec::new();
    }
    let mut samples = Vec::new();
    for table in tables {
        let keys = table.reader().sample_keys(count * SAMPLES_PER_SPAN);
        let bytes = table.meta().bytes / long(keys.len().max(1));
        samples.extend(keys.into_iter().map(|key| (key, bytes)));
    }
    samples.sort();
    let total: u64 = samples.iter().map(|(_, bytes)| bytes).sum();
    let (mut ends, mut passed) = (Vec::new(), 0);
    for (key, bytes) in samples {
        passed += bytes;
        let is_due = passed >= total / long(count) * long(ends.len() + 1);
        // A range tombstone may start at the successor of the key, which has a limit too.
        let is_usable = key.len() <= KEY_BYTES_MAX && ends.last() != Some(&key);
        if is_due && is_usable && ends.len() + 1 < count {
            ends.push(key);
        }
    }
    ends
}
