//! Adds up keys by their prefixes and ranks them, in bounded memory.

use std::cmp::Reverse;

use bytes::Bytes;
use kelp_redis::Kind;
use kelp_redis::shape::Shape;

use super::UsageScope;

/// Keys are counted in these parts, because a sampled one stands for no whole number of them.
pub(super) const KEY_PARTS: u64 = 1 << 10;

/// A prefix ends with one of these.
const SEPARATORS: &[u8] = b":/";

/// More than a report shows, so that the sums of several shards rarely lack a part.
const PREFIX_COUNT_MAX: usize = 1_000;

/// The sizes within a scope. Bytes are those of keys and values before compression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// The largest first.
    pub largest: Vec<KeySize>,
    /// The largest first. Keys without a further separator have the prefix of the scope.
    pub prefixes: Vec<PrefixSize>,
    /// All keys, with those that have expired and are not removed yet.
    pub keys: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Whether the sums are counted. Otherwise they are estimated.
    pub is_exact: bool,
    /// Whether the state was read after the last start or snapshot. Until then the figures are too low.
    pub is_complete: bool,
    /// Whether some collections were not looked up in time, so that the counts of keys are too low.
    pub is_late: bool,
    /// The bytes that a sampled row stands for.
    pub resolution: u64,
    /// A key of about this size or less can be missing from `largest`.
    pub floor: u64,
}

/// One key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySize {
    /// Its database.
    pub database: u8,
    /// Its name.
    pub key: Bytes,
    /// Its type.
    pub kind: Kind,
    /// The elements of a collection.
    pub items: Option<u64>,
    /// All its rows.
    pub bytes: u64,
    /// Whether the bytes are counted.
    pub is_exact: bool,
}

/// The keys with one prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixSize {
    /// Their database.
    pub database: u8,
    /// Their start.
    pub prefix: Bytes,
    /// Their number.
    pub keys: u64,
    /// Their bytes.
    pub bytes: u64,
}

pub(super) struct Tally<'a> {
    prefix: &'a [u8],
    limit: usize,
    /// Until the end, it counts keys in [`KEY_PARTS`].
    sizes: Sizes,
    /// The last prefix with a separator, and the keys of the last database without one.
    open: [Option<PrefixSize>; 2],
}

impl KeySize {
    pub(super) fn new(database: u8, key: Bytes, shape: &Shape, bytes: u64) -> Self {
        Self {
            database,
            key,
            kind: shape.kind,
            items: shape.items,
            bytes,
            is_exact: true,
        }
    }
}

impl<'a> Tally<'a> {
    pub(super) fn new(scope: &'a UsageScope, limit: usize) -> Self {
        Self {
            prefix: &scope.prefix,
            limit,
            sizes: Sizes::default(),
            open: [None, None],
        }
    }

    /// Adds to the sums. The keys must ascend, so that those of a prefix are consecutive.
    pub(super) fn count(&mut self, database: u8, key: &Bytes, key_parts: u64, bytes: u64) {
        let mut rest = key[self.prefix.len()..].iter();
        let separator = rest.position(|byte| SEPARATORS.contains(byte));
        let prefix = &key[..self.prefix.len() + separator.map_or(0, |at| at + 1)];
        let open = &mut self.open[usize::from(separator.is_none())];
        let closed = open.take_if(|sum| (sum.database, &sum.prefix[..]) != (database, prefix));
        let sum = open.get_or_insert_with(|| PrefixSize {
            database,
            prefix: Bytes::copy_from_slice(prefix),
            keys: 0,
            bytes: 0,
        });
        sum.keys += key_parts;
        sum.bytes += bytes;
        self.sizes.keys += key_parts;
        self.sizes.bytes += bytes;
        self.sizes.prefixes.extend(closed);
        if self.sizes.prefixes.len() >= 2 * PREFIX_COUNT_MAX {
            self.trim();
        }
    }

    pub(super) fn would_rank(&self, bytes: u64) -> bool {
        let largest = &self.sizes.largest;
        largest.len() < self.limit || largest.last().is_some_and(|last| last.bytes < bytes)
    }

    /// Offers a key for the list of the largest.
    pub(super) fn rank(&mut self, size: KeySize) {
        let largest = &mut self.sizes.largest;
        let at = largest.partition_point(|own| own.bytes >= size.bytes);
        if at < self.limit {
            largest.insert(at, size);
            largest.truncate(self.limit);
        }
    }

    /// The sizes, as exact ones.
    pub(super) fn finish(mut self) -> Sizes {
        let open = std::mem::take(&mut self.open);
        self.sizes.prefixes.extend(open.into_iter().flatten());
        self.trim();
        let whole = |parts: u64| (parts + KEY_PARTS / 2) / KEY_PARTS;
        for sum in &mut self.sizes.prefixes {
            sum.keys = whole(sum.keys).max(1);
        }
        Sizes {
            keys: whole(self.sizes.keys),
            is_exact: true,
            is_complete: true,
            resolution: 1,
            ..self.sizes
        }
    }

    fn trim(&mut self) {
        let prefixes = &mut self.sizes.prefixes;
        prefixes.sort_by_key(|sum| Reverse(sum.bytes));
        prefixes.truncate(PREFIX_COUNT_MAX);
    }
}
