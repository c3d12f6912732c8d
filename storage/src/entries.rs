//! Versioned keys, write batches and memtables.

pub(crate) mod batch;
pub(crate) mod disjoint_ranges;
pub(crate) mod expiring;
pub(crate) mod internal_key;
pub(crate) mod key_hash;
pub(crate) mod key_merge;
pub(crate) mod key_range;
pub(crate) mod loser_tree;
pub(crate) mod memtable;
pub(crate) mod prefetch;
pub(crate) mod range_tombstone;
pub(crate) mod sequence_number;
