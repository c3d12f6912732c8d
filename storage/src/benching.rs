//! Entry points for benchmarks of private modules. Not a stable API.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::Vfs;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::{
    Birth, BlockCache, CachedLookup, Compression, FilterKind, SstableCursor, SstableFile,
    SstableOptions, SstableReader, SstableWriter,
};

/// How a table is written and read.
#[derive(Clone, Copy, Debug)]
pub struct BenchOptions {
    /// Whether blocks are compressed.
    pub compressed: bool,
    /// Bytes of the block cache.
    pub cache_bytes: u64,
    /// Whether there is a filter, of the usual size.
    pub filtered: bool,
}

/// One sstable.
pub struct BenchTable(Arc<SstableReader>);

impl BenchTable {
    /// Writes `entries`, in the order of their keys, to a new file in `directory`, and opens it
    /// with a cache of its own.
    pub fn build(
        vfs: &dyn Vfs,
        directory: &Path,
        number: u64,
        entries: &[(Bytes, Bytes)],
        how: BenchOptions,
    ) -> Result<Self, StorageError> {
        let birth = Birth {
            origin: DatabaseId::from_bytes([7; 16]),
            number: FileNumber::new(number),
        };
        let compression = if how.compressed {
            Compression::Lz4
        } else {
            Compression::None
        };
        let usual = SstableOptions::default();
        let filter = if how.filtered {
            usual.filter
        } else {
            FilterKind::None
        };
        let options = SstableOptions {
            compression,
            filter,
            ..usual
        };
        let mut writer = SstableWriter::create(vfs, directory, birth, options)?;
        for ((key, value), sequence) in entries.iter().zip(1..) {
            let trailer = Trailer::new(SequenceNumber::new(sequence), Kind::Put);
            writer.add(key, trailer, value)?;
        }
        let file = SstableFile::from(&writer.finish(RangeSet::default())?);
        let cache = Arc::new(BlockCache::new(how.cache_bytes));
        let reader = SstableReader::open(vfs, directory, file, cache)?;
        Ok(Self(Arc::new(reader)))
    }

    /// The value of `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let found = self.0.get(key, SequenceNumber::MAX)?;
        Ok(found.and_then(|found| found.into_change().into_value(WallMillis::default())))
    }

    /// Looks up `key` in memory only; `Err` if that needs a disk read.
    #[expect(clippy::result_unit_err, reason = "there is nothing to say")]
    pub fn get_cached(&self, key: &[u8]) -> Result<Option<Bytes>, ()> {
        match self.0.get_cached(key, SequenceNumber::MAX) {
            CachedLookup::Hit(found) => Ok(found.into_change().into_value(WallMillis::default())),
            CachedLookup::Absent => Ok(None),
            CachedLookup::NeedsDisk => Err(()),
        }
    }

    /// Reads at most `count` entries from `start` and returns their number.
    pub fn scan(
        &self,
        start: &Bytes,
        count: usize,
        direction: Direction,
    ) -> Result<usize, StorageError> {
        let start = Bound::Included(start.clone());
        let bounds = match direction {
            Direction::Forward => (start, Bound::Unbounded),
            Direction::Reverse => (Bound::Unbounded, start),
        };
        let reader = Arc::clone(&self.0);
        let mut cursor = SstableCursor::new(reader, SequenceNumber::MAX, direction);
        let mut walked = 0;
        while walked < count && cursor.advance(&bounds)? {
            walked += 1;
        }
        Ok(walked)
    }

    /// The length of the file.
    pub fn bytes(&self) -> u64 {
        self.0.bytes()
    }
}
