//! Writes a table in one pass.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{WallMillis, mutant};
use xxhash_rust::xxh3::Xxh3;

use super::block::{Block, BlockBuilder};
use super::cache::{BlockCache, BlockKey, TableId};
use super::error::SstableError;
use super::filter::{self, FilterKind};
use super::format::{Compression, FOOTER_BYTES, Footer, Handle, SstableFormat, append_block};
use super::index::{IndexBuilder, IndexLimits};
use super::properties::{Birth, Properties};
use super::reader::SstableFile;
use crate::base::codec::{index, long};
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::disk::file_number::FileNumber;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile};
use crate::entries::expiring::expires_at;
use crate::entries::internal_key::{Kind, Trailer, compare};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;

/// A deleted range may start at the successor of a maximum-length key.
const TABLE_KEY_BYTES_MAX: usize = KEY_BYTES_MAX + 1;

/// The number of a placeholder tombstone. It is arbitrary: table order decides precedence.
const FIRST_NUMBER: SequenceNumber = SequenceNumber::new(1);

/// The versions of one key may fill this many times the target block size before a split.
const SPLIT_KEY_FACTOR: usize = 4;

/// The write buffer size: large enough to amortize the system call.
const WRITE_BYTES: usize = 256 * 1024;

/// Sync at this interval, so that a log sync never waits behind a whole table.
const SYNC_BYTES: u64 = 8 << 20;

/// The largest unpartitioned index: about that of a 20 MiB table with 4 KiB blocks.
const INDEX_BYTES_MAX: usize = 128 * 1024;

/// A longer index is cut into partitions of this length. With far more data than cache, a lookup
/// reads a partition for each data block, so it should cost no more than that.
const INDEX_PARTITION_BYTES: usize = 4 * 1024;

/// After this many data blocks in a row that do not compress, only some are tried: a try is a fifth
/// of the work of a compaction.
const RAW_BLOCKS_TRIED: usize = 16;
const BLOCKS_PER_TRY: usize = 8;

/// How tables are written. Readers need none of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SstableOptions {
    /// The length of data blocks before compression, in bytes; from 1 on. Smaller ones favour
    /// single lookups, larger ones scans and compression.
    pub(crate) block_bytes_target: usize,
    pub(crate) compression: Compression,
    pub(crate) filter: FilterKind,
    /// Whether data blocks have an index by hash, which takes one and a third bytes per key.
    pub(crate) hash_index: bool,
    /// Cuts the index into partitions above this many bytes.
    pub(crate) index_bytes_max: usize,
}

impl Default for SstableOptions {
    fn default() -> Self {
        Self {
            block_bytes_target: 4096,
            compression: Compression::Lz4,
            filter: FilterKind::Bloom(10),
            hash_index: true,
            index_bytes_max: INDEX_BYTES_MAX,
        }
    }
}

/// A finished table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SstableSummary {
    pub(crate) number: FileNumber,
    /// The length of the file.
    pub(crate) bytes: u64,
    /// XXH3-64 of the whole file.
    pub(crate) hash: u64,
    pub(crate) properties: Properties,
}

impl From<&SstableSummary> for SstableFile {
    fn from(summary: &SstableSummary) -> Self {
        Self {
            number: summary.number,
            bytes: summary.bytes,
            birth: summary.properties.birth,
        }
    }
}

/// Writes one table.
///
/// After an error, or a drop without [`SstableWriter::finish`], the caller must remove the file.
///
/// Invariants:
/// - Versions come in strictly ascending order, and no tombstone has sequence number 0.
/// - The versions of one user key lie in one block, unless they take more than
///   [`SPLIT_KEY_FACTOR`] targets.
pub(crate) struct SstableWriter {
    output: Output,
    options: SstableOptions,
    block: BlockBuilder,
    index: IndexBuilder,
    /// One hash per user key.
    hashes: Vec<u64>,
    last_key: Vec<u8>,
    last_trailer: Trailer,
    /// Those of the entries so far; `finish` adds the rest.
    properties: Properties,
    /// The expiry times of the values that have one.
    expiries: Vec<u64>,
    /// Receives the data blocks, if set.
    cache: Option<Arc<BlockCache>>,
    /// The data blocks since the last compressed one.
    raw_block_count: usize,
}

impl SstableWriter {
    /// Makes the file of table `birth.number` in `directory`; the name must be free.
    pub(crate) fn create(
        vfs: &dyn Vfs,
        directory: &Path,
        birth: Birth,
        options: SstableOptions,
    ) -> Result<Self, SstableError> {
        let path = directory.join(birth.number.sstable_name());
        let file = vfs
            .create(&path)
            .map_err(SstableError::io("create", &path, 0))?;
        Ok(Self {
            output: Output {
                file,
                path,
                salt: Salt::new(birth.origin, birth.number),
                pending: Vec::with_capacity(WRITE_BYTES),
                written: 0,
                synced: 0,
                hasher: Xxh3::new(),
            },
            options,
            block: if options.hash_index {
                BlockBuilder::hashed()
            } else {
                BlockBuilder::default()
            },
            index: IndexBuilder::default(),
            hashes: Vec::new(),
            last_key: Vec::new(),
            last_trailer: Trailer::BEFORE_ALL,
            properties: Properties::empty(birth),
            expiries: Vec::new(),
            cache: None,
            raw_block_count: 0,
        })
    }

    /// Also puts the data blocks into `cache`, if there is one.
    pub(crate) fn caching(self, cache: Option<Arc<BlockCache>>) -> Self {
        Self { cache, ..self }
    }

    /// Adds a version.
    ///
    /// # Panics
    /// If it does not sort after the previous one, or exceeds the size limits.
    pub(crate) fn add(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
    ) -> Result<(), SstableError> {
        assert!(
            user_key.len() <= TABLE_KEY_BYTES_MAX && value.len() <= BATCH_BYTES_MAX,
            "key of {} and value of {} bytes are over the limits",
            user_key.len(),
            value.len()
        );
        assert_ne!(
            trailer,
            Trailer::AFTER_ALL,
            "no tombstone has sequence number 0"
        );
        let first = self.properties.entry_count == 0;
        if !first {
            let last = (self.last_key.as_slice(), self.last_trailer);
            let order = compare(last, (user_key, trailer));
            assert!(order.is_lt(), "versions come in ascending order");
        }
        let same_key = !first && self.last_key == user_key;
        if self.must_cut(user_key, value, same_key) {
            self.finish_block(Some(user_key))?;
        }
        self.block.add(user_key, trailer, value);
        if !same_key {
            if self.options.filter != FilterKind::None {
                self.hashes.push(filter::hash(user_key));
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(user_key);
        }
        self.last_trailer = trailer;
        self.count(user_key, trailer, value, same_key);
        Ok(())
    }

    /// The current file size, without filter and index.
    pub(crate) fn bytes(&self) -> u64 {
        self.output.offset() + long(self.block.bytes())
    }

    /// Finishes and syncs the table; the caller syncs the directory. The `deleted` ranges apply to
    /// older tables, not to this table's own keys.
    ///
    /// # Panics
    /// When nothing was added, and nothing is deleted.
    pub(crate) fn finish(mut self, deleted: RangeSet) -> Result<SstableSummary, SstableError> {
        if let (0, Some(first)) = (self.properties.entry_count, deleted.smallest()) {
            // A table needs at least one entry, so add a tombstone that the range implies.
            self.add(first, Trailer::new(FIRST_NUMBER, Kind::Delete), &[])?;
        }
        self.finish_block(None)?;
        let mut properties = self.properties;
        properties.data_block_count = long(self.index.len());
        properties.largest = Bytes::from(self.last_key);
        if let Some((start, end)) = deleted.smallest().zip(deleted.largest()) {
            properties.smallest = properties.smallest.min(start.clone());
            properties.largest = properties.largest.max(end);
        }
        properties.deleted = deleted;
        properties.expires = !self.expiries.is_empty();
        let half = index(properties.entry_count.div_ceil(2));
        if self.expiries.len() >= half {
            let (_, time, _) = self.expiries.select_nth_unstable(half - 1);
            properties.half_expired = Some(WallMillis::new(*time));
        }
        let mut output = self.output;
        let filter = filter::build(&self.hashes, self.options.filter)
            .map(|filter| output.append(&filter, Compression::None))
            .transpose()?;
        let limits = IndexLimits {
            single_bytes_max: self.options.index_bytes_max,
            partition_bytes_target: INDEX_PARTITION_BYTES.min(self.options.index_bytes_max),
        };
        let compression = self.options.compression;
        let is_plain = !self.options.hash_index
            && self.options.filter != FilterKind::Fuse
            && properties.deleted.is_empty()
            && !properties.expires;
        let (index, two_level_index) = self
            .index
            .finish(limits, |block| output.append(block, compression))?;
        let footer = Footer {
            properties: output.append(&properties.encode(), Compression::None)?,
            index,
            filter,
            salt: output.salt,
            two_level_index,
            format: if is_plain {
                SstableFormat::V1
            } else {
                SstableFormat::V2
            },
        };
        let (bytes, hash) = output.finish(&footer.encode())?;
        Ok(SstableSummary {
            number: properties.birth.number,
            bytes,
            hash,
            properties,
        })
    }

    /// Whether the open block ends before the next version.
    fn must_cut(&self, user_key: &[u8], value: &[u8], same_key: bool) -> bool {
        if self.block.is_empty() {
            return false;
        }
        let target = self.options.block_bytes_target;
        let bytes_max = if same_key {
            target.saturating_mul(SPLIT_KEY_FACTOR)
        } else {
            target
        };
        self.block.bytes() + BlockBuilder::entry_bytes_max(user_key, value) > bytes_max
    }

    fn finish_block(&mut self, next: Option<&[u8]>) -> Result<(), SstableError> {
        let (output, raw_count) = (&mut self.output, &mut self.raw_block_count);
        let is_tried = *raw_count < RAW_BLOCKS_TRIED || raw_count.is_multiple_of(BLOCKS_PER_TRY);
        let compression = if is_tried {
            self.options.compression
        } else {
            Compression::None
        };
        let handle = self.block.finish(|block| {
            if let Some(cache) = &self.cache {
                let (table, offset) = (TableId::new(self.properties.birth), output.offset());
                let block = Block::decode(Bytes::copy_from_slice(block));
                cache.insert(
                    BlockKey { table, offset },
                    &block.expect("it was just built"),
                );
            }
            output.append(block, compression).inspect(|handle| {
                let is_raw = handle.length as usize == block.len();
                *raw_count = if is_raw { *raw_count + 1 } else { 0 };
            })
        })?;
        let last = (self.last_key.as_slice(), self.last_trailer);
        self.index.add(last, next, handle);
        Ok(())
    }

    fn count(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8], same_key: bool) {
        let (properties, sequence) = (&mut self.properties, trailer.sequence());
        if properties.entry_count == 0 {
            properties.smallest = Bytes::copy_from_slice(user_key);
        }
        if trailer.kind() == Kind::PutUntil {
            self.expiries.extend(expires_at(value));
        }
        properties.entry_count += 1;
        properties.tombstone_count += u64::from(trailer.kind() == Kind::Delete);
        properties.user_key_count += u64::from(!same_key);
        properties.raw_key_bytes += long(user_key.len());
        properties.raw_value_bytes += long(value.len());
        properties.sequence_min = properties.sequence_min.min(sequence);
        properties.sequence_max = properties.sequence_max.max(sequence);
    }
}

/// The buffered output file.
struct Output {
    file: Arc<dyn VfsFile>,
    path: PathBuf,
    salt: Salt,
    pending: Vec<u8>,
    /// Bytes of the file before `pending`.
    written: u64,
    synced: u64,
    hasher: Xxh3,
}

impl Output {
    fn offset(&self) -> u64 {
        self.written + long(self.pending.len())
    }

    fn append(&mut self, payload: &[u8], compression: Compression) -> Result<Handle, SstableError> {
        let offset = self.offset();
        let handle = append_block(&mut self.pending, payload, offset, self.salt, compression);
        if self.pending.len() >= WRITE_BYTES {
            self.write()?;
        }
        if self.written - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(handle)
    }

    fn write(&mut self) -> Result<(), SstableError> {
        self.file
            .write_at(&self.pending, self.written)
            .map_err(SstableError::io("write", &self.path, self.written))?;
        self.hasher.update(&self.pending);
        self.written += long(self.pending.len());
        self.pending.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), SstableError> {
        self.file
            .sync_data()
            .map_err(SstableError::io("sync", &self.path, self.synced))?;
        self.synced = self.written;
        Ok(())
    }

    fn finish(mut self, footer: &[u8; FOOTER_BYTES]) -> Result<(u64, u64), SstableError> {
        self.pending.extend_from_slice(footer);
        self.write()?;
        if !mutant!("skip_table_fsync") {
            self.sync()?;
        }
        Ok((self.written, self.hasher.digest()))
    }
}
