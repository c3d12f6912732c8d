//! Recovery of a single write-ahead log file, raw and with its checksums recomputed.

#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    kelp_storage::fuzzing::wal_file(bytes);
    kelp_storage::fuzzing::wal_file_resealed(bytes);
});
