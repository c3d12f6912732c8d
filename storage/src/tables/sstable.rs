//! Sstables: the immutable sorted files that flush and compaction write.
//!
//! A table holds versions in the order of [`internal_key`](crate::entries::internal_key), packed into
//! blocks that are read one by one. [`SstableWriter`] makes a file in one pass, [`SstableReader`]
//! looks up single keys, [`SstableCursor`] scans as a view sees the table, [`EntryCursor`] walks
//! every version. Tables know nothing of each other, nor of which are in use: the manifest does.
//!
//! ```text
//! | data block | ... | filter | index partition | ... | index | properties | footer |
//!      ^                             ^    |                |                   |
//!      '-----------------------------|----'                '-- of blocks, or --'
//!                                    '----------------------- of partitions
//! ```
//!
//! Every byte is covered by a checksum that is salted with the file and offset, and verified on
//! every disk read. A mismatch is an error that names the file and offset, never a missing key.
//! Format page: docs/formats/sstable.md.

mod block;
mod cache;
mod counters;
mod cursor;
mod entry_cursor;
mod error;
mod filter;
mod format;
mod index;
mod large_entry;
mod properties;
mod reader;
pub(crate) mod synthetic;
mod table_memory;
mod writer;

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::entries::batch::Change;
use crate::entries::internal_key::Kind;
use crate::entries::sequence_number::SequenceNumber;

pub(crate) use cache::{BlockCache, CacheLoan, TableId};
pub(crate) use cursor::SstableCursor;
pub(crate) use entry_cursor::EntryCursor;
pub(crate) use error::SstableError;
pub(crate) use filter::FilterKind;
pub(crate) use format::{Compression, FOOTER_BYTES as TABLE_BYTES_MIN};
pub(crate) use properties::{Birth, Properties};
pub(crate) use reader::open_files::OpenFiles;
pub(crate) use reader::{CachedLookup, SstableFile, SstableReader};
pub(crate) use table_memory::TableMemory;
pub(crate) use writer::{SstableOptions, SstableSummary, SstableWriter};

/// One version of a key, as a table holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyVersion {
    pub(crate) sequence: SequenceNumber,
    pub(crate) kind: Kind,
    /// Empty for a tombstone. Keeps its block's bytes alive.
    pub(crate) value: Bytes,
}

impl KeyVersion {
    pub(crate) fn into_change(self) -> Change {
        Change::from_stored(self.kind, self.value)
    }
}
