//! Hashes of ranges of the state.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{Executor, Job, JobHandle, Next, Step};
use kelp_state::{HashRange, LogIndex};
use kelp_storage::{Direction, ReadView, StorageError};
use tokio::sync::watch;
use xxhash_rust::xxh3::Xxh3;

use crate::base::lock::Lock;

/// The queue capacity. The leader requests one range at a time, so a replica with a full queue is
/// far behind and may skip some.
const WAITING_MAX: usize = 16;

/// Hashes that are remembered, for replicas that ask later.
const DONE_MAX: usize = 64;

/// The hash of a key range as of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeHash {
    /// The entry.
    pub index: LogIndex,
    /// xxh3-128 over the keys and values, each prefixed with its length (u32, big endian).
    pub hash: u128,
    /// The first key after the range; `None` at the end of the keyspace.
    pub next: Option<Bytes>,
}

/// A range of the state after an entry.
struct RangeTask {
    index: LogIndex,
    range: HashRange,
    view: ReadView,
}

/// A handle to the range hashing job.
pub(crate) struct Ranges {
    waiting: Arc<Lock<VecDeque<RangeTask>>>,
    job: JobHandle,
    /// The newest hashes, oldest first.
    pub(crate) done: watch::Receiver<VecDeque<RangeHash>>,
}

impl Ranges {
    pub(crate) fn spawn(executor: &dyn Executor) -> Self {
        let waiting = Arc::default();
        let (sender, done) = watch::channel(VecDeque::new());
        let job = RangeJob {
            waiting: Arc::clone(&waiting),
            sender: Arc::new(sender),
        };
        let job = executor.spawn("range-hash", Box::new(job));
        Self { waiting, job, done }
    }

    /// Queues a range of the state as of the entry at `index`. A full queue drops its oldest.
    pub(crate) fn push(&self, index: LogIndex, range: HashRange, view: ReadView) {
        let mut waiting = self.waiting.lock();
        if waiting.len() == WAITING_MAX {
            waiting.pop_front();
        }
        waiting.push_back(RangeTask { index, range, view });
        drop(waiting);
        self.job.notify();
    }

    pub(crate) fn stop(&self) {
        self.job.stop();
        self.waiting.lock().clear();
    }
}

/// Hashes one range per step.
struct RangeJob {
    waiting: Arc<Lock<VecDeque<RangeTask>>>,
    sender: Arc<watch::Sender<VecDeque<RangeHash>>>,
}

impl Job for RangeJob {
    fn step(&mut self) -> Step {
        let Some(task) = self.waiting.lock().pop_front() else {
            return Step::then(Next::Idle);
        };
        let found = match hash(&task) {
            Ok(found) => found,
            Err(error) => {
                // A failed read means damage, which the engine reports itself.
                tracing::warn!(%error, index = %task.index, "a range of the state cannot be hashed");
                return Step::then(Next::Again);
            }
        };
        let sender = Arc::clone(&self.sender);
        Step {
            next: Next::Again,
            completions: vec![Box::new(move || {
                sender.send_modify(|done| {
                    if done.len() == DONE_MAX {
                        done.pop_front();
                    }
                    done.push_back(found);
                });
            })],
        }
    }
}

fn hash(task: &RangeTask) -> Result<RangeHash, StorageError> {
    let RangeTask { index, range, view } = task;
    let bounds = (Bound::Included(range.from.clone()), Bound::Unbounded);
    let mut hasher = Xxh3::new();
    let (mut bytes, mut next) = (0, None);
    let mut entries = view.range(bounds, Direction::Forward);
    while let Some(entry) = entries.next_borrowed() {
        let (key, value) = entry?;
        if bytes >= u64::from(range.bytes_max) {
            next = Some(key.to_vec().into());
            break;
        }
        for part in [key, value] {
            let length = u32::try_from(part.len()).expect("keys and values are far below 4 GiB");
            hasher.update(&length.to_be_bytes());
            hasher.update(part);
            bytes += u64::from(length);
        }
    }
    Ok(RangeHash {
        index: *index,
        hash: hasher.digest128(),
        next,
    })
}
