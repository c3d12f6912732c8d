//! Writes a table in one pass.

mod output;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::block::{Block, BlockBuilder, shared_bytes};
use super::cache::{BlockCache, BlockKey, TableId};
use super::error::SstableError;
use super::filter::{self, FilterKind};
use super::format::{Compression, Footer, Handle, SstableFormat};
use super::index::{IndexBuilder, IndexLimits};
use super::large_entry;
use super::properties::{Birth, Properties};
use super::reader::SstableFile;
use crate::base::codec::{index, long};
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::disk::file_number::FileNumber;
use crate::disk::salt::Salt;
use crate::disk::vfs::Vfs;
use crate::entries::expiring::expires_at;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use output::Output;

/// A deleted range may start at the successor of a maximum-length key.
const TABLE_KEY_BYTES_MAX: usize = KEY_BYTES_MAX + 1;

/// The number of a placeholder tombstone. It is arbitrary: table order decides precedence.
const FIRST_NUMBER: SequenceNumber = SequenceNumber::new(1);

/// The versions of one key may fill this many times the target block size before a split.
const SPLIT_KEY_FACTOR: usize = 4;

/// A longer value is written as it is. Compression needs two more copies in memory, and one for a read.
const COPIED_VALUE_BYTES_MAX: usize = 16 << 20;

/// The largest unpartitioned index: about that of a 20 MiB table with 4 KiB blocks.
const INDEX_BYTES_MAX: usize = 128 * 1024;

/// An index is short up to this estimate for each key. It then takes about as much memory as the filter.
const SHORT_INDEX_BYTES_PER_KEY: usize = 3;

/// An open reads the index, so even a short one has this limit.
const SHORT_INDEX_BYTES_MAX: usize = 4 << 20;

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
    /// Whether a longer index stays in one piece, and so in memory, if it is short for its keys. That
    /// spares each lookup one of its two blocks.
    pub(crate) keeps_short_index: bool,
    /// The index repeats this many bytes from the start of each large value.
    pub(crate) head_bytes: u8,
}

impl Default for SstableOptions {
    fn default() -> Self {
        Self {
            block_bytes_target: 4096,
            compression: Compression::Lz4,
            filter: FilterKind::Bloom(10),
            hash_index: true,
            index_bytes_max: INDEX_BYTES_MAX,
            keeps_short_index: false,
            head_bytes: 0,
        }
    }
}

impl SstableOptions {
    /// Partitions every index that is longer than one partition.
    pub(crate) fn with_small_root(self) -> Self {
        Self {
            index_bytes_max: INDEX_PARTITION_BYTES,
            keeps_short_index: false,
            ..self
        }
    }

    fn index_limits(self, key_count: usize) -> IndexLimits {
        let short = if self.keeps_short_index {
            (key_count * SHORT_INDEX_BYTES_PER_KEY).min(SHORT_INDEX_BYTES_MAX)
        } else {
            0
        };
        IndexLimits {
            single_bytes_max: self.index_bytes_max.max(short),
            partition_bytes_target: INDEX_PARTITION_BYTES.min(self.index_bytes_max),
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
    /// Set instead of entries in `block` if the open block is already in the output.
    streamed: Option<Handle>,
    /// The separator of the open block while that has only one large value.
    large: Option<(Vec<u8>, Trailer)>,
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
            output: Output::new(file, path, Salt::new(birth.origin, birth.number)),
            options,
            block: if options.hash_index {
                BlockBuilder::hashed()
            } else {
                BlockBuilder::default()
            },
            streamed: None,
            large: None,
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
        let shared = shared_bytes(&self.last_key, user_key);
        let key_order = self.last_key.get(shared).cmp(&user_key.get(shared));
        let order = key_order.then(trailer.cmp(&self.last_trailer));
        assert!(first || order.is_lt(), "versions come in ascending order");
        let same_key = !first && key_order.is_eq();
        if self.must_cut(user_key, value, same_key) {
            self.finish_block(Some(user_key))?;
        }
        self.large = None;
        if self.block.is_empty() {
            self.large =
                large_entry::separator(user_key, trailer.kind(), value, self.options.head_bytes);
        }
        let hash = filter::hash(user_key);
        if value.len() > COPIED_VALUE_BYTES_MAX {
            let (head, tail) = BlockBuilder::around(user_key, trailer, value);
            self.streamed = Some(self.output.stream(&[&head, value, &tail])?);
        } else {
            if !same_key || self.block.is_empty() {
                self.block.note_key(hash);
            }
            self.block.add_sharing(shared, user_key, trailer, value);
        }
        if !same_key {
            if self.options.filter != FilterKind::None {
                self.hashes.push(hash);
            }
            self.last_key.clear();
            self.last_key.extend_from_slice(user_key);
        }
        self.last_trailer = trailer;
        self.count(user_key, trailer, value, same_key);
        Ok(())
    }

    /// The current file size, without filter and index.
    #[inline]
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
        let limits = self.options.index_limits(index(properties.user_key_count));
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
            return self.streamed.is_some();
        }
        let target = self.options.block_bytes_target;
        let bytes_max = if same_key {
            target.saturating_mul(SPLIT_KEY_FACTOR)
        } else {
            target
        };
        self.block.bytes() + BlockBuilder::entry_bytes_max(user_key, value)
            > bytes_max.min(COPIED_VALUE_BYTES_MAX)
    }

    fn finish_block(&mut self, next: Option<&[u8]>) -> Result<(), SstableError> {
        let handle = self
            .streamed
            .take()
            .map_or_else(|| self.write_block(), Ok)?;
        match self.large.take() {
            Some(separator) if next.is_none_or(|next| *separator.0 < *next) => {
                self.index.add_with(separator, handle);
            }
            _ => self
                .index
                .add((&self.last_key, self.last_trailer), next, handle),
        }
        Ok(())
    }

    fn write_block(&mut self) -> Result<Handle, SstableError> {
        let (output, raw_count) = (&mut self.output, &mut self.raw_block_count);
        let is_tried = *raw_count < RAW_BLOCKS_TRIED || raw_count.is_multiple_of(BLOCKS_PER_TRY);
        let compression = if is_tried {
            self.options.compression
        } else {
            Compression::None
        };
        self.block.finish(|block| {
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
        })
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
