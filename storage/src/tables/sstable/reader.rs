//! Opens a table and reads its blocks.

mod file;
mod kept_filter;
mod lookup;
pub(super) mod open_files;
mod page_cache;
pub(super) mod read_ahead;
mod samples;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::KeyVersion;
use super::block::{Block, BlockFault, RestartPrefixes};
use super::cache::{BlockCache, BlockKey, TableId};
use super::error::SstableError;
use super::filter::Filter;
use super::format::{Handle, open_block};
use super::properties::{Birth, Properties};
use crate::base::damage::Suspect;
use crate::base::error::Corruption;
use crate::disk::file_number::FileNumber;
use crate::disk::quarantine::DamageWatch;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile};
use crate::entries::internal_key::Trailer;
use file::{open_file, read, read_block, read_footer};
use kept_filter::{RefusedFilter, read_filter};

/// The expected name, size and identity of a table file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SstableFile {
    /// The number in its name.
    pub(crate) number: FileNumber,
    pub(crate) bytes: u64,
    /// The table's permanent identity, which a copy keeps under a new number.
    pub(crate) birth: Birth,
}

/// The result of a lookup that does not read the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CachedLookup {
    /// The newest visible version.
    Hit(KeyVersion),
    /// The table has no visible version of the key.
    Absent,
    /// Unknown: use [`SstableReader::get`], which may read the disk.
    NeedsDisk,
}

/// An open table. It keeps the root of its index in memory, and its filter if that fits.
pub(crate) struct SstableReader {
    /// `None` if the file is in the shared cache of open files.
    file: Option<Arc<dyn VfsFile>>,
    path: PathBuf,
    bytes: u64,
    id: TableId,
    salt: Salt,
    index: Block,
    restart_prefixes: RestartPrefixes,
    /// All index entries must point below it.
    index_offset: u64,
    two_level_index: bool,
    filter: OnceLock<Filter>,
    refused_filter: Option<RefusedFilter>,
    properties: Properties,
    cache: Arc<BlockCache>,
    /// Receives damage reports once the table is part of the database.
    watch: OnceLock<Arc<DamageWatch>>,
}

impl Drop for SstableReader {
    fn drop(&mut self) {
        // Any other reader of this table reopens the file.
        if let Some(files) = self.cache.files() {
            files.remove(self.id);
        }
        self.cache.remove_large(self.id);
        self.cache.table_memory().release(self.pinned_bytes());
    }
}

impl SstableReader {
    /// Opens the table `table` in `directory`. Footer, index, filter and properties are read and
    /// checked, data blocks are not.
    pub(crate) fn open(
        vfs: &dyn Vfs,
        directory: &Path,
        table: SstableFile,
        cache: Arc<BlockCache>,
    ) -> Result<Self, SstableError> {
        let path = directory.join(table.number.sstable_name());
        Self::open_at(vfs, path, table, cache)
    }

    /// Like `open`, for a file of any name.
    pub(crate) fn open_at(
        vfs: &dyn Vfs,
        path: PathBuf,
        table: SstableFile,
        cache: Arc<BlockCache>,
    ) -> Result<Self, SstableError> {
        let file = open_file(vfs, &path, table.bytes)?;
        let footer = read_footer(&*file, &path, table.bytes)?;
        let block = |handle: Handle| read_block(&*file, &path, handle, footer.salt);

        let corrupt = |handle: Handle| {
            let (path, offset) = (&path, handle.offset);
            move |fault: &str| SstableError::from(Corruption::new(path, offset, fault))
        };
        let properties =
            Properties::decode(&block(footer.properties)?).map_err(corrupt(footer.properties))?;
        if properties.birth != table.birth {
            let fault = "the file is another table than the one that is expected here";
            return Err(corrupt(footer.properties)(fault));
        }
        let filter = footer
            .filter
            .map(|handle| read_filter(&*file, &path, handle, footer.salt))
            .transpose()?;
        let index = Block::decode(block(footer.index)?.into())
            .map_err(|fault| corrupt(footer.index)(fault.0))?;
        let restart_prefixes =
            RestartPrefixes::new(&index).map_err(|fault| corrupt(footer.index)(fault.0))?;
        let id = TableId::new(table.birth);
        let file = match cache.files() {
            Some(files) => {
                files.insert(id, file);
                None
            }
            None => Some(file),
        };
        let mut reader = Self {
            bytes: table.bytes,
            id,
            salt: footer.salt,
            index,
            restart_prefixes,
            index_offset: footer.index.offset,
            two_level_index: footer.two_level_index,
            filter: OnceLock::new(),
            refused_filter: None,
            properties,
            cache,
            file,
            path,
            watch: OnceLock::new(),
        };
        reader.cache.table_memory().add(reader.pinned_bytes());
        if let Some((filter, handle)) = filter.zip(footer.filter) {
            reader.offer_filter(filter, handle);
        }
        Ok(reader)
    }

    /// Opens table `number` without checking its length and birth against a manifest.
    pub(crate) fn open_any(
        vfs: &dyn Vfs,
        directory: &Path,
        number: FileNumber,
        cache: Arc<BlockCache>,
    ) -> Result<Self, SstableError> {
        let path = directory.join(number.sstable_name());
        let file = vfs
            .open_to_read(&path)
            .map_err(SstableError::io("open", &path, 0))?;
        let bytes = file.len().map_err(SstableError::io("measure", &path, 0))?;
        let footer = read_footer(&*file, &path, bytes)?;
        let properties = read_block(&*file, &path, footer.properties, footer.salt)?;
        let properties = Properties::decode(&properties)
            .map_err(|fault| Corruption::new(&path, footer.properties.offset, fault))?;
        let table = SstableFile {
            number,
            bytes,
            birth: properties.birth,
        };
        Self::open(vfs, directory, table, cache)
    }

    /// Reports damage to `watch` from now on. Before that, only the caller gets the error.
    pub(crate) fn watch(&self, watch: &Arc<DamageWatch>) {
        self.watch.get_or_init(|| Arc::clone(watch));
    }

    /// Reads `bytes_max` raw bytes at `offset`; fewer only at the end of the file.
    pub(crate) fn read_file(&self, offset: u64, bytes_max: usize) -> Result<Bytes, SstableError> {
        let left = self.bytes.saturating_sub(offset);
        let length = usize::try_from(left).map_or(bytes_max, |left| left.min(bytes_max));
        let bytes = self.twice(|| read(&*self.file(offset)?, &self.path, offset, length));
        bytes.map(Bytes::from)
    }

    /// The length of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Estimates, from the in-memory index, how many bytes precede `user_key`.
    pub(crate) fn bytes_before(&self, user_key: &[u8]) -> u64 {
        if user_key > &*self.properties.largest {
            return self.bytes;
        }
        // Blocks of data, or the partitions of their index, lie in order.
        let offset_of = |key: &[u8]| {
            let entry = self
                .index
                .find_between(&self.restart_prefixes, key, Trailer::BEFORE_ALL);
            let entry = entry.ok().flatten()?;
            Handle::decode(self.index.value_slice(&entry)).map(|handle| handle.offset)
        };
        let Some((first, found)) = offset_of(&[]).zip(offset_of(user_key)) else {
            return 0;
        };
        let part = u128::from(found.saturating_sub(first)) * u128::from(self.bytes);
        let whole = u128::from(self.index_offset.saturating_sub(first)).max(1);
        u64::try_from(part / whole).map_or(self.bytes, |bytes| bytes.min(self.bytes))
    }

    pub(crate) fn properties(&self) -> &Properties {
        &self.properties
    }

    /// Reports and returns corruption that has no specific offset.
    pub(crate) fn corruption(&self, fault: impl Into<String>) -> SstableError {
        self.report_damage(Corruption::new(&self.path, 0, fault).into())
    }

    /// The memory that index, filter and deleted ranges take for as long as the table is open.
    pub(crate) fn pinned_bytes(&self) -> usize {
        let filter = self.filter.get().map_or(0, Filter::bytes);
        self.index.bytes()
            + self.restart_prefixes.bytes()
            + filter
            + self.properties.deleted.bytes()
    }

    /// The number of blocks on the path to an entry: index, optional partition, data.
    pub(super) fn depth(&self) -> usize {
        if self.two_level_index { 3 } else { 2 }
    }

    /// The root index block and its offset.
    pub(super) fn root(&self) -> (Block, u64) {
        (self.index.clone(), self.index_offset)
    }

    /// The restart prefixes of the root index block.
    pub(super) fn restart_prefixes(&self) -> &RestartPrefixes {
        &self.restart_prefixes
    }

    /// Decodes and bounds-checks the handle `value` from the index block at `offset`.
    pub(super) fn handle(&self, value: &[u8], offset: u64) -> Result<Handle, SstableError> {
        let fault = BlockFault("an index entry is out of bounds");
        Handle::decode(value)
            .filter(|handle| handle.end().is_some_and(|end| end <= self.index_offset))
            .ok_or_else(|| self.corrupt(offset, fault))
    }

    /// Gets a block from the cache or the file. With `keep`, adds it to the cache.
    pub(super) fn block(&self, handle: Handle, keep: bool) -> Result<Block, SstableError> {
        let (offset, length) = (handle.offset, handle.stored_bytes());
        let stored = || read(&*self.file(offset)?, &self.path, offset, length);
        self.block_from(handle, keep, stored)
    }

    /// Like `block`, with the source of its stored bytes.
    fn block_from(
        &self,
        handle: Handle,
        keep: bool,
        mut stored: impl FnMut() -> Result<Vec<u8>, SstableError>,
    ) -> Result<Block, SstableError> {
        if let Some(block) = self.cached_block(handle) {
            return Ok(block);
        }
        self.cache.counters().missed();
        let block = self.twice(|| {
            let corrupt = |fault: &str| Corruption::new(&self.path, handle.offset, fault);
            let bytes = open_block(stored()?, handle.offset, self.salt).map_err(corrupt)?;
            Block::decode(bytes.into()).map_err(|fault| corrupt(fault.0).into())
        })?;
        if keep {
            self.cache.insert(self.key(handle), &block);
        }
        Ok(block)
    }

    /// Like `block`, but a block that is not in memory is an error of the kind `WouldBlock`.
    pub(super) fn block_in_memory(
        &self,
        handle: Handle,
        keep: bool,
    ) -> Result<Block, SstableError> {
        self.block_without_waiting(handle, keep).ok_or_else(|| {
            SstableError::io("read", &self.path, handle.offset)(io::ErrorKind::WouldBlock.into())
        })
    }

    /// The open file. `offset` is only for the error message.
    fn file(&self, offset: u64) -> Result<Arc<dyn VfsFile>, SstableError> {
        match (&self.file, self.cache.files()) {
            (None, Some(files)) => {
                let opened = files.get(self.id, &self.path);
                opened.map_err(SstableError::io("open", &self.path, offset))
            }
            (Some(file), _) => Ok(Arc::clone(file)),
            (None, None) => unreachable!("a table has its file, or shares it"),
        }
    }

    fn cached_block(&self, handle: Handle) -> Option<Block> {
        self.cache.get(self.key(handle))
    }

    fn key(&self, handle: Handle) -> BlockKey {
        BlockKey {
            table: self.id,
            offset: handle.offset,
        }
    }

    /// A fault in the block at `offset`.
    pub(super) fn corrupt(&self, offset: u64, fault: BlockFault) -> SstableError {
        self.report_damage(Corruption::new(&self.path, offset, fault.0).into())
    }

    /// Reports damage without a reread: the bytes passed their checksum, so they would not change.
    fn report_damage(&self, error: SstableError) -> SstableError {
        if let (Some(watch), Some(damage)) = (self.watch.get(), error.damage()) {
            watch.report(&damage);
        }
        error
    }

    fn twice<T>(
        &self,
        mut read: impl FnMut() -> Result<T, SstableError>,
    ) -> Result<T, SstableError> {
        match self.watch.get() {
            Some(watch) => watch.read_twice(read),
            None => read(),
        }
    }
}
