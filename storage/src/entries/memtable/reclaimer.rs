//! Frees large memtables in the background.
//!
//! Freeing thousands of buffers would stall the reader or writer that drops the last
//! handle. So large lists go to a background job, which frees one per call.

use std::sync::OnceLock;

use kelp_seams::JobHandle;

use super::{Order, Versions};
use crate::base::sync::{Mutex, lock};

/// Lists with fewer entries are freed at once; that takes less than a millisecond.
const FREED_AT_ONCE_MAX: usize = 1024;

/// The versions of a memtable in write order and in key order.
type List = (Versions, Order);

/// Takes the lists of dropped memtables.
#[derive(Default)]
pub(crate) struct Reclaimer {
    lists: Mutex<Lists>,
    /// The job that frees them.
    job: OnceLock<JobHandle>,
}

#[derive(Default)]
struct Lists {
    waiting: Vec<List>,
    /// The background job has stopped.
    closed: bool,
}

impl Reclaimer {
    /// Registers the job to notify when there is a list to free.
    pub(crate) fn attach(&self, job: JobHandle) {
        let _ = self.job.set(job);
    }

    /// Frees one list; false when there is none.
    pub(crate) fn free_one(&self) -> bool {
        let list = lock(&self.lists).waiting.pop();
        list.is_some()
    }

    /// Frees the queued lists. Later lists are freed by the thread that drops them.
    pub(crate) fn close(&self) {
        let waiting = {
            let mut lists = lock(&self.lists);
            lists.closed = true;
            std::mem::take(&mut lists.waiting)
        };
        drop(waiting);
    }

    /// Frees `list` of `entries` entries now or later.
    pub(super) fn free(&self, list: List, entries: usize) {
        let Some(job) = self.job.get().filter(|_| entries > FREED_AT_ONCE_MAX) else {
            return;
        };
        let mut lists = lock(&self.lists);
        if lists.closed {
            return;
        }
        lists.waiting.push(list);
        drop(lists);
        job.notify();
    }
}
