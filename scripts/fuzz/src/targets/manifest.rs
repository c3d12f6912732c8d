//! A manifest: raw, with its checksums recomputed, and as one edit applied to a small state.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::manifest(bytes);
    kelp_storage::fuzzing::manifest_resealed(bytes);
    kelp_storage::fuzzing::manifest_edit(bytes);
});
