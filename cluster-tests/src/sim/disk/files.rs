//! The operations of a simulated disk, as the engine calls them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_storage::seams::{Vfs, VfsFile, VfsLock};

use super::damage::long;
use super::fault::{ENOSPC, Operation};
use super::{SimDisk, lock};

impl Vfs for SimDisk {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.operate(Operation::Write, path)?;
        self.mount.memory.create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.operate(Operation::Write, path)?;
        // A directory entry needs disk space too.
        self.check_space(1, path)?;
        Ok(self.file(path, self.mount.memory.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.alive()?;
        Ok(self.file(path, self.mount.memory.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.operate(Operation::Write, to)?;
        self.mount.memory.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.operate(Operation::Write, path)?;
        self.mount.memory.remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.alive()?;
        self.mount.memory.exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.alive()?;
        self.mount.memory.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.operate(Operation::Sync, path)?;
        self.mount.memory.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        self.operate(Operation::Write, path)?;
        self.mount.memory.lock(path)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.alive()?;
        match self.free_bytes() {
            Some(free_bytes) => Ok(free_bytes),
            None => self.mount.memory.free_space(path),
        }
    }
}

impl SimDisk {
    fn file(&self, path: &Path, inner: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        Arc::new(SimFile {
            disk: self.clone(),
            path: path.to_owned(),
            inner,
        })
    }

    /// How many bytes may still be added, if that is limited.
    fn free_bytes(&self) -> Option<u64> {
        let capacity = lock(&self.mount.drive).capacity?;
        Some(capacity.saturating_sub(self.mount.memory.used_bytes()))
    }

    /// Fails unless `bytes` are free.
    fn check_space(&self, bytes: u64, path: &Path) -> io::Result<()> {
        match self.free_bytes() {
            Some(free_bytes) if free_bytes < bytes => Err(self.no_space(path)),
            _ => Ok(()),
        }
    }

    fn no_space(&self, path: &Path) -> io::Error {
        lock(&self.mount.drive).counters.no_space_errors += 1;
        self.note(format_args!("no space for {}", path.display()));
        io::Error::from_raw_os_error(ENOSPC)
    }
}

struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    inner: Arc<dyn VfsFile>,
}

impl VfsFile for SimFile {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.operate(Operation::Read, &self.path)?;
        self.inner.read_at(out, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.disk.operate(Operation::Write, &self.path)?;
        let written = self.fitting(data, offset)?;
        self.disk.transfer(written.len());
        self.inner.write_at(written, offset)?;
        let mut drive = lock(&self.disk.mount.drive);
        drive.counters.written_bytes += long(written.len());
        drop(drive);
        if written.len() < data.len() {
            return Err(self.disk.no_space(&self.path));
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.operate(Operation::Sync, &self.path)?;
        self.inner.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.disk.operate(Operation::Sync, &self.path)?;
        self.inner.sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.operate(Operation::Write, &self.path)?;
        self.check_growth(length)?;
        self.inner.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.disk.operate(Operation::Write, &self.path)?;
        self.check_growth(length)?;
        self.inner.allocate(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.alive()?;
        self.inner.len()
    }
}

impl SimFile {
    /// The prefix of `data` that fits on the disk.
    fn fitting<'a>(&self, data: &'a [u8], offset: u64) -> io::Result<&'a [u8]> {
        let Some(free_bytes) = self.disk.free_bytes() else {
            return Ok(data);
        };
        let end_max = self.inner.len()?.saturating_add(free_bytes);
        let fits = usize::try_from(end_max.saturating_sub(offset)).unwrap_or(usize::MAX);
        Ok(&data[..fits.min(data.len())])
    }

    fn check_growth(&self, length: u64) -> io::Result<()> {
        let growth = length.saturating_sub(self.inner.len()?);
        if growth == 0 {
            return Ok(());
        }
        self.disk.check_space(growth, &self.path)
    }
}
