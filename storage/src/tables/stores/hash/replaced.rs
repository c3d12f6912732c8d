//! Finds the records that the changes of an update replace.
//!
//! Only the key in a record proves that it is the one to replace. The changes therefore wait here,
//! and their candidates are read together in the order of their addresses.

use std::ops::Range;

use super::HashState;
use super::extent::{Address, Extent};
use super::index::Index;
use super::record::{HEADER_BYTES_MAX, Record};
use crate::base::damage::ReadError;
use crate::entries::key_hash::HashedKey;
use crate::tables::stores::StoreFile;

/// The limit on the memory of waiting changes. It holds those of a large flush.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// Two records this close are read with one call: copying the gap costs about as much as a call.
const GAP_BYTES_MAX: usize = 16 * 1024;

/// The changes whose keys may have a record in the base state.
#[derive(Default)]
pub(super) struct Replacements {
    keys: Vec<u8>,
    changes: Vec<Replacement>,
    /// Each candidate, with the position of its change.
    candidates: Vec<(Address, usize)>,
    /// Counts changes without a candidate too, so that it does not depend on the hash.
    bytes: usize,
}

pub(super) struct Replacement {
    key: Range<usize>,
    pub(super) hash: u64,
    /// The record of the key in the base state.
    pub(super) old: Option<Address>,
    /// The new record; none for a delete.
    pub(super) new: Option<Address>,
}

impl Replacements {
    /// Keeps the change for [`resolve`](Self::resolve); false if `base` certainly lacks the key.
    pub(super) fn add(&mut self, base: &Index, key: HashedKey<'_>, new: Option<Address>) -> bool {
        self.bytes += key.bytes.len() + size_of::<(Replacement, Address, usize)>();
        let (position, count) = (self.changes.len(), self.candidates.len());
        let candidates = base.candidates(key.hash);
        candidates.for_each(|address| self.candidates.push((address, position)));
        if self.candidates.len() == count {
            return false;
        }
        self.changes.push(Replacement {
            key: self.keys.len()..self.keys.len() + key.bytes.len(),
            hash: key.hash,
            old: None,
            new,
        });
        self.keys.extend_from_slice(key.bytes);
        true
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= WAITING_BYTES_MAX
    }

    /// Compares the keys, and returns the changes in the order in which they were added.
    pub(super) fn resolve(mut self, base: &HashState) -> Result<Vec<Replacement>, ReadError> {
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.sort_unstable();
        for same in candidates.chunk_by(|(left, _), (right, _)| left.extent == right.extent) {
            let extent = base.map.extent(same[0].0.extent);
            let gap_max = GAP_BYTES_MAX / extent.slot_bytes + 1;
            for close in same.chunk_by(|(left, _), (right, _)| right.slot - left.slot <= gap_max) {
                if extent.is_shared() {
                    self.compare_shared(&base.file, extent, close)?;
                } else {
                    self.compare_large(&base.file, extent, close)?;
                }
            }
        }
        Ok(self.changes)
    }

    /// `candidates` are ascending and not empty.
    fn compare_shared(
        &mut self,
        file: &StoreFile,
        extent: &Extent,
        candidates: &[(Address, usize)],
    ) -> Result<(), ReadError> {
        let (first, last) = (candidates[0].0, candidates[candidates.len() - 1].0);
        extent.read_slots(file, first.slot..last.slot + 1, |bytes| {
            for &(address, position) in candidates {
                let slot = &bytes[extent.slot_range(address.slot - first.slot)];
                let change = &mut self.changes[position];
                if *extent.record(slot, address.slot)?.key == self.keys[change.key.clone()] {
                    change.old = Some(address);
                }
            }
            Ok(())
        })
    }

    /// Reads the value only if the key differs, which may be damage. An equal key needs no check.
    fn compare_large(
        &mut self,
        file: &StoreFile,
        extent: &Extent,
        candidates: &[(Address, usize)],
    ) -> Result<(), ReadError> {
        for &(address, position) in candidates {
            let change = &mut self.changes[position];
            let key = &self.keys[change.key.clone()];
            let length = extent.slot_bytes.min(HEADER_BYTES_MAX + key.len());
            let start = file.read(extent.offset, length, Ok)?;
            if Record::peek_key(&start) == Some(key) || extent.get(file, 0, key)?.is_some() {
                change.old = Some(address);
            }
        }
        Ok(())
    }
}
