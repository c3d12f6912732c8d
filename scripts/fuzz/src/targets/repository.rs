//! The objects of a repository, raw and with the checksum recomputed, and the texts that its S3
//! store reads.

pub(super) fn run(bytes: &[u8]) {
    kelp_backup::fuzz(bytes);
}
