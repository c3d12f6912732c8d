//! The file list of a backup, raw and with its checksum recomputed.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::backup(bytes);
    kelp_storage::fuzzing::backup_resealed(bytes);
}
