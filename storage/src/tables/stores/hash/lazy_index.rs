//! Builds the index of a state when it is first needed. Opens, walks and checks need none.
//!
//! A reader in another process opens each state by itself. It takes the entries of unchanged extents
//! from the index of an earlier state, and reads only the other extents.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::extent::{Address, Extent};
use super::index::Index;
use super::map::Map;
use crate::base::damage::ReadError;
use crate::base::sync::{Mutex, lock};
use crate::entries::key_hash::HashedKey;
use crate::tables::stores::StoreFile;

pub(super) struct LazyIndex {
    built: OnceLock<Arc<Index>>,
    /// An index to start from, with its map. Locked during the build, and emptied after it.
    earlier: Mutex<Option<(Arc<Index>, Map)>>,
}

impl LazyIndex {
    /// `empty` has no entries.
    pub(super) fn new(empty: Index, map: &Map) -> Self {
        let empty = Arc::new(empty);
        if map.live_count() == 0 {
            return Self::from(empty);
        }
        Self {
            built: OnceLock::new(),
            earlier: Mutex::new(Some((empty, Map::default()))),
        }
    }

    #[inline]
    pub(super) fn get(&self) -> Option<&Arc<Index>> {
        self.built.get()
    }

    /// Starts the build from `earlier`, whose state has `map`.
    pub(super) fn inherit(&self, earlier: &Self, map: &Map) {
        let start = match (earlier.get(), earlier.earlier.try_lock()) {
            (Some(index), _) => Some((Arc::clone(index), map.clone())),
            (None, Ok(start)) => start.clone(),
            // It is being built, which a refresh does not wait for.
            (None, Err(_)) => None,
        };
        // The index of an empty state needs no build, so nothing would free this one.
        if start.is_some() && self.get().is_none() {
            *lock(&self.earlier) = start;
        }
    }

    /// The index of `map`. The first call may read all records, and others wait for it.
    #[inline]
    pub(super) fn get_or_build(
        &self,
        file: &StoreFile,
        map: &Map,
    ) -> Result<&Arc<Index>, ReadError> {
        self.get().map_or_else(|| self.build(file, map), Ok)
    }

    #[cold]
    fn build(&self, file: &StoreFile, map: &Map) -> Result<&Arc<Index>, ReadError> {
        let mut earlier = lock(&self.earlier);
        if let Some(index) = self.get() {
            return Ok(index);
        }
        let (old_index, old_map) = earlier.as_ref().expect("it is kept until the build");
        let is_unchanged = |number: u32, extent: &Extent| {
            old_map
                .find(number)
                .is_some_and(|old| extent.continues(old))
        };
        let (kept, mut changed): (Vec<_>, Vec<_>) = map
            .extents()
            .partition(|(number, extent)| is_unchanged(*number, extent));
        let index = old_index.filtered(map, |address| {
            let found = kept.binary_search_by_key(&address.extent, |(number, _)| *number);
            found.is_ok_and(|at| kept[at].1.is_live(address.slot))
        });
        changed.sort_unstable_by_key(|(_, extent)| extent.offset);
        for (number, _) in changed {
            add_extent(&index, file, map, number)?;
        }
        *earlier = None;
        Ok(self.built.get_or_init(|| Arc::new(index)))
    }
}

impl From<Arc<Index>> for LazyIndex {
    fn from(index: Arc<Index>) -> Self {
        Self {
            built: OnceLock::from(index),
            earlier: Mutex::new(None),
        }
    }
}

/// Gives the live records of an extent their entries.
fn add_extent(index: &Index, file: &StoreFile, map: &Map, number: u32) -> Result<(), ReadError> {
    let extent = map.extent(number);
    let keys = read_keys(file, extent)?;
    let keys: Vec<_> = keys.iter().map(|key| HashedKey::new(key)).collect();
    for key in &keys {
        index.prefetch(key.hash);
    }
    for (slot, key) in extent.live_slots().zip(keys) {
        for other in index.candidates(key.hash, map) {
            if map
                .extent(other.extent)
                .get(file, other.slot, key.bytes)?
                .is_some()
            {
                return Err(file.report(extent.slot_offset(slot), "a key has two live records"));
            }
        }
        index.insert(key.hash, Address::new(number, slot));
    }
    Ok(())
}

/// The verified keys of the live slots.
fn read_keys(file: &StoreFile, extent: &Extent) -> Result<Vec<Bytes>, ReadError> {
    if !extent.is_shared() {
        return Ok(vec![extent.read_head(file)?.key]);
    }
    let (keys, bytes) = extent.read(file, |bytes| {
        let key =
            |slot| Ok(bytes.slice_ref(extent.record(&bytes[extent.slot_range(slot)], slot)?.key));
        let keys: Result<Vec<_>, _> = extent.live_slots().map(key).collect();
        keys.map(|keys| (keys, bytes))
    })?;
    extent.cache(file, bytes);
    Ok(keys)
}
