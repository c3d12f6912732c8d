//! A file system that lets the other process act before each operation, and within each write.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use crate::base::codec::long;
use crate::disk::vfs::{Vfs, VfsFile, VfsLock};

type Hook = Box<dyn FnMut() + Send>;

#[derive(Clone)]
pub(super) struct Hooked<T> {
    inner: T,
    pub(super) probe: Arc<Probe>,
}

pub(super) type HookedFs = Hooked<Arc<dyn Vfs>>;

#[derive(Default)]
pub(super) struct Probe {
    hook: Mutex<Option<Hook>>,
    pub(super) operations: AtomicUsize,
    pub(super) bytes_read: AtomicUsize,
    pub(super) tables_opened: AtomicUsize,
}

impl HookedFs {
    pub(super) fn new(inner: impl Vfs) -> Self {
        Self {
            inner: Arc::new(inner),
            probe: Arc::default(),
        }
    }

    pub(super) fn set_hook(&self, hook: impl FnMut() + Send + 'static) {
        *self.probe.hook.lock().unwrap() = Some(Box::new(hook));
    }

    pub(super) fn clear_hook(&self) {
        self.probe.hook.lock().unwrap().take();
    }

    fn wrap(&self, inner: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        let probe = Arc::clone(&self.probe);
        Arc::new(Hooked { inner, probe })
    }
}

impl<T> Hooked<T> {
    fn after_hook(&self) -> &T {
        self.probe.operations.fetch_add(1, Ordering::Relaxed);
        // A hook that has failed the test is not called again.
        if let Ok(Some(hook)) = self.probe.hook.lock().as_deref_mut() {
            hook();
        }
        &self.inner
    }
}

impl Vfs for HookedFs {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.after_hook().create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(self.after_hook().create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let is_table = path.extension().is_some_and(|found| found == "sst");
        let opened = &self.probe.tables_opened;
        opened.fetch_add(usize::from(is_table), Ordering::Relaxed);
        Ok(self.wrap(self.after_hook().open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.after_hook().rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.after_hook().remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.after_hook().exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.after_hook().list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        self.inner.lock(path)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.inner.free_space(path)
    }
}

impl VfsFile for Hooked<Arc<dyn VfsFile>> {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        // A read is not atomic either. This one returns its first bytes from an earlier moment.
        let (front, back) = out.split_at_mut(out.len().min(200));
        let mut count = self.after_hook().read_at(front, offset)?;
        if count == front.len() && !back.is_empty() {
            count += self.after_hook().read_at(back, offset + long(count))?;
        }
        self.probe.bytes_read.fetch_add(count, Ordering::Relaxed);
        Ok(count)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let (front, back) = data.split_at(data.len() / 2);
        self.after_hook().write_at(front, offset)?;
        self.after_hook().write_at(back, offset + long(front.len()))
    }

    /// A copy into a mapping may store its end first.
    fn write_small(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let (front, back) = data.split_at(data.len() / 2);
        self.after_hook()
            .write_at(back, offset + long(front.len()))?;
        self.after_hook().write_at(front, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.after_hook().sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.after_hook().sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.after_hook().set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.after_hook().allocate(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.after_hook().len()
    }
}
