//! Warms the caches for the Redis requests of an entry while the entry is synced and replicated.
//!
//! A job runs the requests on a read view and drops their writes. This reads what apply will read:
//! records, members, list ends and the keys that a script computes. Only cached data remains, so no
//! result depends on it. While nothing needs the disk, only a sample of the entries is inspected.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kelp_redis::Request;
use kelp_seams::{Executor, Job, JobHandle, Next, Step};
use kelp_state::{CommandOpcode, Commands, Entry, LogIndex, OperationRef, StateError, StateView};
use kelp_storage::Keyspace;

use super::Unflushed;
use crate::base::error::chain;
use crate::base::lock::Lock;

/// Waiting entries; beyond this the oldest is dropped. More than are in flight during one sync.
const QUEUE_COUNT_MAX: usize = 16;
/// A larger entry is one large command, which would exceed the budget with its arguments alone.
const ENTRY_BYTES_MAX: usize = 2 << 20;
/// The work for one entry: some 20,000 lookups, which bounds memory and the wait for a stop.
const ENTRY_WORK_MAX: u64 = 16 << 20;
/// Sampling starts after this many entries without a disk read: a miss rate below half a percent.
const WARM_ENTRIES_MIN: u64 = 256;
/// One entry in this many is sampled. It is prime, so that it matches no cycle of a workload.
const SAMPLE_PERIOD: u64 = 61;

/// Hands entries to the job. Clones refer to the same job.
#[derive(Clone)]
pub(crate) struct ReadAhead {
    shared: Arc<Shared>,
    job: JobHandle,
}

struct Shared {
    keyspace: Keyspace,
    unflushed: Arc<Unflushed>,
    queue: Lock<VecDeque<(LogIndex, Entry)>>,
    /// The entries that were appended since a lookup of the job last needed the disk.
    warm_count: AtomicU64,
}

impl ReadAhead {
    pub(super) fn spawn(
        executor: &dyn Executor,
        keyspace: Keyspace,
        unflushed: Arc<Unflushed>,
    ) -> Self {
        let shared = Arc::new(Shared {
            keyspace,
            unflushed,
            queue: Lock::default(),
            warm_count: AtomicU64::new(0),
        });
        let job = executor.spawn_idle("read-ahead", Box::new(ReadAheadJob(Arc::clone(&shared))));
        Self { shared, job }
    }

    /// Reports a log payload that was appended. Does not block.
    pub(crate) fn appended(&self, index: LogIndex, payload: &Bytes) {
        let warm_count = self.shared.warm_count.fetch_add(1, Ordering::Relaxed);
        let is_due = warm_count < WARM_ENTRIES_MIN || warm_count.is_multiple_of(SAMPLE_PERIOD);
        if is_due
            && payload.len() <= ENTRY_BYTES_MAX
            && !self.shared.keyspace.view().is_cached_only()
            && let Ok(entry) = Entry::decode(payload)
            && requests(&entry).next().is_some()
        {
            let mut queue = self.shared.queue.lock();
            if queue.len() == QUEUE_COUNT_MAX {
                queue.pop_front();
            }
            queue.push_back((index, entry));
            drop(queue);
            self.job.notify();
        }
    }

    /// Stops the job. Blocks on the running step, and so on the disk.
    pub(super) fn stop(&self) {
        self.job.stop();
    }
}

impl Shared {
    fn warm(&self, index: LogIndex, entry: &Entry) -> Result<(), StateError> {
        let is_applied = || self.unflushed.written_through() >= Some(index);
        if is_applied() {
            return Ok(());
        }
        let state = StateView::new(self.keyspace.view());
        let (mut view, mut work) = (state.redis(0)?.for_read_ahead(), 0);
        for (database, request) in requests(entry) {
            // Apply refuses a malformed request without a read.
            if let Ok(request) = Request::decode(Bytes::copy_from_slice(request)) {
                work += view.execute(database, &request)?.work;
            }
            if work >= ENTRY_WORK_MAX || is_applied() {
                break;
            }
        }
        if view.has_missed_cache() {
            self.warm_count.store(0, Ordering::Relaxed);
        }
        Ok(())
    }
}

struct ReadAheadJob(Arc<Shared>);

impl Job for ReadAheadJob {
    fn step(&mut self) -> Step {
        let Some((index, entry)) = self.0.queue.lock().pop_front() else {
            return Step::then(Next::Idle);
        };
        if let Err(error) = self.0.warm(index, &entry) {
            // Apply repeats the read, and stops the replica if it fails again.
            tracing::warn!(%index, error = %chain(&error), "read-ahead failed");
        }
        Step::then(Next::Again)
    }
}

/// The encoded Redis requests of an entry, each with its database.
fn requests(entry: &Entry) -> impl Iterator<Item = (u8, &[u8])> {
    entry
        .sub_batches
        .iter()
        .flat_map(|sub_batch| Commands::new(&sub_batch.commands).map_while(Result::ok))
        .filter(|command| command.head.opcode == CommandOpcode::REDIS)
        .filter_map(|command| match OperationRef::decode(&command) {
            Ok(OperationRef::Redis { request }) => Some((command.head.database, request)),
            _ => None,
        })
}

#[cfg(test)]
mod tests;
