//! Raw sstables, and single blocks of each kind inside an otherwise valid table.

pub(super) fn run(bytes: &[u8]) {
    kelp_storage::fuzzing::sstable(bytes);
    kelp_storage::fuzzing::sstable_block(bytes);
    kelp_storage::fuzzing::sstable_filter(bytes);
    kelp_storage::fuzzing::sstable_index(bytes);
    kelp_storage::fuzzing::sstable_properties(bytes);
}
