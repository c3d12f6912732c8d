//! Removes the pages from the cache that no state of their store has any more.
//!
//! The last user of a state can be any reader or writer, and removing the leaves of a large tree
//! takes seconds. So that thread removes a few, and the flush job the rest.

use super::{BlockCache, BlockKey, TableId};
use crate::base::sync::lock;

/// A few milliseconds of work.
const STEP_PAGE_COUNT: usize = 2_048;

impl BlockCache {
    /// Like [`remove_page`](Self::remove_page) for each, but leaves all beyond one step for later.
    pub(crate) fn retire_pages(&self, pages: impl ExactSizeIterator<Item = (TableId, u64)>) {
        let mut keys = pages.map(|(table, offset)| BlockKey { table, offset });
        for key in keys.by_ref().take(STEP_PAGE_COUNT) {
            self.blocks.remove(&key);
        }
        if keys.len() > 0 {
            lock(&self.retired).push(keys.collect());
        }
    }

    /// Takes one such step. Returns false if nothing was left.
    pub(crate) fn remove_retired(&self) -> bool {
        let Some(mut keys) = lock(&self.retired).pop() else {
            return false;
        };
        for key in keys.drain(keys.len().saturating_sub(STEP_PAGE_COUNT)..) {
            self.blocks.remove(&key);
        }
        if !keys.is_empty() {
            lock(&self.retired).push(keys);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_pages_leave_in_steps() {
        let (cache, table) = (
            BlockCache::new(4 << 20),
            TableId {
                database: 1,
                number: 2,
            },
        );
        let offsets = (0..5_000_u32).map(u64::from);
        for offset in offsets.clone() {
            cache.insert_page(table, offset, "page".into());
        }
        cache.retire_pages(offsets.map(|offset| (table, offset)));
        let steps = [(); 3].map(|()| (cache.blocks.len(), cache.remove_retired()));
        assert_eq!(steps, [(2_952, true), (904, true), (0, false)]);
    }
}
