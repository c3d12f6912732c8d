//! Gives the changes of an update their index entries, and finds the records that they replace.
//!
//! Only the key in a record proves that it is the one to replace. The changes therefore wait here,
//! and their candidates are read together in the order of their addresses.

use std::ops::Range;

use super::HashState;
use super::extent::{Address, Extent};
use super::index::{Batch, Index};
use crate::base::codec::short;
use crate::base::damage::ReadError;
use crate::entries::key_hash::HashedKey;
use crate::tables::stores::StoreFile;

/// The limit on the memory of waiting changes. It holds those of a memtable of the default size.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// The limit while the base state is empty, so that no read is saved by waiting.
const FIRST_WAITING_BYTES_MAX: usize = 2 << 20;

/// Two records this close are read with one call: copying the gap costs about as much as a call.
const GAP_BYTES_MAX: usize = 16 * 1024;

/// The changes that the index does not have yet.
#[derive(Default)]
pub(super) struct Replacements {
    keys: Vec<u8>,
    changes: Batch<Waiting>,
    /// Assumes a candidate for each change, so that it does not depend on the hash.
    bytes: usize,
}

struct Waiting {
    key: Range<u32>,
    /// The packed address of the new record, or [`DELETED`].
    new: u64,
}

const DELETED: u64 = u64::MAX;

/// The packed address of a record, and the hash and the change that may replace it.
type Candidate<'a> = (u64, &'a (u64, Waiting));

/// The hash and the address of a record that is replaced.
type Replaced = (u64, Address);

impl Replacements {
    /// Keeps a change for [`resolve`](Self::resolve). A delete has no `new` record.
    #[inline]
    pub(super) fn add(&mut self, index: &Index, key: HashedKey<'_>, new: Option<Address>) {
        self.bytes += key.bytes.len() + size_of::<(u64, Waiting, Candidate<'_>)>();
        let start = short(self.keys.len());
        self.keys.extend_from_slice(key.bytes);
        let change = Waiting {
            key: start..short(self.keys.len()),
            new: new.map_or(DELETED, Address::pack),
        };
        index.push(&mut self.changes, key.hash, change);
    }

    #[inline]
    pub(super) fn is_full(&self, base: &HashState) -> bool {
        self.bytes >= WAITING_BYTES_MAX
            || (base.root.entries == 0 && self.bytes >= FIRST_WAITING_BYTES_MAX)
    }

    /// Updates `index`, and gives `free` the replaced records of `base` in ascending order.
    pub(super) fn resolve(
        self,
        base: &HashState,
        index: &Index,
        mut free: impl FnMut(Address),
    ) -> Result<(), ReadError> {
        let mut candidates: Vec<Candidate<'_>> = Vec::new();
        let new = |own: &Waiting| (own.new != DELETED).then(|| Address::unpack(own.new));
        index.insert_all(&self.changes, new, |change, old| {
            candidates.push((old.pack(), change));
        });
        candidates.sort_unstable_by_key(|(packed, _)| *packed);
        candidates.retain(|own| base.map.is_live(address(own)));
        for same in candidates.chunk_by(|left, right| address(left).extent == address(right).extent)
        {
            let extent = base.map.extent(address(&same[0]).extent);
            let gap_max = GAP_BYTES_MAX / extent.slot_bytes + 1;
            for close in
                same.chunk_by(|left, right| address(right).slot - address(left).slot <= gap_max)
            {
                let mut replaced = self.compare(&base.file, extent, close)?;
                // An older state may have had the same key in the same slot.
                replaced.dedup();
                index.note_replaced(&replaced);
                for (_, address) in replaced {
                    free(address);
                }
            }
        }
        Ok(())
    }

    /// The `candidates` that have the keys of their changes. They are ascending and not empty.
    fn compare(
        &self,
        file: &StoreFile,
        extent: &Extent,
        candidates: &[Candidate<'_>],
    ) -> Result<Vec<Replaced>, ReadError> {
        let if_equal = |candidate: &Candidate<'_>, key: &[u8]| {
            let (hash, change) = candidate.1;
            let own = &self.keys[change.key.start as usize..change.key.end as usize];
            (own == key).then(|| (*hash, address(candidate)))
        };
        if !extent.is_shared() {
            let head = extent.read_head(file)?;
            return Ok(candidates
                .iter()
                .filter_map(|own| if_equal(own, &head.key))
                .collect());
        }
        let (first, last) = (
            address(&candidates[0]),
            address(&candidates[candidates.len() - 1]),
        );
        extent.read_slots(file, first.slot..last.slot + 1, |bytes| {
            let mut replaced = Vec::with_capacity(candidates.len());
            for candidate in candidates {
                let slot = address(candidate).slot;
                let record = extent.record(&bytes[extent.slot_range(slot - first.slot)], slot)?;
                replaced.extend(if_equal(candidate, record.key));
            }
            Ok(replaced)
        })
    }
}

fn address(candidate: &Candidate<'_>) -> Address {
    Address::unpack(candidate.0)
}
