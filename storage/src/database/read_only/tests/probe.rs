//! Lets the other process act before each file operation, and within each read and write.

use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::base::codec::long;
use crate::disk::vfs::{Call, Hook, HookedFs, MemFs, VfsFile};

type Action = Box<dyn FnMut() + Send>;

#[derive(Default)]
pub(super) struct Probe {
    action: Mutex<Option<Action>>,
    pub(super) operations: AtomicUsize,
    pub(super) bytes_read: AtomicUsize,
    pub(super) tables_opened: AtomicUsize,
}

impl Probe {
    pub(super) fn on(disk: MemFs) -> HookedFs<Self> {
        HookedFs::new(disk, Self::default())
    }

    pub(super) fn set_action(&self, action: impl FnMut() + Send + 'static) {
        *self.action.lock().unwrap() = Some(Box::new(action));
    }

    pub(super) fn clear_action(&self) {
        self.action.lock().unwrap().take();
    }

    fn act(&self) {
        self.operations.fetch_add(1, Ordering::Relaxed);
        // An action that has failed the test is not called again.
        if let Ok(Some(action)) = self.action.lock().as_deref_mut() {
            action();
        }
    }
}

impl Hook for Probe {
    fn before(&self, call: Call, path: &Path) {
        if call == Call::Open && path.extension().is_some_and(|found| found == "sst") {
            self.tables_opened.fetch_add(1, Ordering::Relaxed);
        }
        self.act();
    }

    /// A read is not atomic either. This one returns its first bytes from an earlier time.
    fn read_at(&self, file: &dyn VfsFile, out: &mut [u8], offset: u64) -> io::Result<usize> {
        let (front, back) = out.split_at_mut(out.len().min(200));
        let mut count = file.read_at(front, offset)?;
        if count == front.len() && !back.is_empty() {
            self.act();
            count += file.read_at(back, offset + long(count))?;
        }
        self.bytes_read.fetch_add(count, Ordering::Relaxed);
        Ok(count)
    }

    fn write_at(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        let (front, back) = data.split_at(data.len() / 2);
        file.write_at(front, offset)?;
        self.act();
        file.write_at(back, offset + long(front.len()))
    }

    /// A copy into a mapping may store its end first.
    fn write_small(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> io::Result<()> {
        let (front, back) = data.split_at(data.len() / 2);
        file.write_at(back, offset + long(front.len()))?;
        self.act();
        file.write_at(front, offset)
    }
}
