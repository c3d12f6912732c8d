//! The versions of a memtable in write order, with a hash index for point lookups.
//!
//! ```text
//! index slot (hash, position) -> newest version of a key -> previous -> previous ...
//! ```
//!
//! There is one writer at a time. Readers take no lock: a version never changes, and it is complete
//! before a slot points to it.

use std::sync::OnceLock;

use bytes::Bytes;

use super::key::UserKey;
use crate::base::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use crate::entries::internal_key::Trailer;
use crate::entries::key_hash::HashedKey;
use crate::entries::sequence_number::SequenceNumber;

/// The slots of the first index. There may be thousands of nearly empty memtables.
const SLOTS_MIN: usize = 16;

/// Each index is twice as large as the one before; the last has a slot for every 32-bit hash.
const INDEXES_MAX: usize = 29;

/// The position of no version.
const NONE: u32 = u32::MAX;

/// An unused slot.
const EMPTY: u64 = u64::MAX;

/// One write to one key.
pub(super) struct Version {
    pub(super) key: UserKey,
    pub(super) trailer: Trailer,
    pub(super) value: Bytes,
    /// The next older version of the key.
    previous: u32,
    /// The nearest older version whose `ordinal` is 0. An old view of a key that is written often
    /// skips 256 versions per step.
    skip: u32,
    /// The number of older versions, modulo 256.
    ordinal: u8,
}

/// Invariants:
/// - The versions of a key are pushed in ascending sequence order.
/// - The index in use is at most half full and has the newest version of every key.
/// - An outgrown index is kept: it has everything that was published when a reader picked it.
#[derive(Default)]
pub(super) struct Versions {
    all: boxcar::Vec<Version>,
    indexes: [OnceLock<Box<[AtomicU64]>>; INDEXES_MAX],
    index_in_use: AtomicUsize,
    key_count: AtomicUsize,
}

impl Versions {
    /// Adds the newest version of `key`. The caller is the only writer.
    pub(super) fn push(&self, key: Bytes, trailer: Trailer, value: Bytes) {
        let key_count = self.key_count.load(Ordering::Relaxed);
        let hashed = HashedKey::new(&key);
        let (tag, _) = split(hashed.hash);
        let (slot, newest) = self.find(self.index_for(key_count + 1), hashed);
        let (previous, skip, ordinal) = match newest {
            Some((position, older)) if older.ordinal == 0 => (position, position, 1),
            Some((position, older)) => (position, older.skip, older.ordinal.wrapping_add(1)),
            None => {
                self.key_count.store(key_count + 1, Ordering::Relaxed);
                (NONE, NONE, 0)
            }
        };
        let position = self.all.push(Version {
            key: UserKey::new(key),
            trailer,
            value,
            previous,
            skip,
            ordinal,
        });
        let position = u32::try_from(position).expect("2^32 versions would take 400 GiB");
        slot.store(
            u64::from(tag) << 32 | u64::from(position),
            Ordering::Release,
        );
    }

    /// The newest version of `key` at or below `sequence`.
    pub(super) fn newest_at(
        &self,
        key: HashedKey<'_>,
        sequence: SequenceNumber,
    ) -> Option<&Version> {
        let (_, mut version) = self.find(self.index()?, key).1?;
        let is_too_new = |version: &Version| version.trailer.sequence() > sequence;
        while is_too_new(version) {
            let skipped = self.get(version.skip).filter(|older| is_too_new(older));
            version = skipped.or_else(|| self.get(version.previous))?;
        }
        Some(version)
    }

    pub(super) fn key_count(&self) -> usize {
        self.key_count.load(Ordering::Relaxed)
    }

    /// The version at `position`; `None` past the end.
    pub(super) fn get(&self, position: u32) -> Option<&Version> {
        self.all.get(position as usize)
    }

    /// The version at a position that this list has returned.
    pub(super) fn at(&self, position: u32) -> &Version {
        self.get(position).expect("versions are never removed")
    }

    /// The position of each key's newest version, in write order. There must be no writer.
    pub(super) fn newest(&self) -> impl Iterator<Item = u32> + use<> {
        let mut is_newest = vec![false; self.all.count()];
        for used in self.index().into_iter().flat_map(used_slots) {
            is_newest[split(used).1 as usize] = true;
        }
        (0..)
            .zip(is_newest)
            .filter_map(|(position, is_newest)| is_newest.then_some(position))
    }

    /// The slot of `key` and its newest version, or else the free slot for it. Probes linearly.
    fn find<'a>(
        &'a self,
        index: &'a [AtomicU64],
        key: HashedKey<'_>,
    ) -> (&'a AtomicU64, Option<(u32, &'a Version)>) {
        let (wanted, _) = split(key.hash);
        let mut at = wanted as usize;
        loop {
            let slot = &index[at & (index.len() - 1)];
            let (tag, position) = split(slot.load(Ordering::Acquire));
            if position == NONE {
                return (slot, None);
            }
            if tag == wanted {
                let version = self.at(position);
                if version.key.as_slice() == key.bytes {
                    return (slot, Some((position, version)));
                }
            }
            at += 1;
        }
    }

    /// `None` before the first write.
    fn index(&self) -> Option<&[AtomicU64]> {
        let index = &self.indexes[self.index_in_use.load(Ordering::Acquire)];
        index.get().map(|index| &**index)
    }

    /// The index, doubled if `key_count` keys would fill more than half of it.
    fn index_for(&self, key_count: usize) -> &[AtomicU64] {
        let in_use = self.index_in_use.load(Ordering::Relaxed);
        let index = self.indexes[in_use].get_or_init(|| rehashed(&[], SLOTS_MIN));
        if key_count * 2 <= index.len() {
            return index;
        }
        let doubled = rehashed(index, index.len() * 2);
        let doubled = self.indexes[in_use + 1].get_or_init(|| doubled);
        self.index_in_use.store(in_use + 1, Ordering::Release);
        doubled
    }
}

/// A copy of `index` with `slot_count` slots, a power of two.
fn rehashed(index: &[AtomicU64], slot_count: usize) -> Box<[AtomicU64]> {
    let mut slots = vec![EMPTY; slot_count];
    for used in used_slots(index) {
        let mut at = split(used).0 as usize & (slot_count - 1);
        while slots[at] != EMPTY {
            at = (at + 1) & (slot_count - 1);
        }
        slots[at] = used;
    }
    slots.into_iter().map(AtomicU64::new).collect()
}

fn used_slots(index: &[AtomicU64]) -> impl Iterator<Item = u64> {
    let slots = index.iter().map(|slot| slot.load(Ordering::Acquire));
    slots.filter(|slot| *slot != EMPTY)
}

/// The upper and the lower half of a word.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the other half is returned too"
)]
fn split(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}
