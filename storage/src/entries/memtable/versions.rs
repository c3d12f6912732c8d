//! The versions of a memtable, and the two ways to the newest one of a key.
//!
//! ```text
//! index slot (hash, position) -.
//!                               >- newest version of a key -> previous -> ... -> first version
//! key number ------------------'
//! ```
//!
//! Its number identifies a key, so an overwrite changes no order of keys. While each write has a
//! higher key than the one before, the numbers are in key order and a lookup searches them by halves.
//! The index is built by the first other write, or once lookups have cost as much as it does.
//!
//! There is one writer at a time. Readers wait for no lock: a version never changes, and it is
//! complete before anything points to it.

use std::cmp::Ordering::{Equal, Greater, Less};

use super::arena::{Arena, ArenaEnd, Links, NewVersion, Version};
use super::hash_index::HashIndex;
use super::key_list::KeyList;
use crate::base::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use crate::base::sync::{Mutex, MutexGuard, lock};
use crate::entries::key_hash::HashedKey;
use crate::entries::prefetch::Hashes;
use crate::entries::sequence_number::SequenceNumber;

/// The position of no version, and the number of no key.
pub(super) const NONE: u32 = u32::MAX;

/// Versions that are prefetched together; their cache lines fit the first-level cache.
pub(super) const PREFETCH_COUNT: usize = 16;

/// The cache lines after the first that a short row has. The processor continues a longer one itself.
pub(super) const ROW_LINES: usize = 3;

/// One search by halves takes about as long as adding so many keys to the index.
const KEYS_PER_SEARCH: u32 = 16;

/// A list of keys from the latest to the earliest; see [`Order`](super::order::Order).
#[derive(Clone, Copy)]
pub(super) enum Chain {
    FirstByte,
    Group,
}

/// What a new version was for its key.
pub(super) enum Pushed {
    /// The first one of the key with this number.
    First(u32),
    /// The successor of a version whose value has this length.
    Overwrite(usize),
}

/// Invariants:
/// - The versions of a key are pushed in ascending sequence order.
/// - `keys`, and `index` if `is_indexed`, point to the newest version of each key.
/// - Each key has one version, and the numbers are in key order, for the keys that were added
///   before `is_indexed` was set.
#[derive(Default)]
pub(super) struct Versions {
    arena: Arena,
    keys: KeyList,
    index: HashIndex,
    is_indexed: AtomicBool,
    search_count: AtomicU32,
    /// Held for writes, and to build the index.
    end: Mutex<End>,
}

#[derive(Default)]
struct End {
    arena: ArenaEnd,
    /// The start of the highest key and the position of its version, while there is no index.
    highest: Option<(Option<u128>, u32)>,
}

/// The right to add versions.
pub(super) struct VersionWriter<'a> {
    versions: &'a Versions,
    end: MutexGuard<'a, End>,
}

impl VersionWriter<'_> {
    /// Adds the newest version of a key. `hash` is that of the key, if the caller has it.
    #[inline]
    pub(super) fn push(&mut self, new: NewVersion<'_>, hash: Option<u64>) -> Pushed {
        let (versions, end) = (self.versions, &mut *self.end);
        let start = || new.key.first_chunk().copied().map(u128::from_be_bytes);
        let is_lower = |(known, position): (Option<u128>, u32)| {
            known.is_some() && known < start() || versions.at(position).key() < new.key
        };
        let (slot, older) = if versions.ascends() && end.highest.is_none_or(is_lower) {
            (None, None)
        } else {
            if versions.ascends() {
                versions.build_index(end);
            }
            let hash = hash.unwrap_or_else(|| HashedKey::new(new.key).hash);
            let matching = |position| versions.of_key(position, new.key);
            let (slot, older) = versions.index.entry(hash, matching);
            (Some(slot), older)
        };
        let links = older.map_or_else(|| first_links(versions.keys.len()), links_after);
        let position = versions.arena.push(&mut end.arena, new, links);
        match slot {
            Some(slot) => slot.set(position),
            None => end.highest = Some((start(), position)),
        }
        let Some(older) = older else {
            versions.keys.push(position);
            return Pushed::First(links.key_number);
        };
        let key = versions.keys.at(links.key_number);
        key.newest.store(position, Ordering::Release);
        Pushed::Overwrite(older.value().len())
    }
}

impl Versions {
    /// An empty list that will probably get `key_count` keys.
    pub(super) fn expecting(key_count: usize) -> Self {
        Self {
            index: HashIndex::expecting(key_count),
            ..Self::default()
        }
    }

    /// See [`ArenaEnd`] for `wants_huge_pages`.
    #[inline]
    pub(super) fn writer(&self, wants_huge_pages: bool, is_large_batch: bool) -> VersionWriter<'_> {
        let mut end = lock(&self.end);
        end.arena.wants_huge_pages = wants_huge_pages;
        end.arena.is_large_batch = is_large_batch;
        VersionWriter {
            versions: self,
            end,
        }
    }

    /// Whether the numbers of all keys so far are known to be in key order.
    #[inline]
    pub(super) fn ascends(&self) -> bool {
        !self.is_indexed.load(Ordering::Acquire)
    }

    /// Begins to load the index slot of `key`, and returns its hash. `None` if there is no index.
    #[inline]
    pub(super) fn prefetch_slot(&self, key: &[u8]) -> Option<u64> {
        let hash = (!self.ascends()).then(|| HashedKey::new(key).hash)?;
        self.index.prefetch(hash);
        Some(hash)
    }

    /// Begins to load the version that the index has for `hash`. Returns false if it has none.
    #[inline]
    pub(super) fn prefetch_version(&self, hash: u64, line_count: usize) -> bool {
        let prefetch = |position| self.at(position).prefetch(line_count);
        self.index.likely(hash).map(prefetch).is_some()
    }

    /// Prepares lookups, and takes out the hashes of the keys that it has found.
    pub(super) fn prefetch_lookups(&self, hashes: &mut Hashes) {
        for hash in hashes.iter().flatten() {
            self.index.prefetch(*hash);
        }
        for hash in hashes {
            hash.take_if(|hash| self.prefetch_version(*hash, ROW_LINES));
        }
    }

    /// The newest version of `key` at or below `sequence`.
    #[inline]
    pub(super) fn newest_at(
        &self,
        key: HashedKey<'_>,
        sequence: SequenceNumber,
    ) -> Option<Version<'_>> {
        // Before `ascends`, which then holds for so many keys.
        let last = self.keys.len().checked_sub(1)?;
        let newest = if self.ascends() {
            self.at(self.search(key.bytes, last)?)
        } else {
            let matching = |position| self.of_key(position, key.bytes);
            self.index.get(key.hash, matching)?
        };
        self.back_to(newest, sequence)
    }

    /// The newest version of the key with this number.
    #[inline]
    pub(super) fn newest(&self, number: u32) -> Version<'_> {
        self.at(self.newest_position(number))
    }

    /// The position of each key's newest version, by key number.
    pub(super) fn newest_positions(&self) -> impl ExactSizeIterator<Item = u32> {
        (0..self.keys.len()).map(|number| self.newest_position(number))
    }

    /// Goes from a version to the first at or below `sequence`.
    #[inline]
    pub(super) fn back_to<'a>(
        &'a self,
        version: Version<'a>,
        sequence: SequenceNumber,
    ) -> Option<Version<'a>> {
        if version.trailer().sequence() <= sequence {
            return Some(version);
        }
        Some(self.at(self.older_position(version.position, sequence)?))
    }

    /// The link in `chain` of the key with this number.
    #[inline]
    pub(super) fn earlier(&self, number: u32, chain: Chain) -> &AtomicU32 {
        &self.keys.at(number).earlier[chain as usize]
    }

    #[inline]
    pub(super) fn key_count(&self) -> usize {
        self.keys.len() as usize
    }

    #[inline]
    pub(super) fn at(&self, position: u32) -> Version<'_> {
        self.arena.at(position)
    }

    /// The key with this number.
    #[inline]
    pub(super) fn key(&self, number: u32) -> &[u8] {
        self.newest(number).key()
    }

    #[inline]
    fn newest_position(&self, number: u32) -> u32 {
        self.keys.at(number).newest.load(Ordering::Acquire)
    }

    /// The version at `position`, if it is one of `key`.
    #[inline]
    fn of_key(&self, position: u32, key: &[u8]) -> Option<Version<'_>> {
        let version = self.at(position);
        (version.key() == key).then_some(version)
    }

    #[inline(never)]
    fn older_position(&self, mut position: u32, sequence: SequenceNumber) -> Option<u32> {
        let is_too_new = |position| self.at(position).trailer().sequence() > sequence;
        while is_too_new(position) {
            position = match self.at(position).links() {
                Links { previous: NONE, .. } => return None,
                Links { skip, .. } if is_too_new(skip) => skip,
                Links { previous, .. } => previous,
            };
        }
        Some(position)
    }

    /// The position of the newest version of `key` among the ascending keys up to number `last`.
    #[inline(never)]
    fn search(&self, key: &[u8], last: u32) -> Option<u32> {
        if key > self.key(last) || key < self.key(0) {
            return None;
        }
        if self.search_count.fetch_add(1, Ordering::Relaxed) > last / KEYS_PER_SEARCH
            && let Ok(mut end) = self.end.try_lock()
            && self.ascends()
        {
            self.build_index(&mut end);
        }
        let mut numbers = 0..last + 1;
        while !numbers.is_empty() {
            let middle = numbers.start.midpoint(numbers.end);
            let version = self.newest(middle);
            match version.key().cmp(key) {
                Less => numbers.start = middle + 1,
                Greater => numbers.end = middle,
                Equal => return Some(version.position),
            }
        }
        None
    }

    #[cold]
    fn build_index(&self, end: &mut End) {
        self.index.reserve(self.key_count());
        for position in self.newest_positions() {
            let hash = HashedKey::new(self.at(position).key()).hash;
            let (slot, _) = self.index.entry(hash, |_| None::<()>);
            slot.set(position);
        }
        end.highest = None;
        self.is_indexed.store(true, Ordering::Release);
    }
}

fn first_links(key_number: u32) -> Links {
    Links {
        key_number,
        previous: NONE,
        skip: NONE,
        ordinal: 0,
    }
}

/// The links of the version that follows `older`.
#[inline]
fn links_after(older: Version<'_>) -> Links {
    let (links, previous) = (older.links(), older.position);
    Links {
        key_number: links.key_number,
        previous,
        skip: match links.ordinal {
            0 => previous,
            _ => links.skip,
        },
        ordinal: links.ordinal.wrapping_add(1),
    }
}
