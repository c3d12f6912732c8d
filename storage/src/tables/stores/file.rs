//! The file of a store: its header, checked reads, its part of the block cache, and the
//! editions that are still read.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::codec::{FormatFault, decode_checked, index, long, with_checksum};
use crate::base::damage::{ReadError, Suspect};
use crate::base::error::{Corruption, MISSING, OpenError, StorageError};
use crate::base::kind::KeyspaceKind;
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::disk::file_number::FileNumber;
use crate::disk::quarantine::DamageWatch;
use crate::disk::vfs::{Vfs, VfsFile, read_full};
use crate::tables::catalog::DeadFiles;
use crate::tables::sstable::{Birth, BlockCache, TableId};

/// The header has a page of its own, which is never written again.
pub(crate) const DATA_START: u64 = 4096;

const MAGIC: u32 = u32::from_le_bytes(*b"KSTO");
const VERSION: u16 = 1;

/// Magic number, version, kind, origin, number and checksum.
const HEADER_BYTES: usize = 4 + 2 + 1 + 16 + 8 + 4;

/// The structure of a store's data. The number is in the file's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Tree = 1,
    Hash = 2,
}

impl StoreKind {
    /// The store that a keyspace of `kind` has, if any.
    pub(crate) fn of(kind: KeyspaceKind) -> Option<Self> {
        match kind {
            KeyspaceKind::Lsm => None,
            KeyspaceKind::Tree => Some(Self::Tree),
            KeyspaceKind::Hash => Some(Self::Hash),
        }
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        let mut kinds = [Self::Tree, Self::Hash].into_iter();
        kinds.find(|kind| *kind as u8 == number)
    }

    pub(crate) fn of_keyspace(self) -> KeyspaceKind {
        match self {
            Self::Tree => KeyspaceKind::Tree,
            Self::Hash => KeyspaceKind::Hash,
        }
    }
}

/// Where a file is, and what it shares with the database.
#[derive(Clone)]
pub(crate) struct FileParts {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) directory: PathBuf,
    pub(crate) cache: Arc<BlockCache>,
    /// `None` if the file belongs to another process, whose updates look like damage.
    pub(crate) damage: Option<Arc<DamageWatch>>,
    pub(crate) dead_files: Arc<DeadFiles>,
}

/// The file that all states of one store share.
pub(crate) struct StoreFile {
    parts: FileParts,
    kind: StoreKind,
    birth: Birth,
    path: PathBuf,
    id: TableId,
    /// A hash of the header, different for each file.
    salt: u64,
    /// The count of pins of each edition that has any.
    pins: Mutex<BTreeMap<u64, usize>>,
    /// The editions that other processes read, as of the last [`Self::look_for_readers`].
    foreign_pins: Mutex<Vec<Range<u64>>>,
    /// The key of its open file.
    handle_id: TableId,
    /// Whether it was cut below the length of an earlier state.
    has_shrunk: AtomicBool,
    /// Set when no later version will need the file: its length.
    dead: OnceLock<u64>,
}

/// Keeps the space of one edition from being reused.
pub(crate) struct Pin {
    file: Arc<StoreFile>,
    edition: u64,
}

impl StoreFile {
    /// Names the file; does not touch the disk.
    pub(crate) fn new(parts: FileParts, kind: StoreKind, birth: Birth) -> Self {
        Self {
            path: parts.directory.join(birth.number.store_name()),
            id: TableId::new(birth),
            salt: xxh3_64(&header(kind, birth)),
            pins: Mutex::default(),
            foreign_pins: Mutex::default(),
            handle_id: TableId::new(birth),
            has_shrunk: AtomicBool::new(false),
            dead: OnceLock::new(),
            parts,
            kind,
            birth,
        }
    }

    /// The same file under another name.
    pub(super) fn at(mut self, path: &Path) -> Self {
        path.clone_into(&mut self.path);
        self
    }

    /// The file of another process, which keeps `edition` whole while this one has it open.
    pub(crate) fn announced(mut self, edition: u64) -> Result<Self, ReadError> {
        // An announcement lasts as long as its open file, so each state has one of its own.
        self.handle_id = self.id.stamped(edition);
        if let Err(error) = self.handle()?.announce_reader(edition) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "the writer cannot be told of this reader");
        }
        Ok(self)
    }

    /// Finds the editions that other processes read, or forgets them unless `are_kept`.
    pub(crate) fn look_for_readers(&self, are_kept: bool) -> Result<(), ReadError> {
        let found = if are_kept {
            // A file system without locks has no announcements either.
            self.handle()?.announced_readers().unwrap_or_default()
        } else {
            Vec::new()
        };
        *lock(&self.foreign_pins) = found;
        Ok(())
    }

    pub(super) fn note_shrunk(&self) {
        self.has_shrunk.store(true, Ordering::SeqCst);
    }

    /// Whether the free pages at the end of an earlier state may be cut off.
    pub(crate) fn has_shrunk(&self) -> bool {
        self.has_shrunk.load(Ordering::SeqCst)
    }

    /// Creates the file with its header, and returns it for writing. Nothing is synced.
    pub(crate) fn create(&self) -> Result<Arc<dyn VfsFile>, StorageError> {
        let mut page = header(self.kind, self.birth);
        page.resize(index(DATA_START), 0);
        let created = self.parts.vfs.create(&self.path);
        let written = created.and_then(|file| file.write_at(&page, 0).map(|()| file));
        written.map_err(|error| self.write_error(error))
    }

    /// Opens the file for an update.
    pub(crate) fn open_to_write(&self) -> Result<Arc<dyn VfsFile>, StorageError> {
        let opened = self.parts.vfs.open(&self.path);
        opened.map_err(|error| self.write_error(error))
    }

    /// Checks that this is the expected file, and that it has at least `bytes_min` bytes.
    pub(crate) fn check_header(&self, bytes_min: u64) -> Result<(), OpenError> {
        let found = self.read_once(0, HEADER_BYTES)?;
        decode_checked(&found, MAGIC, 0..=VERSION, |_| Some(())).map_err(|fault| match fault {
            FormatFault::Damaged => Corruption::new(&self.path, 0, "the header is damaged").into(),
            FormatFault::Newer(version) => OpenError::newer_format(&self.path, version, VERSION),
        })?;
        if found != header(self.kind, self.birth) {
            let fault = "the file is another store than the one that is expected here";
            return Err(Corruption::new(&self.path, 0, fault).into());
        }
        let bytes = self.handle()?.len().map_err(ReadError::io(&self.path, 0))?;
        if bytes < bytes_min {
            let fault = format!("the file has {bytes} bytes instead of {bytes_min}");
            return Err(Corruption::new(&self.path, bytes, fault).into());
        }
        Ok(())
    }

    pub(crate) fn kind(&self) -> StoreKind {
        self.kind
    }

    pub(crate) fn birth(&self) -> Birth {
        self.birth
    }

    pub(crate) fn number(&self) -> FileNumber {
        self.birth.number
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A checksum of `bytes` that is valid only at `offset` of this file.
    pub(crate) fn checksum(&self, offset: u64, bytes: &[u8]) -> u32 {
        let seed = (self.salt ^ offset).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        let mut hasher = crc32fast::Hasher::new_with_initial(u32::try_from(seed).unwrap_or(0));
        hasher.update(bytes);
        hasher.finalize()
    }

    /// Reads `length` bytes and gives them to `decode`, which verifies them. A failure is tried
    /// once more, and then reported as damage of the database. The caller bounds `length`.
    pub(crate) fn read<T>(
        &self,
        offset: u64,
        length: usize,
        mut decode: impl FnMut(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, ReadError> {
        let mut read = || {
            let bytes = self.read_once(offset, length)?;
            decode(bytes).map_err(|fault| self.corruption(offset, fault))
        };
        match &self.parts.damage {
            Some(watch) if watch.is_stopped() => read().map_err(|error| match error {
                ReadError::Corruption(_) => {
                    let cause = "the database was closed, and the file has changed since";
                    ReadError::io(&self.path, offset)(io::Error::other(cause))
                }
                error @ ReadError::Io { .. } => error,
            }),
            Some(watch) => watch.read_twice(read),
            None => read(),
        }
    }

    /// Reads exactly `length` bytes. Reports no damage: for the open, scrubbing and repair.
    pub(crate) fn read_once(&self, offset: u64, length: usize) -> Result<Bytes, ReadError> {
        let mut bytes = vec![0; length];
        let count = read_full(&*self.handle()?, &mut bytes, offset);
        let count = count.map_err(|error| ReadError::io(&self.path, offset)(error))?;
        if count < length {
            let end = offset.saturating_add(long(count));
            return Err(self.corruption(end, "the file is cut off"));
        }
        Ok(bytes.into())
    }

    /// The error for wrong bytes at `offset`. Reports no damage.
    pub(crate) fn corruption(&self, offset: u64, fault: &str) -> ReadError {
        Corruption::new(&self.path, offset, fault).into()
    }

    /// Reports bytes that passed their checksum but make no sense; a second read would not help.
    pub(crate) fn report(&self, offset: u64, fault: &str) -> ReadError {
        let error = self.corruption(offset, fault);
        if let (Some(watch), Some(damage)) = (&self.parts.damage, error.damage()) {
            watch.report(&damage);
        }
        error
    }

    /// Adds the file's name to a failed write.
    pub(crate) fn write_error(&self, error: io::Error) -> StorageError {
        StorageError::from(error).at("write", &self.path)
    }

    /// The verified bytes that were cached for `offset` and `stamp`.
    pub(crate) fn cached(&self, offset: u64, stamp: u64) -> Option<Bytes> {
        self.parts.cache.page(self.id.stamped(stamp), offset)
    }

    /// Caches verified bytes. Space is reused, also by the retry of a dropped update, so `stamp`
    /// must tell apart all contents that `offset` ever has.
    pub(crate) fn cache(&self, offset: u64, stamp: u64, bytes: Bytes) {
        let cache = &self.parts.cache;
        cache.insert_page(self.id.stamped(stamp), offset, bytes);
    }

    /// The block cache, and the ID that it has for the contents that `stamp` names.
    #[inline]
    pub(super) fn cache_for(&self, stamp: u64) -> (&BlockCache, TableId) {
        (&self.parts.cache, self.id.stamped(stamp))
    }

    /// Records a lookup whose result goes to the row cache, which shares the cache's memory.
    pub(crate) fn note_row_demand(&self) {
        self.parts.cache.note_demand();
    }

    /// Like `uncache` for each offset and stamp. It takes little time, however many there are.
    pub(super) fn retire(&self, pages: impl ExactSizeIterator<Item = (u64, u64)>) {
        let pages = pages.map(|(offset, stamp)| (self.id.stamped(stamp), offset));
        self.parts.cache.retire_pages(pages);
    }

    /// Frees the memory of cached bytes that were replaced.
    pub(crate) fn uncache(&self, offset: u64, stamp: u64) {
        self.parts.cache.remove_page(self.id.stamped(stamp), offset);
    }

    pub(crate) fn pin(self: &Arc<Self>, edition: u64) -> Pin {
        *lock(&self.pins).entry(edition).or_default() += 1;
        let file = Arc::clone(self);
        Pin { file, edition }
    }

    /// Whether a state of one of `editions` is alive. Space that was written in edition `a`
    /// and freed in edition `b` can be reused when `a..b` is not pinned.
    pub(crate) fn is_pinned(&self, editions: Range<u64>) -> bool {
        let meets = |read: &Range<u64>| read.start < editions.end && editions.start < read.end;
        !editions.is_empty()
            && (lock(&self.foreign_pins).iter().any(meets)
                || lock(&self.pins).range(editions).next().is_some())
    }

    /// Marks the file obsolete: it is removed after the last reference is dropped.
    pub(super) fn mark_dead(&self, bytes: u64) {
        if self.dead.set(bytes).is_ok() {
            self.parts.dead_files.note_dead(bytes);
        }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.dead.get().is_some()
    }

    /// The file, open for reading. The database bounds the count of open files.
    fn handle(&self) -> Result<Arc<dyn VfsFile>, ReadError> {
        let opened = match self.parts.cache.files() {
            Some(files) => files.get(self.handle_id, &self.path),
            None => self.parts.vfs.open_to_read(&self.path),
        };
        opened.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => self.corruption(0, MISSING),
            _ => ReadError::io(&self.path, 0)(error),
        })
    }
}

impl Drop for StoreFile {
    fn drop(&mut self) {
        if let Some(files) = self.parts.cache.files() {
            files.remove(self.handle_id);
        }
        if let Some(bytes) = self.dead.take() {
            self.parts
                .dead_files
                .remove_dead(self.number().store_name(), bytes);
        }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = lock(&self.file.pins);
        let count = pins.get_mut(&self.edition).expect("a pin is counted");
        *count -= 1;
        if *count == 0 {
            pins.remove(&self.edition);
        }
    }
}

fn header(kind: StoreKind, birth: Birth) -> Vec<u8> {
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend_from_slice(&MAGIC.to_le_bytes());
    header.extend_from_slice(&VERSION.to_le_bytes());
    header.push(kind as u8);
    header.extend_from_slice(birth.origin.as_bytes());
    header.extend_from_slice(&birth.number.get().to_le_bytes());
    with_checksum(header)
}
