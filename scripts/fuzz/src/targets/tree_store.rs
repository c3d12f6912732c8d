//! The nodes, values, free list and root of a tree store, with valid checksums.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::tree_store(bytes);
});
