//! The versions of a memtable in write order, with a hash index for point lookups.
//!
//! ```text
//! index slot (hash, position) -> newest version of a key -> previous -> ... -> first version
//!                                          ^------------------------------------------'
//! ```
//!
//! The position of its first version identifies a key, so an overwrite changes no order of keys.
//!
//! There is one writer at a time. Readers take no lock: key and value of a version never change,
//! and it is complete before anything points to it.

use std::hint::black_box;

use bytes::Bytes;

use super::hash_index::HashIndex;
use super::key::UserKey;
use crate::base::sync::atomic::{AtomicU32, Ordering};
use crate::entries::internal_key::Trailer;
use crate::entries::key_hash::HashedKey;
use crate::entries::prefetch::{Hashes, touch};
use crate::entries::sequence_number::SequenceNumber;

/// The position of no version.
pub(super) const NONE: u32 = u32::MAX;

/// Versions that are prefetched together; their cache lines fit the first-level cache.
pub(super) const PREFETCH_COUNT: usize = 32;

/// One write to one key.
pub(super) struct Version {
    pub(super) key: UserKey,
    pub(super) trailer: Trailer,
    pub(super) value: Bytes,
    links: Links,
}

/// The positions of related versions.
enum Links {
    First {
        newest: AtomicU32,
        /// The key that was added before this one, by [`Chain`].
        earlier: [AtomicU32; 2],
    },
    Later {
        first: u32,
        /// The next older version of the key.
        previous: u32,
        /// The nearest older version that is the first or has `ordinal` 0. An old view of a key
        /// that is written often skips 256 versions per step.
        skip: u32,
        /// The number of older versions, modulo 256.
        ordinal: u8,
    },
}

/// A list of keys from the latest to the earliest; see [`Order`](super::order::Order).
#[derive(Clone, Copy)]
pub(super) enum Chain {
    FirstByte,
    Group,
}

/// What a new version was for its key.
pub(super) enum Pushed<'a> {
    /// The first one, at this position.
    First(u32),
    /// The successor of this version.
    Overwrite(&'a Version),
}

/// Invariants:
/// - The versions of a key are pushed in ascending sequence order.
/// - `index` and the first version of every key point to its newest version.
#[derive(Default)]
pub(super) struct Versions {
    all: boxcar::Vec<Version>,
    index: HashIndex,
}

impl Versions {
    /// Adds the newest version of `key`. The caller is the only writer.
    pub(super) fn push(&self, key: UserKey, trailer: Trailer, value: Bytes) -> Pushed<'_> {
        let hashed = HashedKey::new(key.as_slice());
        let matching = |position| Some((position, self.of_key(position, hashed)?));
        let (slot, older) = self.index.entry(hashed.hash, matching);
        let links = match older {
            Some((position, older)) => older.links.of_successor(position),
            None => Links::First {
                newest: AtomicU32::new(NONE),
                earlier: [NONE; 2].map(AtomicU32::new),
            },
        };
        let first = match links {
            Links::First { .. } => None,
            Links::Later { first, .. } => Some(first),
        };
        let position = self.all.push(Version {
            key,
            trailer,
            value,
            links,
        });
        let position = u32::try_from(position).expect("2^32 versions would take 400 GiB");
        slot.set(position);
        let Some((first, (_, older))) = first.zip(older) else {
            return Pushed::First(position);
        };
        let (newest, _) = self.at(first).first_links();
        newest.store(position, Ordering::Release);
        Pushed::Overwrite(older)
    }

    /// Loads what `push` will need for the first [`PREFETCH_COUNT`] keys into the CPU cache. Each push
    /// would wait for memory three times; the loads of a short loop wait in parallel.
    pub(super) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let mut hashes = [0; PREFETCH_COUNT];
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = HashedKey::new(key).hash;
        }
        let newest = hashes.map(|hash| self.index.first_candidate(hash).unwrap_or(NONE));
        let load = |position: u32| {
            let version = self.all.get(position as usize)?;
            black_box((version.key.as_slice().len(), version.value.len()));
            match version.links {
                Links::First { .. } => None,
                Links::Later { first, .. } => Some(first),
            }
        };
        black_box(newest.map(load).map(|first| first.and_then(load)));
    }

    /// Like `prefetch`, for lookups. It takes out the hashes of the keys that it has found.
    pub(super) fn prefetch_lookups(&self, hashes: &mut Hashes) {
        // Whether a key is found cannot be predicted, so the slots are loaded before that is asked.
        black_box(hashes.map(|hash| self.index.first_candidate(hash?)));
        let found = hashes.map(|hash| self.all.get(self.index.likely(hash?)? as usize));
        for (hash, version) in hashes.iter_mut().zip(found) {
            if let Some(version) = version {
                black_box(version.key.as_slice().first().copied());
                touch(&version.value);
                *hash = None;
            }
        }
    }

    /// The newest version of `key` at or below `sequence`.
    #[inline]
    pub(super) fn newest_at(
        &self,
        key: HashedKey<'_>,
        sequence: SequenceNumber,
    ) -> Option<&Version> {
        let matching = |position| Some((position, self.of_key(position, key)?));
        let newest = self.index.get(key.hash, matching)?;
        self.back_to(newest, sequence).map(|(_, version)| version)
    }

    /// Like `newest_at`, with the position, for the key whose first version is at `first`.
    #[inline]
    pub(super) fn newest_from(
        &self,
        first: u32,
        sequence: SequenceNumber,
    ) -> Option<(u32, &Version)> {
        let version = self.at(first);
        let newest = match version.first_links().0.load(Ordering::Acquire) {
            NONE => (first, version),
            position => (position, self.at(position)),
        };
        self.back_to(newest, sequence)
    }

    /// The link in `chain` of the key whose first version is at `first`.
    pub(super) fn earlier(&self, first: u32, chain: Chain) -> &AtomicU32 {
        &self.at(first).first_links().1[chain as usize]
    }

    pub(super) fn key_count(&self) -> usize {
        self.index.len()
    }

    /// The version at a position that this list has returned.
    #[inline]
    pub(super) fn at(&self, position: u32) -> &Version {
        let version = self.all.get(position as usize);
        version.expect("versions are never removed")
    }

    /// The key of the version at `position`.
    #[inline]
    pub(super) fn key(&self, position: u32) -> &[u8] {
        self.at(position).key.as_slice()
    }

    /// The position of each key's newest version, in write order. There must be no writer.
    pub(super) fn newest(&self) -> impl Iterator<Item = u32> + use<> {
        let mut is_newest = vec![false; self.all.count()];
        for position in self.index.numbers() {
            is_newest[position as usize] = true;
        }
        (0..)
            .zip(is_newest)
            .filter_map(|(position, is_newest)| is_newest.then_some(position))
    }

    /// The version at `position`, if it is one of `key`.
    #[inline]
    fn of_key(&self, position: u32, key: HashedKey<'_>) -> Option<&Version> {
        let version = self.at(position);
        (version.key.as_slice() == key.bytes).then_some(version)
    }

    /// Goes from a version to the first at or below `sequence`.
    #[inline]
    fn back_to<'a>(
        &'a self,
        (mut position, mut version): (u32, &'a Version),
        sequence: SequenceNumber,
    ) -> Option<(u32, &'a Version)> {
        let is_too_new = |version: &Version| version.trailer.sequence() > sequence;
        while is_too_new(version) {
            let Links::Later { previous, skip, .. } = version.links else {
                return None;
            };
            position = if is_too_new(self.at(skip)) {
                skip
            } else {
                previous
            };
            version = self.at(position);
        }
        Some((position, version))
    }
}

impl Version {
    /// The position of the newest version, or [`NONE`] if it is this one, and the chain links.
    #[inline]
    fn first_links(&self) -> (&AtomicU32, &[AtomicU32; 2]) {
        match &self.links {
            Links::First { newest, earlier } => (newest, earlier),
            Links::Later { .. } => unreachable!("a key is identified by its first version"),
        }
    }
}

impl Links {
    /// The links of the version that follows this one, which is at `position`.
    fn of_successor(&self, position: u32) -> Self {
        let (first, skip, ordinal) = match *self {
            Self::First { .. } => (position, position, 1),
            Self::Later {
                first, ordinal: 0, ..
            } => (first, position, 1),
            Self::Later {
                first,
                skip,
                ordinal,
                ..
            } => (first, skip, ordinal.wrapping_add(1)),
        };
        Self::Later {
            first,
            previous: position,
            skip,
            ordinal,
        }
    }
}
