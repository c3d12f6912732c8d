//! QUARANTINE, raw and with its checksum recomputed.

pub(super) fn run(bytes: &[u8]) {
    crate::bounded(bytes, || kelp_storage::fuzzing::quarantine(bytes));
    crate::bounded(bytes, || kelp_storage::fuzzing::quarantine_resealed(bytes));
}
