//! Raw hash stores, and a made-up map and records with valid checksums.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::hash_store(bytes);
    kelp_storage::fuzzing::hash_store_resealed(bytes);
}
