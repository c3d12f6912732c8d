//! Builds the index of a state when it is first needed. Opens, walks and checks need none.
//!
//! A reader in another process opens each state by itself. It takes the entries of unchanged extents
//! from the index of an earlier state, and reads only the other extents.

use std::sync::OnceLock;

use super::extent::{Address, Extent};
use super::index::Index;
use super::map::Map;
use crate::base::damage::ReadError;
use crate::base::sync::{Mutex, lock};
use crate::entries::key_hash::HashedKey;
use crate::tables::stores::StoreFile;

pub(super) struct LazyIndex {
    built: OnceLock<Index>,
    /// An index to start from, with its map. Locked during the build, and emptied after it.
    earlier: Mutex<(Index, Map)>,
}

impl LazyIndex {
    /// `empty` has no entries.
    pub(super) fn new(empty: Index, map: &Map) -> Self {
        if map.live_count() == 0 {
            return Self::from(empty);
        }
        Self {
            built: OnceLock::new(),
            earlier: Mutex::new((empty, Map::default())),
        }
    }

    #[inline]
    pub(super) fn get(&self) -> Option<&Index> {
        self.built.get()
    }

    /// Starts the build from `earlier`, whose state has `map`.
    pub(super) fn inherit(&self, earlier: &Self, map: &Map) {
        let start = match (earlier.get(), earlier.earlier.try_lock()) {
            (Some(index), _) => (index.clone(), map.clone()),
            (None, Ok(start)) => start.clone(),
            // It is being built, which a refresh does not wait for.
            (None, Err(_)) => return,
        };
        *lock(&self.earlier) = start;
    }

    /// The index of `map`. The first call may read all records, and others wait for it.
    #[inline]
    pub(super) fn get_or_build(&self, file: &StoreFile, map: &Map) -> Result<&Index, ReadError> {
        self.get().map_or_else(|| self.build(file, map), Ok)
    }

    #[cold]
    fn build(&self, file: &StoreFile, map: &Map) -> Result<&Index, ReadError> {
        let mut earlier = lock(&self.earlier);
        if let Some(index) = self.get() {
            return Ok(index);
        }
        let is_unchanged = |number: u32, extent: &Extent| {
            earlier
                .1
                .find(number)
                .is_some_and(|old| extent.continues(old))
        };
        let (kept, mut changed): (Vec<_>, Vec<_>) = map
            .extents()
            .partition(|(number, extent)| is_unchanged(*number, extent));
        let mut index = earlier.0.filtered(map.live_count(), |address| {
            let found = kept.binary_search_by_key(&address.extent, |(number, _)| *number);
            found.is_ok_and(|at| kept[at].1.is_live(address.slot))
        });
        changed.sort_unstable_by_key(|(_, extent)| extent.offset);
        for (number, _) in changed {
            add_extent(&mut index, file, map, number)?;
        }
        *earlier = (Index::new(), Map::default());
        Ok(self.built.get_or_init(|| index))
    }
}

impl From<Index> for LazyIndex {
    fn from(index: Index) -> Self {
        Self {
            built: OnceLock::from(index),
            earlier: Mutex::new((Index::new(), Map::default())),
        }
    }
}

/// Reads and verifies the live records of an extent, and gives them entries.
fn add_extent(
    index: &mut Index,
    file: &StoreFile,
    map: &Map,
    number: u32,
) -> Result<(), ReadError> {
    let extent = map.extent(number);
    let (keys, bytes) = extent.read(file, |bytes| {
        let key =
            |slot| Ok(bytes.slice_ref(extent.record(&bytes[extent.slot_range(slot)], slot)?.key));
        let keys: Result<Vec<_>, _> = extent.live_slots().map(key).collect();
        keys.map(|keys| (keys, bytes))
    })?;
    for (slot, key) in extent.live_slots().zip(keys) {
        let hash = HashedKey::new(&key).hash;
        for other in index.candidates(hash) {
            if map
                .extent(other.extent)
                .get(file, other.slot, &key)?
                .is_some()
            {
                return Err(file.report(extent.slot_offset(slot), "a key has two live records"));
            }
        }
        index.insert(hash, Address::new(number, slot));
    }
    extent.cache(file, bytes);
    Ok(())
}
