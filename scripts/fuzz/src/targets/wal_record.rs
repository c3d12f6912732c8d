//! One record of the write-ahead log.

pub(super) fn run(bytes: &[u8]) {
    crate::bounded(bytes, || kelp_storage::fuzzing::wal_record(bytes));
}
