//! Recovery of a single write-ahead log file, raw and with its checksums recomputed.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::wal_file(bytes);
    kelp_storage::fuzzing::wal_file_resealed(bytes);
}
