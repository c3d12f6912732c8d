//! The description of a transferred snapshot, raw and with its checksum recomputed.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::description(bytes);
    kelp_storage::fuzzing::description_resealed(bytes);
});
