//! Warms the caches for the Redis requests of an entry while the entry is synced and replicated.
//!
//! A job fetches their records, members and list ends from a read view, and runs their scripts there.
//! Only cached data remains, so no result depends on it.
//!
//! That pays only while apply would wait for the disk. A block in the page cache costs apply less
//! than the second lookup costs the job. So only a sample of the entries is fetched until reads of the
//! job are slow.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kelp_redis::Request;
use kelp_seams::{Clock, Executor, Job, JobHandle, Next, Step};
use kelp_state::{
    CommandOpcode, Commands, Entry, Fetcher, LogIndex, Misses, OperationRef, StateError, StateView,
};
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
/// Sampling starts after this many entries without a wait for the disk.
const WARM_ENTRIES_MIN: u64 = 256;
/// One entry in this many is sampled. It is prime, so that it matches no cycle of a workload.
const SAMPLE_PERIOD: u64 = 61;
/// One slow read outweighs this many misses that the page cache answered. It takes about as long.
const SLOW_READ_WEIGHT: u64 = 16;
/// The disk is in use from this weight on. A single slow read may only show a preempted thread.
const DISK_WEIGHT_MIN: u64 = 2 * SLOW_READ_WEIGHT;

/// Hands entries to the job. Clones refer to the same job.
#[derive(Clone)]
pub(crate) struct ReadAhead {
    shared: Arc<Shared>,
    job: JobHandle,
}

struct Shared {
    keyspace: Keyspace,
    clock: Arc<dyn Clock>,
    unflushed: Arc<Unflushed>,
    queue: Lock<VecDeque<(LogIndex, Entry)>>,
    /// The entries that were appended since the job last waited for the disk.
    warm_count: AtomicU64,
}

impl ReadAhead {
    pub(super) fn spawn(
        executor: &dyn Executor,
        clock: Arc<dyn Clock>,
        keyspace: Keyspace,
        unflushed: Arc<Unflushed>,
    ) -> Self {
        let shared = Arc::new(Shared {
            keyspace,
            clock,
            unflushed,
            queue: Lock::default(),
            // The first entry is a sample.
            warm_count: AtomicU64::new(WARM_ENTRIES_MIN.next_multiple_of(SAMPLE_PERIOD)),
        });
        let job = ReadAheadJob {
            shared: Arc::clone(&shared),
            disk_weight: 0,
        };
        let job = executor.spawn_idle("read-ahead", Box::new(job));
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
    fn warm(&self, index: LogIndex, entry: &Entry) -> Result<Misses, StateError> {
        let is_applied = || self.unflushed.written_through() >= Some(index);
        if is_applied() {
            return Ok(Misses::default());
        }
        let state = StateView::new(self.keyspace.view());
        let (mut fetcher, mut work) = (Fetcher::new(&state, &*self.clock)?, 0);
        for (database, request) in requests(entry) {
            // Apply refuses a malformed request without a read.
            if let Ok(request) = Request::decode(Bytes::copy_from_slice(request)) {
                work += fetcher.fetch(database, &request)?;
            }
            if work >= ENTRY_WORK_MAX || is_applied() {
                break;
            }
        }
        Ok(fetcher.misses())
    }
}

struct ReadAheadJob {
    shared: Arc<Shared>,
    /// Slow reads raise it and quick ones lower it.
    disk_weight: u64,
}

impl ReadAheadJob {
    /// Ends the sampling if the misses of an entry, with the recent ones, show waits for the disk.
    fn weigh(&mut self, misses: Misses) {
        let raised = self.disk_weight + misses.slow_count * SLOW_READ_WEIGHT;
        self.disk_weight = raised
            .saturating_sub(misses.quick_count)
            .min(DISK_WEIGHT_MIN);
        if misses.slow_count > 0 && self.disk_weight == DISK_WEIGHT_MIN {
            self.shared.warm_count.store(0, Ordering::Relaxed);
        }
    }
}

impl Job for ReadAheadJob {
    fn step(&mut self) -> Step {
        let Some((index, entry)) = self.shared.queue.lock().pop_front() else {
            return Step::then(Next::Idle);
        };
        match self.shared.warm(index, &entry) {
            Ok(misses) => self.weigh(misses),
            // Apply repeats the read, and stops the replica if it fails again.
            Err(error) => tracing::warn!(%index, error = %chain(&error), "read-ahead failed"),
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
