//! An update that changes no entry and lets the file become shorter.
//!
//! While many slots are free, it packs the records of their extents into new ones. After that, it
//! moves the extents at the end of the file.

use std::cmp::Reverse;
use std::sync::Arc;

use super::HashUpdate;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::tables::stores::file_end::MOVED_BYTES_MAX;
use crate::tables::stores::hash::extent::Extent;
use crate::tables::stores::{Shrunk, Update};

/// An extent is packed if 1/N of its slots is free.
const GAP_DIVISOR: usize = 8;

impl HashUpdate {
    /// See [`State::shrink`](crate::tables::stores::State::shrink).
    pub(in crate::tables::stores::hash) fn shrink(
        mut self: Box<Self>,
        growth_bytes: u64,
    ) -> Result<Shrunk, StorageError> {
        self.refills = false;
        let base = Arc::clone(&self.base);
        let mut extents: Vec<&Extent> = base.map.extents().map(|(_, extent)| extent).collect();
        extents.sort_by_key(|extent| Reverse(extent.offset));
        // Half, because a free run may be too short for an extent.
        let mut room = (self.space.free_bytes() / 2 + growth_bytes).min(MOVED_BYTES_MAX);
        let has_gaps =
            |own: &&Extent| (own.bytes() - own.live_bytes()) * GAP_DIVISOR >= own.bytes();
        let fits = |own: &&Extent| {
            let left = room.checked_sub(long(own.live_bytes()));
            room = left.unwrap_or(0);
            left.is_some()
        };
        let mut moved: Vec<_> = extents
            .iter()
            .copied()
            .filter(has_gaps)
            .take_while(fits)
            .collect();
        let has_packed = !moved.is_empty();
        if !has_packed {
            let limit = self.space.clear_end();
            self.map.move_blocks_after(limit);
            moved.extend(extents.iter().take_while(|own| own.offset >= limit));
        }
        for extent in moved {
            let bytes = extent.read(&base.file, |bytes| {
                let verify = |slot| {
                    extent
                        .record(&bytes[extent.slot_range(slot)], slot)
                        .map(drop)
                };
                extent.live_slots().try_for_each(verify).map(|()| bytes)
            })?;
            for slot in extent.live_slots() {
                let record = extent.record_in(&base.file, &bytes, slot)?;
                self.apply(record.key, record.kind, record.value)?;
            }
        }
        let state = self.finish()?;
        Ok(Shrunk { state, has_packed })
    }
}
