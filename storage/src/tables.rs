//! Sorted tables on the disk, and which of them make up a keyspace.

pub(crate) mod catalog;
pub(crate) mod hidden;
pub(crate) mod manifest;
pub(crate) mod pinned;
pub(crate) mod row_cache;
pub(crate) mod sstable;
pub(crate) mod staged;
pub(crate) mod stores;
pub(crate) mod table;
pub(crate) mod version;
