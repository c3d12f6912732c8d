//! The file list of a backup, raw and with its checksum recomputed.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::backup(bytes);
    kelp_storage::fuzzing::backup_resealed(bytes);
});
