//! The hash store: an index in memory over records in slots of size classes.
//!
//! ```text
//! key --index--> extent number and slot --map--> offset in the file --> record
//! ```
//!
//! Only the records and the map are stored. The map says which slots are live, so there are no
//! tombstones, and the index is built from the live records when it is first needed.
//!
//! An update fills the free slots of an extent by writing a copy of the extent to free pages. The
//! copy keeps the number, so the index entries of its other records stay valid. No page that a
//! state needs is ever written again, so a torn or failed write cannot damage a live record.
//!
//! Format page: docs/formats/hash.md.

mod cursor;
mod extent;
mod head;
mod index;
mod lazy_index;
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

use std::any::Any;
use std::ops::{Bound, Range};
use std::sync::Arc;

use super::{CachedValue, Pin, Root, Shrunk, State, StoreCursor, StoreFile, Update};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::disk::check::Check;
use crate::disk::vfs::VfsFile;
use crate::entries::batch::Change;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::Bounds;
use crate::entries::range_tombstone::RangeSet;
use index::Index;
use lazy_index::LazyIndex;
use map::Map;
use space::Space;
use update::HashUpdate;
use walk::HashCheck;

pub(crate) use cursor::HashCursor;
pub(crate) use walk::salvage;

/// Reads the map. The first lookup or update builds the index. Reports no damage.
pub(crate) fn open(file: Arc<StoreFile>, root: Root) -> Result<Arc<dyn State>, ReadError> {
    Ok(Arc::new(HashState::open(file, root, Index::new())?))
}

/// One edition of a hash store.
///
/// Invariants:
/// - The index has an entry for each live slot of the map.
/// - No two live records have the same key.
struct HashState {
    file: Arc<StoreFile>,
    root: Root,
    index: LazyIndex,
    map: Map,
    space: Space,
    _pin: Pin,
}

impl HashState {
    /// `index` is empty.
    fn open(file: Arc<StoreFile>, root: Root, index: Index) -> Result<Self, ReadError> {
        let pin = file.pin(root.edition);
        let (map, claims) = map::load(&file, &root)?;
        if map.live_count() != root.entries {
            return Err(file.corruption(0, "the map and the manifest count different entries"));
        }
        Ok(Self {
            space: claims.into_space(root.edition),
            index: LazyIndex::new(index, &map),
            file,
            root,
            map,
            _pin: pin,
        })
    }

    #[inline]
    fn index(&self) -> Result<&Arc<Index>, ReadError> {
        self.index.get_or_build(&self.file, &self.map)
    }

    fn find(&self, key: HashedKey<'_>, omits_value: bool) -> Result<Option<Change>, ReadError> {
        for address in self.index()?.candidates(key.hash, &self.map) {
            let extent = self.map.extent(address.extent);
            let found = match extent.get_cached(&self.file, address.slot, key.bytes) {
                CachedValue::Known(found) => found,
                CachedValue::NeedsDisk if omits_value && !extent.is_shared() => {
                    let head = extent.read_head(&self.file)?;
                    (head.key == key.bytes).then(|| Change::from_stored(head.kind, head.expiry))
                }
                CachedValue::NeedsDisk => extent.get(&self.file, address.slot, key.bytes)?,
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

impl State for HashState {
    fn root(&self) -> &Root {
        &self.root
    }

    fn get(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        self.find(key, false)
    }

    fn get_omitting_value(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        self.find(key, true)
    }

    fn get_cached(&self, key: HashedKey<'_>) -> CachedValue {
        let Some(index) = self.index.get() else {
            return CachedValue::NeedsDisk;
        };
        for address in index.candidates(key.hash, &self.map) {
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

    fn shrink(
        self: Arc<Self>,
        output: Arc<dyn VfsFile>,
        growth_bytes: u64,
    ) -> Result<Shrunk, StorageError> {
        Box::new(HashUpdate::new(self, output)).shrink(growth_bytes)
    }

    fn inherit(&self, earlier: &dyn State) {
        if let Some(earlier) = (earlier as &dyn Any).downcast_ref::<Self>() {
            self.index.inherit(&earlier.index, &earlier.map);
        }
    }

    fn free_ranges(&self) -> Result<Vec<Range<u64>>, ReadError> {
        Ok(self.space.ranges())
    }

    fn check(self: Arc<Self>) -> Box<dyn Check> {
        Box::new(HashCheck::new(self))
    }
}
