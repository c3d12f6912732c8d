//! The hash store: an index in memory over records in slots of size classes.
//!
//! ```text
//! key --index--> extent number and slot --map--> offset in the file --> record
//! ```
//!
//! Only the records and the map are stored. The map says which slots are live, so there are no
//! tombstones, and [`open`] builds the index from the live records.
//!
//! An update fills the free slots of an extent by writing a copy of the extent to free pages. The
//! copy keeps the number, so the index entries of its other records stay valid. No page that a
//! state needs is ever written again, so a torn or failed write cannot damage a live record.
//!
//! Format page: docs/formats/hash.md.

mod extent;
mod index;
mod map;
mod output;
mod record;
mod replaced;
mod space;
pub(crate) mod synthetic;
#[cfg(test)]
mod tests;
mod update;
mod walk;

use std::ops::Bound;
use std::sync::Arc;

use super::{CachedValue, Pin, Root, State, StoreCursor, StoreFile, Update};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::disk::check::Check;
use crate::disk::vfs::VfsFile;
use crate::entries::batch::Change;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::Bounds;
use crate::entries::range_tombstone::RangeSet;
use extent::{Address, Extent};
use index::Index;
use map::Map;
use space::Space;
use update::HashUpdate;
use walk::{HashCheck, HashCursor};

pub(crate) use walk::salvage;

/// Reads and verifies all live records, and builds the index. Reports no damage.
pub(crate) fn open(file: Arc<StoreFile>, root: Root) -> Result<Arc<dyn State>, ReadError> {
    Ok(Arc::new(HashState::open(file, root, Index::new())?))
}

/// One generation of a hash store.
///
/// Invariants:
/// - The index has one entry for each live slot of the map, and no other.
/// - No two live records have the same key.
struct HashState {
    file: Arc<StoreFile>,
    root: Root,
    index: Index,
    map: Map,
    space: Space,
    _pin: Pin,
}

impl HashState {
    /// `index` is empty.
    fn open(file: Arc<StoreFile>, root: Root, mut index: Index) -> Result<Self, ReadError> {
        let pin = file.pin(root.generation);
        let (map, claims) = map::load(&file, &root)?;
        if map.live_count() != root.entries {
            return Err(file.corruption(0, "the map and the manifest count different entries"));
        }
        index.reserve(root.entries);
        let mut extents: Vec<_> = map.extents().collect();
        extents.sort_unstable_by_key(|(_, extent)| extent.offset);
        for (number, extent) in extents {
            let bytes = file.read_once(extent.offset, extent.bytes())?;
            for slot in extent.live_slots() {
                let key = extent.record_in(&file, &bytes, slot)?.key;
                let hash = HashedKey::new(key).hash;
                for other in index.candidates(hash) {
                    if has_key(&file, map.extent(other.extent), other.slot, key)? {
                        let offset = extent.slot_offset(slot);
                        return Err(file.corruption(offset, "a key has two live records"));
                    }
                }
                index.insert(hash, Address::new(number, slot));
            }
            extent.cache(&file, bytes);
        }
        Ok(Self {
            space: claims.into_space(root.generation),
            file,
            root,
            index,
            map,
            _pin: pin,
        })
    }
}

impl State for HashState {
    fn root(&self) -> &Root {
        &self.root
    }

    fn get(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        for address in self.index.candidates(key.hash) {
            let extent = self.map.extent(address.extent);
            let found = match extent.get_cached(&self.file, address.slot, key.bytes) {
                CachedValue::Known(found) => found,
                CachedValue::NeedsDisk => extent.get(&self.file, address.slot, key.bytes)?,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn get_cached(&self, key: HashedKey<'_>) -> CachedValue {
        for address in self.index.candidates(key.hash) {
            let extent = self.map.extent(address.extent);
            match extent.get_cached(&self.file, address.slot, key.bytes) {
                CachedValue::Known(None) => {}
                found => return found,
            }
        }
        CachedValue::Known(None)
    }

    fn cursor(self: Arc<Self>, bounds: Bounds, _direction: Direction) -> Box<dyn StoreCursor> {
        let is_full = matches!(bounds, (Bound::Unbounded, Bound::Unbounded));
        assert!(is_full, "a hash store has no order to scan a range in");
        Box::new(HashCursor::new(self))
    }

    fn update(self: Arc<Self>, output: Arc<dyn VfsFile>, deleted: RangeSet) -> Box<dyn Update> {
        assert!(deleted.is_empty(), "a hash store cannot delete a range");
        Box::new(HashUpdate::new(self, output))
    }

    fn check(self: Arc<Self>) -> Box<dyn Check> {
        Box::new(HashCheck::new(self))
    }
}

/// Whether the record in `slot` has `key`. Reports no damage.
fn has_key(file: &StoreFile, extent: &Extent, slot: usize, key: &[u8]) -> Result<bool, ReadError> {
    let offset = extent.slot_offset(slot);
    let bytes = file.read_once(offset, extent.slot_bytes)?;
    let record = extent.record(&bytes, slot);
    Ok(record.map_err(|fault| file.corruption(offset, fault))?.key == key)
}
