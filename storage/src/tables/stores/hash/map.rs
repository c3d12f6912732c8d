//! The map: where each extent is, and which of its slots are live.
//!
//! ```text
//! root --> directory (two copies) --> one block for each group of extents --> extents
//! ```
//!
//! Each reference carries the checksum of what it refers to. An update writes the blocks of the
//! groups that it changed, and the directory. A clone shares the unchanged groups.

mod load;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::extent::{Address, Extent};
use super::output::Output;
use super::space::{PAGE_BYTES, Space, pages};
use crate::base::codec::{Reader, index, long, short};
use crate::base::damage::ReadError;
use crate::base::error::StorageError;
use crate::tables::stores::StoreFile;

pub(super) use load::{Loader, load};

/// The block of this many extents fits one page unless their records are under 80 bytes.
const GROUP_EXTENTS: usize = 32;

/// Without the directory a repair could save nothing, so it is stored twice.
const DIRECTORY_COPIES: usize = 2;

/// Invariants:
/// - Each extent has a live slot, except while an update gives it its first record.
/// - `sparse` has the extents that are sparse, except those that an update is filling.
#[derive(Clone, Default)]
pub(super) struct Map {
    groups: Vec<Arc<Group>>,
    directory: Reference,
    /// The size class and the number of the extents whose free slots are worth filling.
    sparse: BTreeSet<(usize, u32)>,
    /// The groups that have an unused number.
    incomplete: BTreeSet<usize>,
    /// The groups that differ from their blocks.
    changed: Vec<usize>,
    live_count: u64,
    live_bytes: u64,
}

#[derive(Clone, Default)]
struct Group {
    /// At most `GROUP_EXTENTS`; the missing numbers are unused.
    extents: Vec<Option<Extent>>,
    block: Reference,
    is_changed: bool,
}

/// The place and the checksum of a block or of the directory. An empty one has no pages.
#[derive(Clone, Copy, Default)]
pub(super) struct Reference {
    offset: u64,
    bytes: usize,
    check: u32,
    /// The update that wrote it; 0 if that is not known. It is not stored.
    edition: u64,
}

/// What writing the map needs of an update.
pub(super) struct Target<'a> {
    pub(super) file: &'a StoreFile,
    pub(super) space: &'a mut Space,
    pub(super) output: &'a mut Output,
    pub(super) edition: u64,
}

impl Map {
    pub(super) fn live_count(&self) -> u64 {
        self.live_count
    }

    /// About the length of the extents and the map, were no slot free.
    pub(super) fn used_bytes(&self) -> u64 {
        let map_pages = 1 + DIRECTORY_COPIES + index(self.live_bytes >> 21);
        let bytes = self.live_bytes.next_multiple_of(long(PAGE_BYTES));
        bytes + long(map_pages * PAGE_BYTES) * self.live_count.min(1)
    }

    /// An extent that exists.
    #[inline]
    pub(super) fn extent(&self, number: u32) -> &Extent {
        let (group, position) = split(number);
        let extent = self.groups[group].extents[position].as_ref();
        extent.expect("the extent has a live slot")
    }

    /// An extent that may not exist.
    #[inline]
    pub(super) fn find(&self, number: u32) -> Option<&Extent> {
        let (group, position) = split(number);
        self.groups.get(group)?.extents.get(position)?.as_ref()
    }

    /// Whether any address has a record.
    #[inline]
    pub(super) fn is_live(&self, address: Address) -> bool {
        self.find(address.extent)
            .is_some_and(|extent| extent.has_record(address.slot))
    }

    /// The first record from `first` on.
    pub(super) fn next_live(&self, first: Address) -> Option<(Address, &Extent)> {
        self.extents_from(first.extent)
            .find_map(|(number, extent)| {
                let from = if number == first.extent {
                    first.slot
                } else {
                    0
                };
                Some((Address::new(number, extent.next_live(from)?), extent))
            })
    }

    /// An address after all records.
    pub(super) fn end(&self) -> Address {
        Address::new(join(self.groups.len(), 0), 0)
    }

    pub(super) fn extents(&self) -> impl Iterator<Item = (u32, &Extent)> {
        self.extents_from(0)
    }

    /// The extents from number `first` on, in the order of their numbers.
    pub(super) fn extents_from(&self, first: u32) -> impl Iterator<Item = (u32, &Extent)> {
        let groups = self.groups.iter().enumerate().skip(split(first).0);
        let extents = groups.flat_map(|(at, group)| {
            let entries = group.extents.iter().enumerate();
            entries.filter_map(move |(position, entry)| Some((join(at, position), entry.as_ref()?)))
        });
        extents.skip_while(move |(number, _)| *number < first)
    }

    /// The stored part with this position: the copies of the directory, then the blocks.
    pub(super) fn part(&self, position: usize) -> Option<(Reference, usize)> {
        match position.checked_sub(DIRECTORY_COPIES) {
            None => Some((self.directory, position)),
            Some(group) => Some((self.groups.get(group)?.block, 0)),
        }
    }

    /// The numbers of the sparse extents of a class, from `first` on.
    pub(super) fn sparse_from(&self, slot_bytes: usize, first: u32) -> impl Iterator<Item = u32> {
        let class = (slot_bytes, first)..=(slot_bytes, u32::MAX);
        self.sparse.range(class).map(|(_, number)| *number)
    }

    /// Adds an extent without records under the lowest unused number.
    pub(super) fn add(&mut self, extent: Extent) -> u32 {
        let at = self.incomplete.pop_first().unwrap_or_else(|| {
            self.groups.push(Arc::default());
            self.groups.len() - 1
        });
        let group = self.group_mut(at);
        group.extents.resize(GROUP_EXTENTS, None);
        let position = group.extents.iter().position(Option::is_none);
        let position = position.expect("the group has an unused number");
        group.extents[position] = Some(extent);
        if group.is_incomplete() {
            self.incomplete.insert(at);
        }
        join(at, position)
    }

    /// An extent that exists. Its slots are changed only by `occupy` and `vacate`.
    pub(super) fn extent_mut(&mut self, number: u32) -> &mut Extent {
        let (group, position) = split(number);
        let extent = self.group_mut(group).extents[position].as_mut();
        extent.expect("the extent has a live slot")
    }

    /// Marks a slot as live. The caller calls `classify` when it has filled the extent.
    pub(super) fn occupy(&mut self, address: Address) {
        let extent = self.extent_mut(address.extent);
        extent.occupy(address.slot);
        self.live_bytes += long(extent.slot_bytes);
        self.live_count += 1;
    }

    /// Marks a slot as free. Returns whether that emptied the extent, which is then removed.
    pub(super) fn vacate(&mut self, address: Address) -> bool {
        let extent = self.extent_mut(address.extent);
        let was_sparse = extent.is_sparse();
        extent.vacate(address.slot);
        let (slot_bytes, is_empty) = (extent.slot_bytes, extent.live_count() == 0);
        let became_sparse = extent.is_sparse() && !was_sparse;
        self.live_bytes -= long(slot_bytes);
        self.live_count -= 1;
        if is_empty {
            let (group, position) = split(address.extent);
            self.sparse.remove(&(slot_bytes, address.extent));
            self.incomplete.insert(group);
            self.group_mut(group).extents[position] = None;
        } else if became_sparse {
            self.sparse.insert((slot_bytes, address.extent));
        }
        is_empty
    }

    /// Records whether the extent is sparse.
    pub(super) fn classify(&mut self, number: u32) {
        let extent = self.extent(number);
        let entry = (extent.slot_bytes, number);
        if extent.is_sparse() {
            self.sparse.insert(entry);
        } else {
            self.sparse.remove(&entry);
        }
    }

    /// Has the blocks that end after `limit` written again.
    pub(super) fn move_blocks_after(&mut self, limit: u64) {
        for at in 0..self.groups.len() {
            if self.groups[at].block.pages(1).end > limit {
                self.group_mut(at);
            }
        }
    }

    /// Writes the changed blocks and the directory, and returns the detail of the root.
    pub(super) fn write(&mut self, target: &mut Target<'_>) -> Result<Bytes, StorageError> {
        let mut changed = std::mem::take(&mut self.changed);
        changed.sort_unstable();
        let mut bytes = Vec::new();
        for at in changed {
            let group = Arc::make_mut(&mut self.groups[at]);
            while group.extents.pop_if(|entry| entry.is_none()).is_some() {}
            bytes.clear();
            for entry in &group.extents {
                Extent::encode(entry.as_ref(), &mut bytes);
            }
            group.block.rewrite(target, &bytes, 1)?;
            group.is_changed = false;
        }
        while self.groups.pop_if(|last| last.extents.is_empty()).is_some() {
            self.incomplete.remove(&self.groups.len());
        }
        bytes.clear();
        for group in &self.groups {
            group.block.encode(&mut bytes);
        }
        self.directory.rewrite(target, &bytes, DIRECTORY_COPIES)?;
        let mut detail = Vec::new();
        self.directory.encode(&mut detail);
        Ok(detail.into())
    }

    fn group_mut(&mut self, at: usize) -> &mut Group {
        let group = Arc::make_mut(&mut self.groups[at]);
        if !group.is_changed {
            group.is_changed = true;
            self.changed.push(at);
        }
        group
    }
}

impl Group {
    fn is_incomplete(&self) -> bool {
        self.extents.iter().flatten().count() < GROUP_EXTENTS
    }
}

impl Reference {
    const BYTES: usize = 8 + 4 + 4;

    /// Reads and verifies one copy. Reports no damage.
    pub(super) fn read(&self, file: &StoreFile, copy: usize) -> Result<Bytes, ReadError> {
        if self.bytes == 0 {
            return Ok(Bytes::new());
        }
        let offset = self.pages(copy).end;
        let bytes = file.read_once(offset, self.bytes)?;
        if file.checksum(self.offset, &bytes) != self.check {
            return Err(file.corruption(offset, "a part of the map does not match its check"));
        }
        Ok(bytes)
    }

    /// The pages of the first `copies` copies.
    fn pages(&self, copies: usize) -> Range<u64> {
        let bytes = pages(0, self.bytes).end * long(copies);
        self.offset..self.offset.saturating_add(bytes)
    }

    /// Retires the pages, and writes `bytes` to new ones.
    fn rewrite(
        &mut self,
        target: &mut Target<'_>,
        bytes: &[u8],
        copies: usize,
    ) -> Result<(), StorageError> {
        let editions = self.edition..target.edition;
        target.space.retire(self.pages(copies), editions);
        *self = Self::default();
        if bytes.is_empty() {
            return Ok(());
        }
        let total = bytes.len().next_multiple_of(PAGE_BYTES) * copies;
        let offset = target.space.allocate(total);
        *self = Self {
            offset,
            bytes: bytes.len(),
            check: target.file.checksum(offset, bytes),
            edition: target.edition,
        };
        (0..copies).try_for_each(|copy| target.output.write(self.pages(copy).end, &[bytes]))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.to_le_bytes());
        out.extend_from_slice(&short(self.bytes).to_le_bytes());
        out.extend_from_slice(&self.check.to_le_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let reference = Self {
            offset: reader.u64()?,
            bytes: usize::try_from(reader.u32()?).ok()?,
            check: reader.u32()?,
            edition: 0,
        };
        reader.rest().is_empty().then_some(reference)
    }
}

/// The group of an extent, and its position there.
fn split(number: u32) -> (usize, usize) {
    let number = index(u64::from(number));
    (number / GROUP_EXTENTS, number % GROUP_EXTENTS)
}

fn join(group: usize, position: usize) -> u32 {
    u32::try_from(group * GROUP_EXTENTS + position).expect("a store has under 2^32 extents")
}
