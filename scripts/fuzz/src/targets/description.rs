//! The description of a transferred snapshot, raw and with its checksum recomputed.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::description(bytes);
    kelp_storage::fuzzing::description_resealed(bytes);
}
