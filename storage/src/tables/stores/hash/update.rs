//! Builds the next state: fills extents in memory, and writes each to free pages when it is full.
//!
//! An update changes its own copies of the map and the free space, and removes no index entry that a
//! state needs, so dropping it loses nothing. What it writes depends on the order of the changes, but
//! not on their hashes.

mod shrink;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::HashState;
use super::extent::{Address, EXTENT_BYTES_MAX, Extent, slot_bytes_for, slot_count_max};
use super::index::Index;
use super::map::{Map, Target};
use super::output::Output;
use super::record::{RECORD_BYTES_MAX, Record, toggle_mask};
use super::replaced::Replacements;
use super::space::{PAGE_BYTES, Space};
use crate::base::error::StorageError;
use crate::base::limits::KEY_BYTES_MAX;
use crate::disk::vfs::VfsFile;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::tables::stores::{DATA_START, Root, State, Update};

pub(super) struct HashUpdate {
    base: Arc<HashState>,
    edition: u64,
    /// Set by the first change.
    index: Option<Arc<Index>>,
    map: Map,
    space: Space,
    output: Output,
    /// The extent that takes the next record of each size class.
    open: BTreeMap<usize, OpenExtent>,
    /// For each size class, the lowest number of an extent that may still be refilled.
    refill_from: BTreeMap<usize, u32>,
    /// Whether new records fill the free slots of sparse extents.
    refills: bool,
    replacements: Replacements,
    /// The extents of the base state whose pages the new state does not need.
    retired: Vec<u32>,
    /// The head of the current record.
    head: Vec<u8>,
    has_failed: bool,
}

/// An extent that is being filled. It has a record of this update, so it never becomes empty.
struct OpenExtent {
    number: u32,
    free_slot: usize,
    /// The slots, with checks that have no mask yet.
    bytes: Vec<u8>,
}

impl HashUpdate {
    pub(super) fn new(base: Arc<HashState>, output: Arc<dyn VfsFile>) -> Self {
        let mut space = base.space.clone();
        space.reclaim(&base.file);
        Self {
            edition: base.root.edition + 1,
            index: None,
            map: base.map.clone(),
            space,
            output: Output::new(Arc::clone(&base.file), output),
            open: BTreeMap::new(),
            refill_from: BTreeMap::new(),
            refills: true,
            replacements: Replacements::default(),
            retired: Vec::new(),
            head: Vec::new(),
            has_failed: false,
            base,
        }
    }

    fn change(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        let new = match kind {
            Kind::Delete => None,
            Kind::Put | Kind::PutUntil => Some(self.store(Record { kind, key, value })?),
        };
        let index = begun(&mut self.index, &self.base)?;
        self.replacements.add(index, HashedKey::new(key), new);
        if self.replacements.is_full(&self.base) {
            self.free_replaced()?;
        }
        Ok(())
    }

    /// Puts a record into a free slot.
    fn store(&mut self, record: Record<'_>) -> Result<Address, StorageError> {
        self.head.clear();
        record.encode_head(&mut self.head);
        let (_, rest) = record.split_value();
        let (key_bytes, bytes) = (record.key.len(), self.head.len() + rest.len());
        assert!(key_bytes <= KEY_BYTES_MAX, "a key has {key_bytes} bytes");
        assert!(bytes <= RECORD_BYTES_MAX, "a record has {bytes} bytes");
        let slot_bytes = slot_bytes_for(bytes);
        if slot_count_max(slot_bytes) == 1 {
            return self.store_large(slot_bytes, rest);
        }
        if !self.open.contains_key(&slot_bytes) {
            let open = self.open_extent(slot_bytes)?;
            self.open.insert(slot_bytes, open);
        }
        let open = self.open.get_mut(&slot_bytes).expect("it was opened");
        let address = Address::new(open.number, open.free_slot);
        let slot = &mut open.bytes[address.slot * slot_bytes..][..bytes];
        let (head, value) = slot.split_at_mut(self.head.len());
        head.copy_from_slice(&self.head);
        value.copy_from_slice(rest);
        self.map.occupy(address);
        if let Some(slot) = self.map.extent(open.number).next_free(address.slot) {
            open.free_slot = slot;
        } else {
            let full = self.open.remove(&slot_bytes).expect("it was opened");
            self.write_extent(full)?;
        }
        Ok(address)
    }

    /// Writes the current record as an extent of its own.
    fn store_large(&mut self, slot_bytes: usize, value: &[u8]) -> Result<Address, StorageError> {
        let offset = self.space.allocate(slot_bytes);
        let mut extent = Extent::new(slot_bytes, self.edition);
        extent.place(&self.base.file, offset, &self.head);
        toggle_mask(&mut self.head, extent.mask(0));
        self.output.write(offset, &[&self.head, value])?;
        let address = Address::new(self.map.add(extent), 0);
        self.map.occupy(address);
        Ok(address)
    }

    /// Begins a copy of a sparse extent of the class, or else a new extent.
    fn open_extent(&mut self, slot_bytes: usize) -> Result<OpenExtent, StorageError> {
        let mut bytes = vec![0; EXTENT_BYTES_MAX];
        let number = if let Some(number) = self.next_to_refill(slot_bytes) {
            let extent = self.map.extent(number);
            extent.read(&self.base.file, |stored| {
                for slot in extent.live_slots() {
                    let range = extent.slot_range(slot);
                    extent.record(&stored[range.clone()], slot)?;
                    bytes[range.clone()].copy_from_slice(&stored[range.clone()]);
                    toggle_mask(&mut bytes[range], extent.mask(slot));
                }
                Ok(())
            })?;
            self.retire(number);
            self.map.extent_mut(number).reopen(self.edition);
            number
        } else {
            self.map.add(Extent::new(slot_bytes, self.edition))
        };
        let free_slot = self.map.extent(number).next_free(0);
        Ok(OpenExtent {
            number,
            free_slot: free_slot.expect("half of the slots are free"),
            bytes,
        })
    }

    /// The next sparse extent of the class that this update has not written.
    fn next_to_refill(&mut self, slot_bytes: usize) -> Option<u32> {
        if !self.refills {
            return None;
        }
        let from = self.refill_from.entry(slot_bytes).or_default();
        for number in self.map.sparse_from(slot_bytes, *from) {
            *from = number + 1;
            if self.map.extent(number).edition < self.edition {
                return Some(number);
            }
        }
        None
    }

    fn write_extent(&mut self, open: OpenExtent) -> Result<(), StorageError> {
        let (file, mut bytes) = (&self.base.file, open.bytes);
        let extent = self.map.extent_mut(open.number);
        extent.trim();
        bytes.truncate(extent.bytes().next_multiple_of(PAGE_BYTES));
        extent.place(file, self.space.allocate(bytes.len()), &bytes);
        for slot in extent.live_slots() {
            toggle_mask(&mut bytes[extent.slot_range(slot)], extent.mask(slot));
        }
        self.output.write(extent.offset, &[&bytes])?;
        extent.cache(file, bytes.into_boxed_slice().into());
        self.map.classify(open.number);
        Ok(())
    }

    /// Gives the waiting changes their index entries, and frees the slots of the old records.
    fn free_replaced(&mut self) -> Result<(), StorageError> {
        let base = Arc::clone(&self.base);
        let index = Arc::clone(begun(&mut self.index, &base)?);
        std::mem::take(&mut self.replacements).resolve(&base, &index, |old| {
            if self.map.vacate(old) {
                self.retire(old.extent);
            }
        })?;
        Ok(())
    }

    /// Gives back the pages of an extent of the base state.
    fn retire(&mut self, number: u32) {
        let extent = self.base.map.extent(number);
        let editions = extent.edition..self.edition;
        self.space.retire(extent.pages(), editions);
        self.retired.push(number);
    }
}

impl Update for HashUpdate {
    fn apply(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        let result = self.change(key, kind, value);
        self.has_failed |= result.is_err();
        result
    }

    fn finish(mut self: Box<Self>) -> Result<Arc<dyn State>, StorageError> {
        assert!(!self.has_failed, "a failed update must be dropped");
        self.free_replaced()?;
        let index = Arc::clone(begun(&mut self.index, &self.base)?);
        for open in std::mem::take(&mut self.open).into_values() {
            self.write_extent(open)?;
        }
        let file = Arc::clone(&self.base.file);
        let detail = self.map.write(&mut Target {
            file: &file,
            space: &mut self.space,
            output: &mut self.output,
            edition: self.edition,
        })?;
        self.output.flush()?;
        for number in &self.retired {
            self.base.map.extent(*number).uncache(&file);
        }
        let file_bytes = self.space.file_bytes();
        let root = Root {
            edition: self.edition,
            file_bytes,
            used_bytes: file_bytes.min(DATA_START + self.map.used_bytes()),
            entries: self.map.live_count(),
            detail,
        };
        Ok(Arc::new(HashState {
            _pin: file.pin(self.edition),
            file,
            root,
            index: index.finish_update(self.edition, &self.map).into(),
            map: self.map,
            space: self.space,
        }))
    }
}

/// The `index` of an update of `base`. The first call may have to build it.
#[inline]
fn begun<'a>(
    index: &'a mut Option<Arc<Index>>,
    base: &HashState,
) -> Result<&'a Arc<Index>, StorageError> {
    Ok(match index {
        Some(index) => index,
        None => index.insert(
            base.index()?
                .begin_update(&base.file, base.root.edition, &base.map),
        ),
    })
}
