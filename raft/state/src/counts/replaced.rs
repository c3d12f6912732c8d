//! Finds the rows that a put has left behind, without a walk over the other keys (docs/adr/0080).
//!
//! The leader keeps a Bloom filter of the keys that have rows. It queues such a key when a string
//! replaces it or it is deleted, and later seeks its rows. All of this is a hint: `kelp.reclaim`
//! checks each prefix again, and the walk over all collections finds what the queues have missed.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use kelp_redis::layout::{names_rows, owner_of, record_key};
use kelp_redis::{Findings, Kind, orphans_of, visit_collections};

use super::sample::ByHash;
use super::samples::hash_of;
use super::{StateCounts, lock};
use crate::state::StateError;

/// 1 MiB. With a million keys in it, about one other key in thirty matches.
const FILTER_WORDS: usize = 1 << 17;
/// About 50,000 keys: more than clients can fill with rows and replace between two steps.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// The memory of a queued key besides its bytes.
const QUEUED_BYTES: usize = 64;
/// A step ends after so many keys without orphans, each of which has cost a seek.
const MISS_COUNT_MAX: usize = 128;
/// It also ends at about so many prefixes or bytes of them, so that they fit one command.
const FOUND_COUNT_MAX: usize = 512;
const FOUND_BYTES_MAX: usize = 256 << 10;
/// The prefixes of one key that it takes at once. Even those of the longest key fit the command.
const KEY_PREFIXES_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Replaced {
    /// The keys with rows that the last complete walk has seen, and all of `recent`.
    known: Filter,
    /// Those that were written or seen since then.
    recent: Filter,
    has_stepped: bool,
    /// Whether a walk has ended, so that `known` lacks no key.
    is_complete: bool,
    matching: Queue,
    /// The other replaced keys, until the filter is complete.
    unknown: Queue,
}

impl Replaced {
    /// Notes a write or delete of the record at the engine's `key`.
    #[inline]
    pub(super) fn write(&mut self, hash: u64, key: &[u8], record: Option<&Bytes>) {
        match record {
            Some(record) if names_rows(record) => self.add_owner(hash),
            // Only a Redis command writes another type, and that deletes the rows of the old record.
            Some(record) if record.first() != Some(&(Kind::String as u8)) => {}
            _ if self.known.contains(hash) => self.matching.push(hash, key),
            _ if !self.is_complete => self.unknown.push(hash, key),
            _ => {}
        }
    }

    fn add_owner(&mut self, hash: u64) {
        if !self.recent.contains(hash) {
            self.recent.insert(hash);
            self.known.insert(hash);
        }
    }

    fn queued_count(&self) -> usize {
        self.matching.keys.len() + self.unknown.keys.len()
    }
}

impl StateCounts {
    /// Starts or stops noting replaced keys. Returns whether [`StateCounts::find_replaced`] has work.
    pub fn follow_replaced(&self, is_leader: bool) -> bool {
        let replaced = &mut lock(&self.estimates).replaced;
        if !is_leader {
            *replaced = None;
            return false;
        }
        let replaced = replaced.get_or_insert_default();
        !replaced.has_stepped || replaced.queued_count() > 0
    }

    /// Checks the next replaced keys, which may read the disk. Returns prefixes for `kelp.reclaim`,
    /// and whether it has ended at a limit.
    pub fn find_replaced(&self) -> Result<(Vec<Bytes>, bool), StateError> {
        if self.on_replaced(|own| !std::mem::replace(&mut own.has_stepped, true)) {
            // In a state without rows, this completes the filter.
            self.walk_collections(Bytes::new(), 1)?;
        }
        let (mut found, mut bytes, mut miss_count) = (Vec::new(), 0, 0);
        for _ in 0..self.on_replaced(|own| own.queued_count()) {
            let Some(key) =
                self.on_replaced(|own| own.matching.pop().or_else(|| own.unknown.pop()))
            else {
                break;
            };
            // The batch that has queued the key is visible once this lock is free.
            drop(lock(&self.writing));
            let view = self.view();
            let clock = view.clock()?.get();
            let (orphans, has_more) = view
                .redis(0)?
                .read(|store| orphans_of(store, key[1], &key[2..], clock, KEY_PREFIXES_MAX))?;
            let is_unfinished = has_more && !orphans.is_empty();
            miss_count += usize::from(orphans.is_empty());
            bytes += orphans.iter().map(Bytes::len).sum::<usize>();
            found.extend(orphans);
            if is_unfinished {
                self.on_replaced(|own| own.matching.push(hash_of(&key), &key));
            }
            let is_full = found.len() >= FOUND_COUNT_MAX || bytes >= FOUND_BYTES_MAX;
            if is_unfinished || is_full || miss_count == MISS_COUNT_MAX {
                return Ok((found, true));
            }
        }
        Ok((found, false))
    }

    /// A step of the leader's walk over all collections, which also renews the filter. `from` is
    /// empty at first.
    pub fn walk_collections(&self, from: Bytes, count_max: usize) -> Result<Findings, StateError> {
        let view = self.view();
        let clock = view.clock()?.get();
        let mut visit = |prefixes: &[Bytes]| {
            for (database, key, _) in prefixes.iter().filter_map(|prefix| owner_of(prefix)) {
                let hash = hash_of(&record_key(database, &key));
                self.on_replaced(|own| own.add_owner(hash));
            }
        };
        let findings = view
            .redis(0)?
            .read(|store| visit_collections(store, from, clock, count_max, &mut visit))?;
        if findings.next.is_none() {
            self.on_replaced(|own| {
                (own.known, own.is_complete) = (std::mem::take(&mut own.recent), true);
                own.unknown.retain(&own.known);
            });
        }
        Ok(findings)
    }

    fn on_replaced<T: Default>(&self, act: impl FnOnce(&mut Replaced) -> T) -> T {
        let mut estimates = lock(&self.estimates);
        estimates.replaced.as_mut().map_or_default(act)
    }
}

/// A Bloom filter with four bits in one word for each key. An empty one takes no memory.
#[derive(Default)]
struct Filter(Vec<u64>);

impl Filter {
    #[inline]
    fn contains(&self, hash: u64) -> bool {
        let word = self.0.get(Self::index(hash));
        word.is_some_and(|word| Self::bits(hash) & !word == 0)
    }

    fn insert(&mut self, hash: u64) {
        if self.0.is_empty() {
            self.0 = vec![0; FILTER_WORDS];
        }
        self.0[Self::index(hash)] |= Self::bits(hash);
    }

    fn index(hash: u64) -> usize {
        (hash >> 32) as usize % FILTER_WORDS
    }

    fn bits(hash: u64) -> u64 {
        let bit = |shift: u32| 1_u64 << ((hash >> shift) % 64);
        bit(0) | bit(6) | bit(12) | bit(18)
    }
}

/// Distinct keys of records, the oldest first. When it is full, it drops new ones.
#[derive(Default)]
struct Queue {
    keys: VecDeque<Box<[u8]>>,
    hashes: HashSet<u64, ByHash>,
    bytes: usize,
}

impl Queue {
    fn push(&mut self, hash: u64, key: &[u8]) {
        if self.bytes < QUEUE_BYTES_MAX && self.hashes.insert(hash) {
            self.bytes += QUEUED_BYTES + key.len();
            self.keys.push_back(key.into());
        }
    }

    fn pop(&mut self) -> Option<Box<[u8]>> {
        let key = self.keys.pop_front()?;
        self.hashes.remove(&hash_of(&key));
        self.bytes -= QUEUED_BYTES + key.len();
        Some(key)
    }

    fn retain(&mut self, filter: &Filter) {
        for key in std::mem::take(self).keys {
            let hash = hash_of(&key);
            if filter.contains(hash) {
                self.push(hash, &key);
            }
        }
    }
}
