//! Which keys a report of the usage covers.

use bytes::Bytes;
use kelp_redis::Span;
use kelp_redis::acl::ReadableKeys;
use kelp_redis::layout::{prefix_span, record_key};
use kelp_redis::shard::Served;

/// The keys that a user has asked for and may see, and that this shard serves.
#[derive(Clone, Debug)]
pub struct UsageScope {
    /// The start of all keys.
    pub prefix: Bytes,
    /// Databases in ascending order, with the keys that the user may see in each of them.
    pub grants: Vec<(Vec<u8>, ReadableKeys)>,
    /// `None` before the first split.
    pub served: Option<Served>,
}

impl UsageScope {
    /// Whether it covers a key.
    pub fn has(&self, database: u8, key: &[u8]) -> bool {
        let is_granted = |(databases, keys): &(Vec<u8>, ReadableKeys)| {
            let after = keys.ranges.partition_point(|(start, _)| start <= key);
            let range = keys.ranges[..after].last();
            databases.binary_search(&database).is_ok()
                && range.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| key < end))
                && keys.filter.passes(key)
        };
        key.starts_with(&self.prefix)
            && self.grants.iter().any(is_granted)
            && (self.served).is_none_or(|served| served.check_key(database, key).is_ok())
    }

    /// Ranges that hold the records of all its keys, in order and without overlap.
    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for (databases, keys) in &self.grants {
            for database in databases {
                let all = prefix_span(record_key(*database, &self.prefix));
                for (start, end) in &keys.ranges {
                    let start = record_key(*database, start).max(all.start.clone());
                    let end = end.as_ref().map(|end| record_key(*database, end));
                    let end = end.filter(|end| *end < all.end);
                    let end = end.unwrap_or_else(|| all.end.clone());
                    spans.extend((start < end).then_some(start..end));
                }
            }
        }
        spans.sort_by(|one, other| one.start.cmp(&other.start));
        spans.dedup_by(|next, joined| {
            let overlaps = next.start <= joined.end;
            if overlaps && next.end > joined.end {
                joined.end = next.end.clone();
            }
            overlaps
        });
        spans
    }
}
