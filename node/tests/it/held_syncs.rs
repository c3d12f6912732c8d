//! Files whose syncs wait while a test holds them: a stall in which leaders stay and reads work.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex};

use kelp_storage::VfsFile;

/// Clones share the number of holds.
#[derive(Clone, Default)]
pub(crate) struct Syncs(Arc<(Mutex<usize>, Condvar)>);

/// Syncs wait until it is dropped.
pub(crate) struct HeldSyncs(Syncs);

struct File {
    file: Arc<dyn VfsFile>,
    syncs: Syncs,
}

impl Syncs {
    pub(crate) fn hold(&self) -> HeldSyncs {
        *self.0.0.lock().expect("no holder panics") += 1;
        HeldSyncs(self.clone())
    }

    pub(crate) fn wrap(&self, file: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        let syncs = self.clone();
        Arc::new(File { file, syncs })
    }

    fn wait(&self) {
        let (holds, released) = &*self.0;
        let holds = holds.lock().expect("no holder panics");
        drop(released.wait_while(holds, |holds| *holds > 0));
    }
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        let (holds, released) = &*self.0.0;
        *holds.lock().expect("no holder panics") -= 1;
        released.notify_all();
    }
}

impl VfsFile for File {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(out, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(data, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.syncs.wait();
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.syncs.wait();
        self.file.sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }

    fn expect_small_writes(&self, length: u64) {
        self.file.expect_small_writes(length);
    }

    fn write_small(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_small(data, offset)
    }

    fn expect_syncs(&self, unused: Range<u64>) -> io::Result<()> {
        self.file.expect_syncs(unused)
    }

    fn end_small_writes(&self) {
        self.file.end_small_writes();
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
