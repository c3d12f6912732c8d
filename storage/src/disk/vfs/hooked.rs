//! A file system that lets a test act before each call to another one.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Vfs, VfsFile, VfsLock};

/// A call that a [`Hook`] sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Creating a file or directory.
    Create,
    /// Opening a file.
    Open,
    /// Renaming or removing a file.
    ChangeName,
    /// Asking for existence, a listing or a length.
    Inspect,
    /// Reading a file.
    Read,
    /// Writing a file.
    Write,
    /// Syncing a file, but not a directory.
    Sync,
    /// Truncating, extending or allocating.
    Resize,
}

/// What a [`HookedFs`] does differently. By default, every method passes its call on.
pub trait Hook: Send + Sync + 'static {
    /// Runs on the caller's thread before each [`Call`], and may block it.
    fn before(&self, _call: Call, _path: &Path) {}

    /// Whether syncs reach the other file system. A test that cuts no power can save their time.
    fn is_durable(&self) -> bool {
        true
    }

    /// Replaces [`Vfs::hard_link`].
    fn hard_link(&self, inner: &dyn Vfs, from: &Path, to: &Path) -> io::Result<()> {
        inner.hard_link(from, to)
    }

    /// Replaces [`Vfs::free_space`].
    fn free_space(&self, inner: &dyn Vfs, path: &Path) -> io::Result<u64> {
        inner.free_space(path)
    }

    /// Replaces [`VfsFile::read_at`].
    fn read_at(&self, file: &dyn VfsFile, out: &mut [u8], offset: u64) -> io::Result<usize> {
        file.read_at(out, offset)
    }

    /// Replaces [`VfsFile::read_cached`]. By default nothing is cached, so the hook sees every read.
    fn read_cached(&self, _file: &dyn VfsFile, _out: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Replaces [`VfsFile::write_at`].
    fn write_at(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        file.write_at(data, offset)
    }

    /// Replaces [`VfsFile::write_small`].
    fn write_small(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        file.write_small(data, offset)
    }
}

/// Passes every call to another file system, through a [`Hook`]. Clones share the hook.
pub struct HookedFs<H> {
    inner: Arc<dyn Vfs>,
    hook: Arc<H>,
}

impl<H: Hook> HookedFs<H> {
    /// Wraps `inner`.
    pub fn new(inner: impl Vfs, hook: H) -> Self {
        Self {
            inner: Arc::new(inner),
            hook: Arc::new(hook),
        }
    }

    /// The hook.
    pub fn hook(&self) -> &H {
        &self.hook
    }

    fn after_hook(&self, call: Call, path: &Path) -> &dyn Vfs {
        self.hook.before(call, path);
        &*self.inner
    }

    fn wrap(&self, path: &Path, inner: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        Arc::new(HookedFile {
            inner,
            path: path.to_owned(),
            hook: Arc::clone(&self.hook),
        })
    }
}

impl<H> Clone for HookedFs<H> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            hook: Arc::clone(&self.hook),
        }
    }
}

impl<H: Hook> Vfs for HookedFs<H> {
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        self.inner.absolute(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.after_hook(Call::Create, path).create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(path, self.after_hook(Call::Create, path).create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(path, self.after_hook(Call::Open, path).open(path)?))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(path, self.after_hook(Call::Open, path).open_to_read(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.after_hook(Call::ChangeName, to).rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.hook.hard_link(&*self.inner, from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.after_hook(Call::ChangeName, path).remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.after_hook(Call::Inspect, path).exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.after_hook(Call::Inspect, path).list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if_durable(&*self.hook, || self.inner.sync_dir(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        self.inner.lock(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        self.inner.is_locked(path)
    }

    fn lock_directory(&self, path: &Path) -> io::Result<Option<Box<dyn VfsLock>>> {
        self.inner.lock_directory(path)
    }

    fn is_directory_locked(&self, path: &Path) -> io::Result<bool> {
        self.inner.is_directory_locked(path)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.hook.free_space(&*self.inner, path)
    }
}

fn if_durable(hook: &impl Hook, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if hook.is_durable() { sync() } else { Ok(()) }
}

struct HookedFile<H> {
    inner: Arc<dyn VfsFile>,
    path: PathBuf,
    hook: Arc<H>,
}

impl<H: Hook> HookedFile<H> {
    fn after_hook(&self, call: Call) -> &dyn VfsFile {
        self.hook.before(call, &self.path);
        &*self.inner
    }
}

impl<H: Hook> VfsFile for HookedFile<H> {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.hook.read_at(self.after_hook(Call::Read), out, offset)
    }

    fn read_cached(&self, out: &mut [u8], offset: u64) -> bool {
        self.hook.read_cached(&*self.inner, out, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let file = self.after_hook(Call::Write);
        self.hook.write_at(file, data, offset)
    }

    fn write_small(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let file = self.after_hook(Call::Write);
        self.hook.write_small(file, data, offset)
    }

    fn start_writeback(&self) {
        if self.hook.is_durable() {
            self.inner.start_writeback();
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let file = self.after_hook(Call::Sync);
        if_durable(&*self.hook, || file.sync_data())
    }

    fn sync_all(&self) -> io::Result<()> {
        let file = self.after_hook(Call::Sync);
        if_durable(&*self.hook, || file.sync_all())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.after_hook(Call::Resize).set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.after_hook(Call::Resize).allocate(length)
    }

    fn expect_small_writes(&self, length: u64) {
        self.inner.expect_small_writes(length);
    }

    fn expect_syncs(&self, unused: Range<u64>) -> io::Result<()> {
        if_durable(&*self.hook, || self.inner.expect_syncs(unused))
    }

    fn end_small_writes(&self) {
        self.inner.end_small_writes();
    }

    fn announce_reader(&self, edition: u64) -> io::Result<()> {
        self.inner.announce_reader(edition)
    }

    fn announced_readers(&self) -> io::Result<Vec<Range<u64>>> {
        self.inner.announced_readers()
    }

    fn len(&self) -> io::Result<u64> {
        self.after_hook(Call::Inspect).len()
    }
}
