//! The table index, which maps a key to the block that may hold it.
//!
//! Each data block has one entry: its handle, and a separator at or after its last version and
//! before the next block's first. An index over [`IndexLimits`] is split into partitions under a
//! top-level index.

use super::block::{BlockBuilder, shared_bytes};
use super::format::Handle;
use crate::entries::internal_key::Trailer;

/// The limits for partitioning an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IndexLimits {
    /// Up to this length, the index is one block, which readers keep in memory.
    pub(super) single_bytes_max: usize,
    /// Beyond it, the target length of the partitions, which are read and cached like data.
    pub(super) partition_bytes_target: usize,
}

/// Collects the entries of an index.
#[derive(Debug, Default)]
pub(super) struct IndexBuilder {
    entries: Vec<IndexEntry>,
    /// About the length of the index as one block.
    bytes: usize,
}

#[derive(Debug)]
struct IndexEntry {
    user_key: Vec<u8>,
    trailer: Trailer,
    handle: Handle,
}

impl IndexBuilder {
    /// Adds the block at `handle`, which ends with `last`; `next` is the user key after it, none
    /// at the end of the table.
    pub(super) fn add(&mut self, last: (&[u8], Trailer), next: Option<&[u8]>, handle: Handle) {
        self.add_with(separator(last, next), handle);
    }

    /// Like `add`, with a separator that the caller has chosen.
    pub(super) fn add_with(&mut self, (user_key, trailer): (Vec<u8>, Trailer), handle: Handle) {
        self.push(IndexEntry {
            user_key,
            trailer,
            handle,
        });
    }

    fn push(&mut self, entry: IndexEntry) {
        self.bytes += BlockBuilder::entry_bytes_max(&entry.user_key, &[]);
        self.entries.push(entry);
    }

    /// The count of blocks.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Writes the index blocks with `append`. Returns the root handle and whether it is two-level.
    pub(super) fn finish<E>(
        self,
        limits: IndexLimits,
        mut append: impl FnMut(&[u8]) -> Result<Handle, E>,
    ) -> Result<(Handle, bool), E> {
        let mut block = BlockBuilder::default();
        if self.bytes <= limits.single_bytes_max {
            let top = write(&mut block, &self.entries, &mut append)?;
            return Ok((top, false));
        }
        let mut partitions = Self::default();
        let mut rest = self.entries.as_slice();
        while !rest.is_empty() {
            let count = partition_len(rest, limits.partition_bytes_target);
            let (partition, others) = rest.split_at(count);
            let handle = write(&mut block, partition, &mut append)?;
            if let Some(last) = partition.last() {
                partitions.push(IndexEntry {
                    user_key: last.user_key.clone(),
                    trailer: last.trailer,
                    handle,
                });
            }
            rest = others;
        }
        let top = write(&mut block, &partitions.entries, &mut append)?;
        Ok((top, true))
    }
}

/// How many of `entries`, at least one, make a partition.
fn partition_len(entries: &[IndexEntry], bytes_target: usize) -> usize {
    let mut bytes = 0;
    let fits = |entry: &&IndexEntry| {
        bytes += BlockBuilder::entry_bytes_max(&entry.user_key, &[]);
        bytes <= bytes_target
    };
    entries.iter().take_while(fits).count().max(1)
}

fn write<E>(
    block: &mut BlockBuilder,
    entries: &[IndexEntry],
    append: &mut impl FnMut(&[u8]) -> Result<Handle, E>,
) -> Result<Handle, E> {
    let mut value = Vec::new();
    for entry in entries {
        value.clear();
        entry.handle.encode(&mut value);
        block.add(&entry.user_key, entry.trailer, &value);
    }
    block.finish(append)
}

/// A short separator at or after `last` and before every version of `next`. If the user key
/// continues in the next block, this is `last` itself.
fn separator(last: (&[u8], Trailer), next: Option<&[u8]>) -> (Vec<u8>, Trailer) {
    let (user_key, trailer) = last;
    let Some(next) = next else {
        return (user_key.to_vec(), Trailer::AFTER_ALL);
    };
    if user_key == next {
        return (user_key.to_vec(), trailer);
    }
    let shared = shared_bytes(user_key, next);
    // `next` is greater, so it has a byte after the common prefix.
    if next.len() > shared + 1 {
        return (next[..=shared].to_vec(), Trailer::AFTER_ALL);
    }
    (user_key.to_vec(), Trailer::AFTER_ALL)
}

#[cfg(test)]
mod tests;
