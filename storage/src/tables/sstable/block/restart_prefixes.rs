//! Restart prefixes, which narrow the search in a large block.
//!
//! A binary search over restart points has a cache miss at each step. The first distinguishing
//! bytes of their keys fit in one small array, which leaves only a few to visit.

use std::ops::Range;

use super::{Block, BlockFault, shared_bytes};
use crate::entries::key_merge::prefix;

/// The prefixes of the keys at a block's restart points.
pub(in super::super) struct RestartPrefixes {
    /// The prefix that all of them share.
    common: Vec<u8>,
    /// The next bytes of each key, in order; see [`prefix`].
    prefixes: Vec<u64>,
}

impl RestartPrefixes {
    pub(in super::super) fn new(block: &Block) -> Result<Self, BlockFault> {
        let key = |restart| Ok(block.entry(block.restart(restart)?)?.suffix);
        let (first, last) = (key(0)?, key(block.restart_count - 1)?);
        let common = first[..shared_bytes(first, last)].to_vec();
        let prefixes = (0..block.restart_count).map(|restart| {
            let rest = key(restart)?.strip_prefix(common.as_slice());
            rest.map(prefix)
                .ok_or(BlockFault("the keys of a block are not in order"))
        });
        Ok(Self {
            prefixes: prefixes.collect::<Result<_, _>>()?,
            common,
        })
    }

    /// The size in memory.
    pub(in super::super) fn bytes(&self) -> usize {
        self.common.len() + self.prefixes.len() * size_of::<u64>()
    }

    /// A non-empty range that includes the last restart point before `user_key`, or else the first.
    pub(super) fn around(&self, user_key: &[u8]) -> Range<usize> {
        let count = self.prefixes.len();
        let Some(rest) = user_key.strip_prefix(self.common.as_slice()) else {
            let is_before = *user_key < *self.common;
            return if is_before { 0..1 } else { count - 1..count };
        };
        let wanted = prefix(rest);
        let prefixes = self.prefixes.as_slice();
        let before = prefixes.partition_point(|own| *own < wanted);
        let end = prefixes.partition_point(|own| *own <= wanted);
        before.saturating_sub(1)..end.max(1)
    }
}
