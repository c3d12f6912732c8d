//! A manifest: raw, with its checksums recomputed, and as one edit applied to a small state.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::manifest(bytes);
    kelp_storage::fuzzing::manifest_resealed(bytes);
    kelp_storage::fuzzing::manifest_edit(bytes);
}
