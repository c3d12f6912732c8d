//! A disk in memory that can lose what was not synced.
//!
//! Each file and directory has a visible state, a durable state and the changes between them.
//! [`MemFs::crash_clone`] simulates power loss: each unsynced sector, length change and directory
//! change may survive or not, and [`EveryCrash`] enumerates all combinations. [`MemFs::kill_clone`]
//! simulates a process kill: all writes stay visible, but none gets durable.
//!
//! Syncs may be held in flight, so that a simulation can cut the power before they end.

mod crash;
mod file;
mod held;
mod image;
mod names;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kelp_seams::Rng;

use self::crash::RandomCrash;
pub use self::crash::{Crash, CrashPart, EveryCrash};
use self::file::{Content, MemFile};
use self::held::Syncs;
use self::names::Names;
use super::{Vfs, VfsFile, VfsLock};

/// Called with the ordinal of each sync, before the sync takes effect.
pub type SyncHook = Arc<dyn Fn(u64, &MemFs) + Send + Sync>;

/// A file system in memory. Clones share one disk.
#[derive(Clone, Default)]
pub struct MemFs {
    disk: Arc<Disk>,
}

#[derive(Default)]
struct Disk {
    names: Mutex<Names>,
    syncs: Mutex<Syncs>,
    locked: Mutex<BTreeSet<PathBuf>>,
    keep_earlier: Mutex<usize>,
    /// The limit on the total size of all files.
    capacity: Option<u64>,
}

impl MemFs {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty disk that is full when its files total `bytes`.
    pub fn with_capacity(bytes: u64) -> Self {
        let disk = Disk {
            capacity: Some(bytes),
            ..Disk::default()
        };
        Self {
            disk: Arc::new(disk),
        }
    }

    /// The count of syncs of files and directories so far.
    pub fn sync_count(&self) -> u64 {
        lock(&self.disk.syncs).count
    }

    /// Calls `hook` before each sync takes effect, so that it can take an image of a crash there.
    pub fn on_sync(&self, hook: SyncHook) {
        lock(&self.disk.syncs).hook = Some(hook);
    }

    /// A copy of the disk after a random power loss. All data in the copy is durable.
    ///
    /// Unsynced changes are all lost, all survive, or each survive with probability 0.5 or 0.9.
    /// Sectors have 512 or 4,096 bytes. Lost data in a file that grew reads as zeros or garbage.
    #[must_use]
    pub fn crash_clone(&self, rng: &dyn Rng) -> Self {
        self.crash_before(u64::MAX, &mut RandomCrash::new(rng))
    }

    /// A copy after a power loss before change number `before`; `crash` chooses what survives.
    #[must_use]
    pub fn crash_before(&self, before: u64, crash: &mut dyn Crash) -> Self {
        let names = lock(&self.disk.names).after_crash(before, crash);
        self.next(names)
    }

    /// A copy after a process kill: the same visible and durable state, without locks.
    #[must_use]
    pub fn kill_clone(&self) -> Self {
        self.kill_before(u64::MAX)
    }

    /// The same when the process was killed before the change `before`.
    #[must_use]
    pub fn kill_before(&self, before: u64) -> Self {
        let names = lock(&self.disk.names).copy(before);
        self.next(names)
    }

    fn next(&self, names: Names) -> Self {
        let disk = Disk {
            names: Mutex::new(names),
            keep_earlier: Mutex::new(*lock(&self.disk.keep_earlier)),
            capacity: self.disk.capacity,
            ..Disk::default()
        };
        // Continue the numbering, so that new changes sort after the pending ones.
        lock(&disk.syncs).start_at(self.position());
        Self {
            disk: Arc::new(disk),
        }
    }

    /// Simulates a failed sync as on most systems: unsynced data stays visible but is marked clean,
    /// so it becomes durable only if it is written again.
    ///
    /// # Errors
    /// There is no such file.
    pub fn lose_dirty(&self, path: &Path) -> io::Result<()> {
        let content = lock(&self.disk.names).find(path)?;
        let since = self.last_sync_in_flight(&content);
        lock(&content).lose_dirty(since);
        Ok(())
    }

    /// Silently corrupts a file's visible and durable content.
    ///
    /// # Errors
    /// There is no such file.
    pub fn corrupt(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let content = lock(&self.disk.names).find(path)?;
        lock(&content).rewrite(change);
        Ok(())
    }

    /// Keeps for each file the last `count` sectors of 4,096 bytes that became durable and were
    /// overwritten since, see [`earlier_sectors`](Self::earlier_sectors). None at first.
    pub fn keep_earlier_sectors(&self, count: usize) {
        *lock(&self.disk.keep_earlier) = count;
    }

    /// The offsets and former durable content of overwritten 4,096-byte sectors, oldest first.
    ///
    /// # Errors
    /// There is no such file.
    pub fn earlier_sectors(&self, path: &Path) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let content = lock(&self.disk.names).find(path)?;
        let earlier = lock(&content).earlier().cloned().collect();
        Ok(earlier)
    }

    /// The durable bytes of a file, up to the last one that was ever written.
    ///
    /// # Errors
    /// There is no such file.
    pub fn durable_bytes(&self, path: &Path) -> io::Result<Vec<u8>> {
        let content = lock(&self.disk.names).find(path)?;
        let bytes = lock(&content).durable().stored.clone();
        Ok(bytes)
    }

    /// Silently replaces durable bytes. Does nothing and returns false if some of them are not
    /// durable or have a pending change.
    ///
    /// # Errors
    /// There is no such file.
    pub fn overwrite_durable(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let content = lock(&self.disk.names).find(path)?;
        let done = lock(&content).overwrite(offset, bytes);
        Ok(done)
    }

    /// All files, sorted, with their lengths.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let names = lock(&self.disk.names);
        let files = names.files();
        files
            .map(|(path, content)| (path.to_owned(), lock(content).visible().length))
            .collect()
    }

    /// The sum of the lengths of all files.
    pub fn used_bytes(&self) -> u64 {
        let names = lock(&self.disk.names);
        let lengths = names
            .files()
            .map(|(_, content)| lock(content).visible().length);
        lengths.fold(0, u64::saturating_add)
    }

    /// Fails if the disk has no space to grow a file from `length` to `longer`.
    fn check_growth(&self, length: u64, longer: u64) -> io::Result<()> {
        let growth = longer.saturating_sub(length);
        let is_too_much = |capacity| self.used_bytes().saturating_add(growth) > capacity;
        if growth > 0 && self.disk.capacity.is_some_and(is_too_much) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn file(&self, content: Arc<Mutex<Content>>) -> Arc<dyn VfsFile> {
        Arc::new(MemFile {
            disk: self.clone(),
            content,
        })
    }
}

impl Vfs for MemFs {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        lock(&self.disk.names).add_directory(path);
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let content = lock(&self.disk.names).create(self.next_change(), path)?;
        Ok(self.file(content))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let content = lock(&self.disk.names).find(path)?;
        Ok(self.file(content))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        lock(&self.disk.names).rename(self.next_change(), from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        lock(&self.disk.names).remove(self.next_change(), path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(lock(&self.disk.names).exists(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        lock(&self.disk.names).list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.sync_directory(path);
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        lock(&self.disk.names).find_or_create(self.next_change(), path)?;
        if !lock(&self.disk.locked).insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(MemLock {
            disk: Arc::clone(&self.disk),
            path: path.to_owned(),
        }))
    }

    fn free_space(&self, _path: &Path) -> io::Result<u64> {
        let capacity = self.disk.capacity;
        Ok(capacity.map_or(u64::MAX, |capacity| {
            capacity.saturating_sub(self.used_bytes())
        }))
    }
}

impl fmt::Debug for MemFs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("MemFs")
            .field("sync_count", &self.sync_count())
            .finish()
    }
}

struct MemLock {
    disk: Arc<Disk>,
    path: PathBuf,
}

impl VfsLock for MemLock {}

impl Drop for MemLock {
    fn drop(&mut self) {
        lock(&self.disk.locked).remove(&self.path);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
