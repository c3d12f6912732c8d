//! References to parts of the file: their encoding, and the reads that verify them.

use std::ops::Range;

use bytes::Bytes;

use super::node::{NODE_BYTES_MAX, Node};
use crate::base::codec::{Reader, long, push_varint};
use crate::base::damage::ReadError;
use crate::tables::stores::{DATA_START, Root, StoreFile};

/// The unit in which space is allocated.
pub(super) const PAGE_BYTES: usize = 4096;
pub(super) const PAGE: u64 = PAGE_BYTES as u64;

/// The first page after the file's header.
pub(super) const FIRST_PAGE: u64 = 1;
const _: () = assert!(FIRST_PAGE * PAGE == DATA_START);

/// A checksum is computed in chunks of this length, so that a check can verify a value in steps.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

/// All inner nodes but the last of each level have two children or more, so no file needs more.
const HEIGHT_MAX: u8 = 64;

/// Takes the place of the level in the cache key of a value.
const VALUE_LEVEL: u8 = u8::MAX;

pub(super) const MISMATCH: &str = "the page does not match its checksum";

/// A node, a value or a free list. It begins at a page, and has the rest of its last page to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) page: u64,
    pub(super) bytes: usize,
    /// The edition that wrote it.
    pub(super) edition: u64,
    pub(super) checksum: u32,
}

/// A reference to a node. It says enough to delete most leaves without reading them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Child {
    pub(super) extent: Extent,
    /// 0 for a leaf.
    pub(super) level: u8,
    /// The count of the node's own records.
    pub(super) count: usize,
    /// Whether it is a leaf with a value in an extent of its own.
    pub(super) has_overflow: bool,
}

/// The decoded [`Root::detail`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Detail {
    /// The root node; none if the tree is empty.
    pub(super) top: Option<Child>,
    /// None if no page is free.
    pub(super) free_list: Option<Extent>,
    /// [`Root::file_bytes`] in pages.
    pub(super) page_count: u64,
}

/// Names the verified contents of an extent in the block cache.
#[derive(Clone, Copy, Debug)]
pub(super) struct CacheKey {
    offset: u64,
    stamp: u64,
}

impl Extent {
    #[inline]
    pub(super) fn offset(&self) -> u64 {
        self.page * PAGE
    }

    #[inline]
    pub(super) fn pages(&self) -> Range<u64> {
        self.page..self.page + pages_for(self.bytes)
    }

    /// Whether it is not empty, and lies between the header and the end of the file.
    pub(super) fn is_within(&self, page_count: u64) -> bool {
        (FIRST_PAGE..page_count).contains(&self.page)
            && (1..=page_count - self.page).contains(&pages_for(self.bytes))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.checksum.to_le_bytes());
        push_varint(out, self.page);
        push_varint(out, long(self.bytes));
        push_varint(out, self.edition);
    }

    #[inline]
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            checksum: reader.u32()?,
            page: reader.varint()?,
            bytes: usize::try_from(reader.varint()?).ok()?,
            edition: reader.varint()?,
        })
    }

    /// Reads, verifies and decodes the contents. A failure is reported as damage.
    pub(super) fn read<T>(
        &self,
        file: &StoreFile,
        decode: impl Fn(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, ReadError> {
        file.read(self.offset(), self.bytes, |bytes| {
            decode(self.verify(file, bytes)?)
        })
    }

    /// Like `read`, but reports no damage.
    pub(super) fn read_once<T>(
        &self,
        file: &StoreFile,
        decode: impl Fn(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, ReadError> {
        let bytes = file.read_once(self.offset(), self.bytes)?;
        let decoded = self.verify(file, bytes).and_then(decode);
        decoded.map_err(|fault| file.corruption(self.offset(), fault))
    }

    pub(super) fn verify(&self, file: &StoreFile, bytes: Bytes) -> Result<Bytes, &'static str> {
        let is_intact = extend_checksum(0, file, self.offset(), &bytes) == self.checksum;
        is_intact.then_some(bytes).ok_or(MISMATCH)
    }

    /// The cache key, if the extent holds a value.
    pub(super) fn value_key(&self) -> CacheKey {
        self.cache_key(VALUE_LEVEL)
    }

    /// The checksum tells apart the attempts at one edition. The level ensures that cached bytes
    /// are only used as what they were validated as.
    #[inline]
    fn cache_key(&self, level: u8) -> CacheKey {
        CacheKey {
            offset: self.offset(),
            stamp: self.edition << 40 | u64::from(level) << 32 | u64::from(self.checksum),
        }
    }
}

impl Child {
    pub(super) fn is_within(&self, page_count: u64) -> bool {
        self.extent.bytes <= NODE_BYTES_MAX && self.extent.is_within(page_count)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.extent.encode(out);
        push_varint(out, long(self.count) << 1 | u64::from(self.has_overflow));
    }

    #[inline]
    pub(super) fn decode(reader: &mut Reader<'_>, level: u8) -> Option<Self> {
        let (extent, contents) = (Extent::decode(reader)?, reader.varint()?);
        Some(Self {
            extent,
            level,
            count: usize::from(u16::try_from(contents >> 1).ok()?),
            has_overflow: contents & 1 == 1,
        })
    }

    pub(super) fn read(&self, file: &StoreFile, page_count: u64) -> Result<Node, ReadError> {
        let decode = |bytes| Node::decode(bytes, self, page_count);
        self.extent.read(file, decode)
    }

    pub(super) fn read_once(&self, file: &StoreFile, page_count: u64) -> Result<Node, ReadError> {
        let decode = |bytes| Node::decode(bytes, self, page_count);
        self.extent.read_once(file, decode)
    }

    #[inline]
    pub(super) fn cached(&self, file: &StoreFile) -> Option<Node> {
        let (cache, id) = file.cache_for(self.cache_key().stamp);
        cache.node(id, self.extent.offset()).map(Node::trusted)
    }

    /// The bytes of the node if they are cached. Waits neither for the disk nor for their memory.
    pub(super) fn cached_ahead(&self, file: &StoreFile) -> Option<Bytes> {
        let (cache, id) = file.cache_for(self.cache_key().stamp);
        cache.node_ahead(id, self.extent.offset())
    }

    /// Caches the valid `bytes` of the node.
    pub(super) fn cache(&self, file: &StoreFile, bytes: Bytes) {
        let (cache, id) = file.cache_for(self.cache_key().stamp);
        cache.insert_node(id, self.extent.offset(), bytes);
    }

    #[inline]
    pub(super) fn cache_key(&self) -> CacheKey {
        self.extent.cache_key(self.level)
    }
}

impl Detail {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = vec![self.top.map_or(0, |top| top.level + 1)];
        if let Some(top) = &self.top {
            top.encode(&mut out);
        }
        if let Some(list) = &self.free_list {
            list.encode(&mut out);
        }
        out.into()
    }

    pub(super) fn decode(file: &StoreFile, root: &Root) -> Result<Self, ReadError> {
        Self::parse(root).ok_or_else(|| file.corruption(0, "the root of the tree is malformed"))
    }

    fn parse(root: &Root) -> Option<Self> {
        let page_count = root.file_bytes / PAGE;
        let mut reader = Reader::new(&root.detail);
        let top = match reader.u8() {
            None | Some(0) => None,
            Some(height @ ..=HEIGHT_MAX) => Some(Child::decode(&mut reader, height - 1)?),
            Some(_) => return None,
        };
        let free_list = match reader.rest() {
            [] => None,
            _ => Some(Extent::decode(&mut reader)?),
        };
        let is_valid = reader.rest().is_empty()
            && root.file_bytes.is_multiple_of(PAGE)
            && page_count >= FIRST_PAGE
            && top.is_none_or(|top| top.is_within(page_count))
            && free_list.is_none_or(|list| list.is_within(page_count));
        is_valid.then_some(Self {
            top,
            free_list,
            page_count,
        })
    }
}

impl CacheKey {
    pub(super) fn get(self, file: &StoreFile) -> Option<Bytes> {
        file.cached(self.offset, self.stamp)
    }

    pub(super) fn insert(self, file: &StoreFile, bytes: Bytes) {
        file.cache(self.offset, self.stamp, bytes);
    }

    pub(super) fn retire(keys: &[Self], file: &StoreFile) {
        file.retire(keys.iter().map(|key| (key.offset, key.stamp)));
    }

    pub(super) fn remove(self, file: &StoreFile) {
        file.uncache(self.offset, self.stamp);
    }
}

#[inline]
pub(super) fn pages_for(bytes: usize) -> u64 {
    long(bytes.div_ceil(PAGE_BYTES))
}

/// Adds `bytes`, which begin a chunk at `offset`, to the checksum of the chunks before them. The
/// checksum of no chunks is 0.
pub(super) fn extend_checksum(mut sum: u32, file: &StoreFile, offset: u64, bytes: &[u8]) -> u32 {
    for (index, chunk) in bytes.chunks(CHUNK_BYTES).enumerate() {
        let own = file.checksum(offset + long(index * CHUNK_BYTES), chunk);
        sum = sum.wrapping_mul(0x9E37_79B1).wrapping_add(own);
    }
    sum
}
