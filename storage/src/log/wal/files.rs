//! Manages the write-ahead log's files: live ones, the preallocated next one, obsolete ones.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kelp_seams::{Job, Next, Step, mutant};

use super::format::{self, RECORD_HEADER_BYTES};
use super::handle::FileHandle;
use super::queue::RecordLocation;
use super::record::Record;
use crate::base::codec::index;
use crate::base::damage::ReadError;
use crate::base::error::{Corruption, is_no_descriptor};
use crate::base::ids::Lsn;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile, read_full};
use crate::log::{LogNumber, LogPosition};

/// The length of the first file; later ones double. Most databases are small.
pub(crate) const FIRST_FILE_BYTES: u64 = 1 << 20;

/// A live file of the log.
#[derive(Clone)]
pub(crate) struct WalFile {
    pub(crate) number: FileNumber,
    pub(crate) handle: Arc<FileHandle>,
    pub(crate) salt: Salt,
    /// The log position of its first byte.
    pub(crate) start: Lsn,
}

/// A record of the log that can be read without any lock.
pub(crate) struct Located {
    file: WalFile,
    location: RecordLocation,
}

/// Why a file could not be made.
pub(crate) struct CreateError {
    pub(crate) error: io::Error,
    /// Whether it may be tried again; never after a failed sync.
    pub(crate) retryable: bool,
}

/// The state of the next file, as the flusher finds it.
pub(crate) enum Prepared {
    Ready(Arc<dyn VfsFile>),
    /// The file job is creating it and will notify the flusher.
    Busy,
    Missing,
    Failed(io::Error),
}

pub(crate) struct WalFiles {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    database: DatabaseId,
    /// The length of the longest files.
    file_bytes: u64,
    /// Files created since the open, or since the log last had no live data.
    made: AtomicU64,
    /// Whether files are memory-mapped where that is safe.
    is_mapped: bool,
    open: Mutex<BTreeMap<Lsn, WalFile>>,
    next: Mutex<NextFile>,
    dead: Mutex<Vec<Arc<FileHandle>>>,
    /// Everything before this position is written, though perhaps not synced.
    written: AtomicU64,
    /// Everything before this position is synced.
    durable: AtomicU64,
}

#[derive(Default)]
struct NextFile {
    wanted: Option<FileNumber>,
    busy: Option<FileNumber>,
    ready: Option<(FileNumber, Arc<dyn VfsFile>)>,
    failed: Option<io::Error>,
}

impl WalFiles {
    pub(crate) fn new(
        vfs: Arc<dyn Vfs>,
        directory: PathBuf,
        database: DatabaseId,
        file_bytes: u64,
        is_mapped: bool,
        recovered: Vec<WalFile>,
        written: Lsn,
    ) -> Self {
        let open = recovered
            .into_iter()
            .map(|file| (file.start, file))
            .collect();
        Self {
            vfs,
            directory,
            database,
            file_bytes,
            made: AtomicU64::new(0),
            is_mapped,
            open: Mutex::new(open),
            next: Mutex::default(),
            dead: Mutex::default(),
            written: AtomicU64::new(written.0),
            // Recovery syncs what it found.
            durable: AtomicU64::new(written.0),
        }
    }

    /// Everything before this position can be read from the files.
    pub(crate) fn written(&self) -> Lsn {
        Lsn(self.written.load(Ordering::Acquire))
    }

    pub(crate) fn set_written(&self, end: Lsn) {
        self.written.store(end.0, Ordering::Release);
    }

    /// Everything before this position survives power loss, if the disk honours syncs.
    pub(crate) fn durable(&self) -> Lsn {
        Lsn(self.durable.load(Ordering::Acquire))
    }

    /// Marks everything before `end` as synced. Call it only once the sync has taken effect.
    pub(crate) fn set_durable(&self, end: Lsn) {
        self.durable.fetch_max(end.0, Ordering::AcqRel);
    }

    /// Finds the file of a record that has been written.
    pub(crate) fn locate(&self, location: RecordLocation) -> Located {
        let open = lock(&self.open);
        let (_, file) = open
            .range(..=location.lsn)
            .next_back()
            .expect("live entries keep their file");
        Located {
            file: file.clone(),
            location,
        }
    }

    /// Registers a file that is about to be written.
    pub(crate) fn add(&self, number: FileNumber, start: Lsn, file: Arc<dyn VfsFile>) {
        let file = WalFile {
            number,
            handle: Arc::new(FileHandle::new(&self.vfs, self.path(number), Some(file))),
            salt: Salt::new(self.database, number),
            start,
        };
        lock(&self.open).insert(start, file);
    }

    /// Queues the files that end before `live_from` for deletion; returns whether there were any.
    pub(crate) fn retire(&self, live_from: Lsn) -> bool {
        let mut open = lock(&self.open);
        let count = open.len();
        // A file ends where the next one starts; the newest one always stays.
        while open.keys().nth(1).is_some_and(|end| *end <= live_from) {
            lock(&self.dead).extend(open.pop_first().map(|(_, file)| file.handle));
        }
        open.len() < count
    }

    /// Whether any file ends before `live_from`, which is at most the current file's start.
    pub(crate) fn has_dead(&self, live_from: Lsn) -> bool {
        let open = lock(&self.open);
        let mut ends = open.keys().skip(1).copied().chain([self.written()]);
        !open.is_empty() && ends.any(|end| end <= live_from)
    }

    /// Resets file lengths to the minimum, because the log has no live data.
    pub(crate) fn reset_length(&self) {
        self.made.store(0, Ordering::Relaxed);
        // The preallocated file is too long; `create` truncates it.
        lock(&self.next).ready = None;
    }

    /// The length of the next file.
    fn next_length(&self) -> u64 {
        let doublings = self.made.fetch_add(1, Ordering::Relaxed).min(32);
        self.file_bytes.min(FIRST_FILE_BYTES << doublings)
    }

    /// The files with data after `from`, with the lengths of their frames. Only the last one grows.
    pub(crate) fn written_files(&self, from: Lsn) -> Vec<(PathBuf, u64)> {
        let open = lock(&self.open);
        let (written, newest) = (self.written(), open.keys().next_back());
        let ends = open.keys().skip(1).copied().chain([written]);
        let files = open.iter().zip(ends);
        let files = files.filter(|((start, _), end)| *end > from || Some(*start) == newest);
        let entry = |((start, file), end): ((&Lsn, &WalFile), Lsn)| {
            (file.handle.path().to_owned(), end.0.saturating_sub(start.0))
        };
        files.map(entry).collect()
    }

    /// The newest file; 0 when there is none.
    pub(crate) fn newest(&self) -> FileNumber {
        let open = lock(&self.open);
        let newest = open.values().next_back();
        newest.map_or(FileNumber::new(0), |file| file.number)
    }

    /// Where the newest file begins.
    pub(crate) fn newest_start(&self) -> Lsn {
        let open = lock(&self.open);
        open.keys().next_back().copied().unwrap_or_default()
    }

    /// How much of the log the next open reads.
    pub(crate) fn live_bytes(&self) -> u64 {
        let start = lock(&self.open).keys().next().copied();
        start.map_or(0, |start| self.written().0.saturating_sub(start.0))
    }

    /// The first closed file after `number`, with its length. All but the newest are closed.
    pub(crate) fn closed_after(&self, number: FileNumber) -> Option<(WalFile, u64)> {
        let open = lock(&self.open);
        let successors = open.values().skip(1);
        let mut closed = open.values().zip(successors);
        let (file, next) = closed.find(|(file, _)| file.number > number)?;
        Some((file.clone(), next.start.0 - file.start.0))
    }

    /// The number of live files.
    pub(crate) fn count(&self) -> usize {
        lock(&self.open).len()
    }

    /// Requests a file from the file job; false if it was already requested.
    pub(crate) fn want(&self, number: FileNumber) -> bool {
        let mut next = lock(&self.next);
        let asked = next.wanted == Some(number)
            || next.busy == Some(number)
            || matches!(&next.ready, Some((had, _)) if *had == number);
        if !asked {
            next.wanted = Some(number);
        }
        !asked
    }

    /// Whether the file job has a result for file `number`.
    pub(crate) fn is_prepared(&self, number: FileNumber) -> bool {
        let next = lock(&self.next);
        next.failed.is_some() || matches!(&next.ready, Some((had, _)) if *had == number)
    }

    /// Takes the file job's result for file `number`.
    pub(crate) fn take_prepared(&self, number: FileNumber) -> Prepared {
        let mut next = lock(&self.next);
        if next.busy == Some(number) {
            return Prepared::Busy;
        }
        if let Some(error) = next.failed.take() {
            return Prepared::Failed(error);
        }
        match next.ready.take() {
            Some((had, file)) if had == number => Prepared::Ready(file),
            _ => {
                next.wanted = None;
                Prepared::Missing
            }
        }
    }

    /// Creates an empty preallocated file and syncs it and its directory.
    pub(crate) fn create(&self, number: FileNumber) -> Result<Arc<dyn VfsFile>, CreateError> {
        let path = self.path(number);
        let file = match self.vfs.create(&path) {
            // A failed attempt of this process left it behind.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self
                .vfs
                .open(&path)
                .and_then(|file| file.set_len(0).map(|()| file)),
            other => other,
        };
        let file = file.map_err(|error| CreateError {
            error,
            retryable: true,
        })?;
        // Preallocation is optional: without it, each write allocates its own space.
        let length = self.next_length();
        let reserved = file.allocate(length);
        if let Err(error) = &reserved {
            tracing::warn!(%error, "cannot preallocate a log file");
        }
        let synced = file.sync_all().and_then(|()| self.sync_name());
        synced.map_err(|error| CreateError {
            // The directory could not be opened, so its sync has not failed.
            retryable: is_no_descriptor(&error),
            error,
        })?;
        if self.is_mapped && reserved.is_ok() {
            file.expect_small_writes(length);
        }
        Ok(file)
    }

    /// Makes the name of a new file durable.
    fn sync_name(&self) -> io::Result<()> {
        if mutant!("skip_directory_fsync") {
            return Ok(());
        }
        self.vfs.sync_dir(&self.directory)
    }

    pub(crate) fn path(&self, number: FileNumber) -> PathBuf {
        self.directory.join(number.wal_name())
    }

    /// Creates the requested file. Returns whether the flusher may be waiting for it.
    fn prepare(&self) -> bool {
        let Some(number) = lock(&self.next).start() else {
            return false;
        };
        let made = self.create(number);
        let mut next = lock(&self.next);
        next.busy = None;
        match made {
            Ok(file) => next.ready = Some((number, file)),
            // The flusher tries again itself when it needs the file.
            Err(failed) if failed.retryable => {}
            Err(failed) => next.failed = Some(failed.error),
        }
        true
    }

    /// Deletes one obsolete file. Returns whether there may be more.
    pub(super) fn remove_dead(&self) -> bool {
        let Some(handle) = lock(&self.dead).pop() else {
            return false;
        };
        // A file that stays is harmless: the next open finds it unneeded and tries again.
        let (path, is_read) = (handle.path(), Arc::strong_count(&handle) > 1);
        let kept = if is_read { handle.keep() } else { Ok(()) };
        if let Err(error) = kept.and_then(|()| self.vfs.remove(path)) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a log file");
        }
        true
    }
}

impl NextFile {
    fn start(&mut self) -> Option<FileNumber> {
        self.busy = self.wanted.take();
        self.busy
    }
}

impl Located {
    /// A corruption error at this record.
    fn corruption(&self, fault: &str) -> ReadError {
        Corruption::new(self.file.handle.path(), self.offset(), fault).into()
    }

    fn offset(&self) -> u64 {
        self.location.lsn.0 - self.file.start.0
    }

    /// Reads an entry's payload and checks that it is that entry.
    pub(crate) fn read_entry(
        &self,
        log: LogNumber,
        position: LogPosition,
    ) -> Result<bytes::Bytes, ReadError> {
        let offset = self.offset();
        let mut bytes = vec![0; RECORD_HEADER_BYTES + index(u64::from(self.location.bytes))];
        let handle = &self.file.handle;
        let count = handle
            .get()
            .and_then(|file| read_full(&*file, &mut bytes, offset));
        let count = count.map_err(ReadError::io(handle.path(), offset))?;
        if count < bytes.len() {
            return Err(self.corruption("the file ends inside an entry"));
        }
        let record = format::record_at(&bytes, 0, self.file.salt, offset)
            .ok_or_else(|| self.corruption("the checksum of an entry does not hold"))?;
        let expected = (log, position);
        let length = match Record::decode(record) {
            Some((found, Record::Append { position, payload }))
                if (found, position) == expected =>
            {
                payload.len()
            }
            _ => return Err(self.corruption("expected an entry, found another record")),
        };
        let start = bytes.len() - length;
        Ok(bytes::Bytes::from(bytes).slice(start..))
    }
}

/// The file job: preallocates and deletes files, so that commits do not wait for either.
pub(crate) struct FileJob {
    pub(crate) files: Arc<WalFiles>,
    /// Wakes the flusher, which may be waiting for a file.
    pub(crate) notify_flusher: Box<dyn Fn() + Send>,
}

impl Job for FileJob {
    fn step(&mut self) -> Step {
        if self.files.prepare() {
            (self.notify_flusher)();
            return Step::then(Next::Again);
        }
        Step::then(if self.files.remove_dead() {
            Next::Again
        } else {
            Next::Idle
        })
    }
}
