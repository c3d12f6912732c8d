//! The nodes, values, free list and root of a tree store, with valid checksums.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::tree_store(bytes);
}
