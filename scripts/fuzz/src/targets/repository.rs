//! The objects of a repository, raw and with the checksum recomputed.

pub(super) fn run(bytes: &[u8]) {
    kelp_backup::fuzz(bytes);
}
