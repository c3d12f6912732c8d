//! Which keys a count covers.

use std::ops::Range;

use bytes::Bytes;
use kelp_redis::Span;
use kelp_redis::acl::{ReadFilter, Rights};
use kelp_redis::cluster::slot_of;
use kelp_redis::layout::{prefix_span, record_key};

/// The keys of one database that a user may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyScope {
    /// Ranges of the engine's keys, in order and without overlap.
    pub(super) spans: Vec<Span>,
    filter: ReadFilter,
    slots: Option<Range<usize>>,
}

impl KeyScope {
    /// The keys of `database` that `rights` allow to read.
    pub fn readable(database: u8, rights: &Rights) -> Self {
        let readable = rights.readable_keys(database);
        Self {
            filter: readable.filter,
            ..Self::of_ranges(database, readable.ranges)
        }
    }

    /// Keeps only the keys of these hash slots.
    #[must_use]
    pub fn within_slots(mut self, slots: Range<usize>) -> Self {
        self.slots = Some(slots);
        self
    }

    pub(super) fn of_ranges(database: u8, ranges: Vec<(Bytes, Option<Bytes>)>) -> Self {
        let all = prefix_span(record_key(database, &[]));
        let key = |key: Bytes| record_key(database, &key);
        let spans = ranges
            .into_iter()
            .map(|(start, end)| key(start)..end.map_or_else(|| all.end.clone(), key));
        Self {
            spans: spans.collect(),
            filter: ReadFilter::default(),
            slots: None,
        }
    }

    /// Whether the engine's `key` is one of its records.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let at = self.spans.partition_point(|span| span.end <= key);
        self.spans.get(at).is_some_and(|span| span.start <= key)
            && self.filter.passes(&key[2..])
            && (self.slots.as_ref()).is_none_or(|slots| slots.contains(&slot_of(&key[2..])))
    }

    pub(super) fn overlaps(&self, range: &Span) -> bool {
        let overlaps = |span: &Span| span.start < range.end && range.start < span.end;
        self.spans.iter().any(overlaps)
    }
}
