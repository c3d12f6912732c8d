//! The kinds of keyspace.

use std::fmt;

/// The structure in which a keyspace keeps its flushed data, fixed when it is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyspaceKind {
    /// An LSM tree of compressed tables: ordered, and the best for data much larger than memory.
    #[default]
    Lsm,
    /// A B+tree: ordered, with the cheapest scans and no compaction. For data that fits in memory.
    Tree,
    /// A hash index in memory over a value log: a lookup reads the disk at most once. It has no
    /// order, so it refuses ranges and prefixes.
    Hash,
}

impl fmt::Display for KeyspaceKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Lsm => "lsm",
            Self::Tree => "tree",
            Self::Hash => "hash",
        })
    }
}
