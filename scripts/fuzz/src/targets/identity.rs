//! IDENTITY, raw and with its checksum recomputed.

pub(super) fn run(bytes: &[u8]) {
    crate::bounded(bytes, || kelp_storage::fuzzing::identity(bytes));
    crate::bounded(bytes, || kelp_storage::fuzzing::identity_resealed(bytes));
}
