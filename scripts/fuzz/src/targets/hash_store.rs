//! Raw hash stores, and a made-up map and records with valid checksums.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::hash_store(bytes);
    kelp_storage::fuzzing::hash_store_resealed(bytes);
});
