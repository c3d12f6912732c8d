//! Obsolete files, and the job that removes them.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use kelp_seams::{Completion, Job, JobHandle, Next, Step};

use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::disk::vfs::Vfs;

/// The remover's queue, and counters of dead tables that readers still hold.
#[derive(Default)]
pub(crate) struct DeadFiles {
    queue: Mutex<Queue>,
    job: OnceLock<JobHandle>,
    zombie_tables: AtomicU64,
    zombie_bytes: AtomicU64,
}

#[derive(Default)]
struct Queue {
    /// Files that the job may remove.
    ready: Vec<String>,
    /// Files named by a failed edit that a crash could still bring back.
    in_doubt: BTreeSet<String>,
    /// Files in doubt whose removal is deferred.
    held: Vec<String>,
    /// Callbacks to run when `ready` is empty.
    waiters: Vec<Completion>,
    is_stopped: bool,
}

impl DeadFiles {
    /// Attaches the remover job.
    pub(super) fn attach(&self, job: JobHandle) {
        // A catalog is opened once, so the job is not set yet.
        let _ = self.job.set(job);
        self.notify();
    }

    /// Counts a table that is dead and still held.
    pub(crate) fn note_dead(&self, bytes: u64) {
        self.zombie_tables.fetch_add(1, Ordering::Relaxed);
        self.zombie_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Queues a dead table or store for removal after its last reader has dropped it.
    pub(crate) fn remove_dead(&self, name: String, bytes: u64) {
        self.zombie_tables.fetch_sub(1, Ordering::Relaxed);
        self.zombie_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.remove([name]);
    }

    /// Queues unreferenced files for removal.
    pub(super) fn remove(&self, names: impl IntoIterator<Item = String>) {
        let mut queue = lock(&self.queue);
        for name in names {
            if queue.in_doubt.contains(&name) {
                queue.held.push(name);
            } else {
                queue.ready.push(name);
            }
        }
        drop(queue);
        self.notify();
    }

    /// Keeps `names` until [`DeadFiles::release`], as a crash may bring back an edit that needs
    /// them. Other files are still removed, so that a full disk can recover.
    pub(super) fn mark_in_doubt(&self, names: impl IntoIterator<Item = String>) {
        lock(&self.queue).in_doubt.extend(names);
    }

    /// Queues the deferred files and `unneeded` for removal.
    pub(super) fn release(&self, unneeded: Vec<String>) {
        let mut queue = lock(&self.queue);
        queue.in_doubt.clear();
        let held = std::mem::take(&mut queue.held);
        queue.ready.extend(held.into_iter().chain(unneeded));
        drop(queue);
        self.notify();
    }

    /// Wakes the job if there is something to remove.
    fn notify(&self) {
        let is_idle = lock(&self.queue).ready.is_empty();
        if let Some(job) = self.job.get().filter(|_| !is_idle) {
            job.notify();
        }
    }

    /// Has the job run `callback` once it has nothing to remove.
    pub(super) fn when_idle(&self, callback: Completion) {
        let mut queue = lock(&self.queue);
        if queue.is_stopped {
            return;
        }
        queue.waiters.push(callback);
        drop(queue);
        if let Some(job) = self.job.get() {
            job.notify();
        }
    }

    /// The next file to remove, or else the callbacks to run.
    fn next(&self) -> Result<String, Vec<Completion>> {
        let mut queue = lock(&self.queue);
        let name = queue.ready.pop();
        name.ok_or_else(|| std::mem::take(&mut queue.waiters))
    }

    /// Tables that are dead and still held, and their bytes.
    pub(super) fn zombies(&self) -> (u64, u64) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        (read(&self.zombie_tables), read(&self.zombie_bytes))
    }

    /// Stops the job; files that are still in the queue are removed by the next open.
    pub(super) fn stop(&self) {
        if let Some(job) = self.job.get() {
            job.stop();
        }
        let mut queue = lock(&self.queue);
        queue.is_stopped = true;
        queue.waiters.clear();
    }
}

/// Removes dead files, one per step.
pub(super) struct Remover {
    pub(super) files: Arc<DeadFiles>,
    pub(super) vfs: Arc<dyn Vfs>,
    pub(super) directory: PathBuf,
}

impl Job for Remover {
    fn step(&mut self) -> Step {
        let name = match self.files.next() {
            Ok(name) => name,
            Err(completions) => {
                let next = Next::Idle;
                return Step { next, completions };
            }
        };
        let path = self.directory.join(name);
        // A file that stays is harmless: the next open finds it unneeded and tries again.
        if let Err(error) = self.vfs.remove(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove a dead file");
        }
        Step::then(Next::Again)
    }
}
