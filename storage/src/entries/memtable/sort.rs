//! Sorts versions by eight key bytes at a time.
//!
//! Most comparisons are then between numbers in one array and follow no pointer to a key.

use std::ops::Range;

use super::versions::Version;
use crate::entries::internal_key::compare;
use crate::entries::key_merge::prefix;

/// Runs of at most this length are sorted by their whole keys, which then fit the CPU cache.
const SHORT_RUN_MAX: usize = 4;

/// So are keys that share this many further bytes, or are equal.
const SHARED_BYTES_MAX: usize = 64;

/// Sorts `items` by key, and the versions of a key newest first. All keys begin with the same
/// `common_bytes`.
pub(super) fn sorted<'a, T: Copy>(
    items: impl Iterator<Item = T>,
    common_bytes: usize,
    version: impl Fn(T) -> &'a Version,
) -> Vec<T> {
    let mut items: Vec<(u64, T)> = items.map(|item| (0, item)).collect();
    let unsorted = common_bytes..common_bytes + SHARED_BYTES_MAX;
    sort_from(&mut items, unsorted, &version);
    items.into_iter().map(|(_, item)| item).collect()
}

/// Sorts items whose keys, padded with zeros, are equal before the bytes `unsorted`.
fn sort_from<'a, T: Copy>(
    items: &mut [(u64, T)],
    unsorted: Range<usize>,
    version: &impl Fn(T) -> &'a Version,
) {
    let parts = |item: T| {
        let version = version(item);
        (version.key.as_slice(), version.trailer)
    };
    if items.len() <= SHORT_RUN_MAX || unsorted.is_empty() {
        return items.sort_unstable_by(|left, right| compare(parts(left.1), parts(right.1)));
    }
    for (word, item) in items.iter_mut() {
        *word = prefix(parts(*item).0.get(unsorted.start..).unwrap_or_default());
    }
    items.sort_unstable_by_key(|(word, _)| *word);
    for run in items.chunk_by_mut(|left, right| left.0 == right.0) {
        if run.len() > 1 {
            sort_from(
                run,
                unsorted.start + size_of::<u64>()..unsorted.end,
                version,
            );
        }
    }
}
