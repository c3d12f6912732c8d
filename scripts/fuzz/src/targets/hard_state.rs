//! HARDSTATE, raw and with its slot checksums recomputed.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::hard_state(bytes);
    kelp_storage::fuzzing::hard_state_resealed(bytes);
}
