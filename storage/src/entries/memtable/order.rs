//! The order of a memtable's keys. Scans work it out, not writes.
//!
//! The writer only links each new key into the bucket of its first byte, and into that of its group
//! if it has one. A scan sorts the new keys of the buckets that it enters: of one group if its
//! bounds are within one. So it does not pay for the writes to other groups, or to keys of another
//! kind.
//!
//! A scan sorts without a lock and then stores its result for the next one. Concurrent scans may do
//! the same work, but none waits for another.

use std::ops::{Bound, Range};
use std::panic::catch_unwind;
use std::sync::{Arc, OnceLock};

use super::hash_index::HashIndex;
use super::sort::sorted;
use super::sorted_keys::SortedKeys;
use super::versions::{Chain, NONE, Versions};
use crate::base::direction::Direction;
use crate::base::sync::atomic::{AtomicU32, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::{Bounds, ends_within_prefix, first_bytes, is_crossed};

/// The length of the prefix that names a key's group; see
/// [`Keyspace::group_keys_by`](crate::Keyspace::group_keys_by).
pub(crate) type GroupOf = fn(&[u8]) -> Option<usize>;

/// Invariant: each key is in the bucket of its first byte, and in that of its group.
#[derive(Default)]
pub(super) struct Order {
    /// Set before the first key, or never.
    pub(super) group_of: OnceLock<GroupOf>,
    buckets: boxcar::Vec<Bucket>,
    /// Numbers of buckets, or [`NONE`]. The empty key counts as beginning with 0.
    by_first_byte: OnceLock<Box<[AtomicU32]>>,
    by_group: HashIndex,
}

/// Keys that are next to each other in key order. Never empty.
struct Bucket {
    /// The key that was added last, where the chain begins.
    latest: AtomicU32,
    /// The key that was added first, where it ends.
    earliest: u32,
    /// The length of the group's prefix; 0 in the bucket of a first byte.
    prefix_bytes: usize,
    /// Locked only to clone or replace the `Arc`.
    sorted: Mutex<Option<Arc<SortedKeys>>>,
}

/// The buckets that a scan has yet to enter.
pub(super) enum Buckets {
    None,
    One(u32),
    FirstBytes(Range<usize>),
}

impl Order {
    /// Adds `key`, which has `key_number`, and returns whether it begins a group.
    /// The caller is the only writer.
    #[inline]
    pub(super) fn add(&self, versions: &Versions, key: &[u8], key_number: u32) -> bool {
        let unused = || (0..=u8::MAX).map(|_| AtomicU32::new(NONE)).collect();
        let first_byte = key.first().map_or(0, |byte| usize::from(*byte));
        let number = &self.by_first_byte.get_or_init(unused)[first_byte];
        match number.load(Ordering::Relaxed) {
            NONE => number.store(self.begin_bucket(key_number, 0), Ordering::Release),
            number => self.bucket(number).add(versions, key_number),
        }
        let group = self.group(key);
        group.is_some_and(|prefix| self.add_to_group(versions, prefix, key_number))
    }

    fn add_to_group(&self, versions: &Versions, prefix: &[u8], key_number: u32) -> bool {
        let matching = |number| self.is_of(versions, number, prefix).then_some(number);
        let (slot, found) = self.by_group.entry(HashedKey::new(prefix).hash, matching);
        match found {
            Some(number) => self.bucket(number).add(versions, key_number),
            None => slot.set(self.begin_bucket(key_number, prefix.len())),
        }
        found.is_none()
    }

    /// The buckets that have all published keys within `bounds`.
    pub(super) fn buckets(&self, versions: &Versions, bounds: &Bounds) -> Buckets {
        if is_crossed(bounds) {
            return Buckets::None;
        }
        if let Bound::Included(start) | Bound::Excluded(start) = &bounds.0
            && let Some(prefix) = self.group(start)
            && ends_within_prefix(&bounds.1, prefix)
        {
            let matching = |number| self.is_of(versions, number, prefix).then_some(number);
            let found = self.by_group.get(HashedKey::new(prefix).hash, matching);
            return found.map_or(Buckets::None, Buckets::One);
        }
        let bytes = first_bytes(bounds);
        match bytes.clone().find(|byte| self.of_byte(*byte).is_some()) {
            Some(first) => Buckets::FirstBytes(first..bytes.end),
            None => Buckets::None,
        }
    }

    /// Takes the next bucket from `buckets` and returns its keys: at least all published ones.
    pub(super) fn enter_next(
        &self,
        versions: &Versions,
        buckets: &mut Buckets,
        direction: Direction,
    ) -> Option<Arc<SortedKeys>> {
        let number = match buckets {
            Buckets::None => None,
            Buckets::One(number) => {
                let number = *number;
                *buckets = Buckets::None;
                Some(number)
            }
            Buckets::FirstBytes(bytes) => match direction {
                Direction::Forward => bytes.find_map(|byte| self.of_byte(byte)),
                Direction::Reverse => bytes.rev().find_map(|byte| self.of_byte(byte)),
            },
        };
        Some(self.bucket(number?).sorted(versions))
    }

    /// How many keys scans have sorted, in all buckets.
    #[cfg(test)]
    pub(super) fn sorted_count(&self) -> usize {
        let count = |bucket: &Bucket| lock(&bucket.sorted).as_ref().map_or(0, |keys| keys.len());
        self.buckets.iter().map(|(_, bucket)| count(bucket)).sum()
    }

    /// The prefix of the group of `key`.
    #[inline]
    fn group<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let group_of = self.group_of.get()?;
        // The writer has its place in the log already, and must go on to fill it.
        let length = catch_unwind(|| group_of(key)).ok()??;
        key.get(..length).filter(|prefix| !prefix.is_empty())
    }

    /// Whether bucket `number` is that of the group `prefix`.
    fn is_of(&self, versions: &Versions, number: u32, prefix: &[u8]) -> bool {
        let bucket = self.bucket(number);
        let key = versions.key(bucket.latest.load(Ordering::Acquire));
        key[..bucket.prefix_bytes] == *prefix
    }

    fn of_byte(&self, byte: usize) -> Option<u32> {
        let number = self.by_first_byte.get()?[byte].load(Ordering::Acquire);
        (number != NONE).then_some(number)
    }

    fn begin_bucket(&self, key_number: u32, prefix_bytes: usize) -> u32 {
        let number = self.buckets.push(Bucket {
            latest: AtomicU32::new(key_number),
            earliest: key_number,
            prefix_bytes,
            sorted: Mutex::new(None),
        });
        u32::try_from(number).expect("2^32 buckets would take 500 GiB")
    }

    #[inline]
    fn bucket(&self, number: u32) -> &Bucket {
        let bucket = self.buckets.get(number as usize);
        bucket.expect("buckets are never removed")
    }
}

impl Bucket {
    fn chain(&self) -> Chain {
        match self.prefix_bytes {
            0 => Chain::FirstByte,
            _ => Chain::Group,
        }
    }

    #[inline]
    fn add(&self, versions: &Versions, key_number: u32) {
        let earlier = versions.earlier(key_number, self.chain());
        earlier.store(self.latest.load(Ordering::Relaxed), Ordering::Relaxed);
        self.latest.store(key_number, Ordering::Release);
    }

    fn sorted(&self, versions: &Versions) -> Arc<SortedKeys> {
        let latest = self.latest.load(Ordering::Acquire);
        let stored = lock(&self.sorted).clone();
        let known = match stored {
            Some(keys) if keys.latest() >= latest => return keys,
            known => known,
        };
        let end = known.as_ref().map_or(NONE, |keys| keys.latest());
        let earlier = |key_number: &u32| {
            let link = versions.earlier(*key_number, self.chain());
            let earlier = (*key_number != self.earliest).then(|| link.load(Ordering::Relaxed));
            earlier.filter(|earlier| *earlier != end)
        };
        let added = std::iter::successors(Some(latest), earlier);
        let added = sorted(added, self.prefix_bytes, |key_number| {
            versions.key(key_number)
        });
        let keys = Arc::new(match known {
            Some(known) => known.with(versions, &added, latest),
            None => SortedKeys::new(added, latest),
        });
        let mut stored = lock(&self.sorted);
        if stored.as_ref().is_none_or(|other| other.latest() < latest) {
            *stored = Some(Arc::clone(&keys));
        }
        keys
    }
}
