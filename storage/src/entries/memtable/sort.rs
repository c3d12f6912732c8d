//! Sorts keys by sixteen bytes at a time.
//!
//! Most comparisons are then between numbers in one array and follow no pointer to a key.

use std::ops::Range;

use crate::entries::key_merge::prefix;

/// Runs of at most this length are sorted by their whole keys, which then fit the CPU cache.
const SHORT_RUN_MAX: usize = 4;

/// So are keys that share this many further bytes, or are equal.
const SHARED_BYTES_MAX: usize = 64;

/// Two words of a key, which are loaded with one visit of its memory.
type Words = [u64; 2];

/// Sorts `items` by key, and those with the same key by their own order. All keys begin with the
/// same `common_bytes`.
pub(super) fn sorted<'a, T: Copy + Ord>(
    items: impl Iterator<Item = T>,
    common_bytes: usize,
    key: impl Fn(T) -> &'a [u8],
) -> Vec<T> {
    let mut items: Vec<(Words, T)> = items.map(|item| ([0; 2], item)).collect();
    let unsorted = common_bytes..common_bytes + SHARED_BYTES_MAX;
    sort_from(&mut items, unsorted, &key);
    items.iter().map(|(_, item)| *item).collect()
}

/// Sorts items whose keys, padded with zeros, are equal before the bytes `unsorted`.
fn sort_from<'a, T: Copy + Ord>(
    items: &mut [(Words, T)],
    unsorted: Range<usize>,
    key: &impl Fn(T) -> &'a [u8],
) {
    if items.len() <= SHORT_RUN_MAX || unsorted.is_empty() {
        return items.sort_unstable_by_key(|(_, item)| (key(*item), *item));
    }
    for (words, item) in items.iter_mut() {
        let key = key(*item);
        *words = [0, 8].map(|at| prefix(key.get(unsorted.start + at..).unwrap_or_default()));
    }
    items.sort_unstable_by_key(|([high, low], _)| u128::from(*high) << 64 | u128::from(*low));
    for run in items.chunk_by_mut(|left, right| left.0 == right.0) {
        if run.len() > 1 {
            sort_from(run, unsorted.start + size_of::<Words>()..unsorted.end, key);
        }
    }
}
