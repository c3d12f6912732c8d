//! The job that applies committed entries to the state.
//!
//! openraft's state machine worker submits a [`Chunk`] and awaits its ticket. Each step applies one
//! chunk, then, in this order, wakes readers, notifies the observer, sends the outcomes to the
//! proposers and completes the ticket. Chunks wait during a write stall. A small chunk that needs no
//! disk is applied on the submitting thread, which is faster than waking the job. So is a small
//! entry that a leader has already executed while it waited for the commit ([`speculation`]).
//!
//! Snapshots use the same queue: the engine replaces the state, and the job reloads from it.
//!
//! An error is fatal: the ticket carries it to openraft, which stops the replica. The in-memory
//! state is not used again; a restart rebuilds it from the log.

mod chunk;
pub(crate) mod integrity;
mod job;
mod large_replies;
mod notices;
pub(crate) mod observer;
mod published;
mod read_ahead;
mod slow_entries;
mod speculation;
pub(crate) mod throttle;
mod unflushed;
pub(crate) mod write_volume;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use kelp_seams::{Clock, Executor, JobHandle};
use kelp_state::{
    ChainHash, Changes, EntryApplier, KnownFeatures, LogIndex, NodeId, ReplicatedTime, StateCounts,
    StateError, collection_prefix_bytes,
};
use kelp_storage::raft::StagedVersion;
use kelp_storage::{Keyspace, StorageError};
use tokio::sync::{oneshot, watch};

use crate::applier::observer::{ApplyObserver, ChangeListener};
use crate::base::lock::Lock;

pub(crate) use chunk::Chunk;
use job::ApplierJob;
pub(crate) use published::Published;
pub(crate) use read_ahead::ReadAhead;
use speculation::Candidates;
pub(crate) use speculation::Speculator;
pub(crate) use unflushed::Unflushed;

/// Apply progress, published to waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Progress {
    /// The last entry that readers see.
    pub(crate) applied: Option<LogIndex>,
    /// The replicated clock and its relation to Unix time.
    pub(crate) time: ReplicatedTime,
    /// The group's feature version.
    pub(crate) features: u32,
    /// The hash over everything up to `applied`.
    pub(crate) chain: ChainHash,
    pub(crate) redis_settings: kelp_redis::Settings,
}

/// Decides whether the observer is notified of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApplyMode {
    /// New entries.
    Running,
    /// Entries replayed from an earlier boot, which have no waiters.
    Recovery,
}

/// Reports the completion of a task.
type Ticket = oneshot::Sender<Result<(), io::Error>>;

struct Work {
    task: Task,
    ticket: Ticket,
}

enum Task {
    Apply(Chunk, ApplyMode),
    Install(StagedVersion),
}

/// The job's pending input.
#[derive(Default)]
struct Inbox {
    waiting: VecDeque<Work>,
    /// What the job may execute while no work waits.
    candidates: Candidates,
    /// The engine's result for the running snapshot installation.
    installed: Option<Result<(), StorageError>>,
    /// The job has stopped; new work is dropped.
    closed: bool,
}

/// The inbox with the job that it belongs to.
#[derive(Default)]
struct Mailbox {
    inbox: Lock<Inbox>,
    /// Whether a callback for the end of the write stall is registered.
    waits_for_stall_end: AtomicBool,
    job: OnceLock<JobHandle>,
    listener: OnceLock<Weak<dyn ChangeListener>>,
}

impl Mailbox {
    fn listener(&self) -> Option<Arc<dyn ChangeListener>> {
        self.listener.get()?.upgrade()
    }

    fn notify(&self) {
        if let Some(job) = self.job.get() {
            job.notify();
        }
    }
}

/// What the applier needs from the replica.
pub(crate) struct ApplierParts {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) keyspace: Keyspace,
    pub(crate) node: NodeId,
    pub(crate) observer: Arc<dyn ApplyObserver>,
    pub(crate) unflushed: Arc<Unflushed>,
    pub(crate) changes: Changes,
    /// The feature versions that this binary supports.
    pub(crate) known: KnownFeatures,
}

/// Hands work to the applier job. Clones refer to the same job.
#[derive(Clone)]
pub(crate) struct Applier {
    mailbox: Arc<Mailbox>,
    observer: Arc<dyn ApplyObserver>,
    changes: Changes,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) published: Arc<Published>,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) speculator: Speculator,
}

impl Applier {
    /// Spawns the job, which resumes after the last entry applied to `keyspace`.
    pub(crate) fn spawn(executor: &dyn Executor, parts: ApplierParts) -> Result<Self, StateError> {
        parts.keyspace.group_keys_by(collection_prefix_bytes);
        let entries = EntryApplier::load(&parts.keyspace.view())?;
        parts.changes.restart(entries.last_revision());
        let start = job::progress_of(&entries);
        parts.unflushed.flushed(start.applied);
        let (sender, progress) = watch::channel(start);
        let mailbox = Arc::new(Mailbox::default());
        let (clock, counts) = (
            Arc::clone(&parts.clock),
            StateCounts::new(parts.keyspace.clone()),
        );
        let published = Arc::new(Published::spawn(executor, clock, counts));
        published.publish_rules(&entries);
        published.publish_audit_end(&entries);
        published.chains.restart(start.applied, start.chain);
        let unflushed = Arc::clone(&parts.unflushed);
        let clock = Arc::clone(&parts.clock);
        let read_ahead = ReadAhead::spawn(executor, clock, parts.keyspace.clone(), unflushed);
        let speculator = Speculator {
            mailbox: Arc::clone(&mailbox),
            node: parts.node,
        };
        let (observer, changes) = (Arc::clone(&parts.observer), parts.changes.clone());
        let job = ApplierJob {
            parts,
            mailbox: Arc::clone(&mailbox),
            published: Arc::clone(&published),
            entries,
            progress: Arc::new(sender),
            speculation: None,
            installing: None,
            failed: false,
        };
        job.halt_if_converting();
        let job = executor.spawn("applier", Box::new(job));
        mailbox.job.get_or_init(|| job);
        Ok(Self {
            mailbox,
            observer,
            changes,
            progress,
            published,
            read_ahead,
            speculator,
        })
    }

    /// Applies `chunk`. Returns once it is visible and all waiters are notified.
    pub(crate) async fn apply(&self, chunk: Chunk, apply_mode: ApplyMode) -> Result<(), io::Error> {
        self.run(Task::Apply(chunk, apply_mode)).await
    }

    /// Replaces the state. Returns once that is durable and visible and waiters are notified.
    pub(crate) async fn install(&self, staged: StagedVersion) -> Result<(), io::Error> {
        self.run(Task::Install(staged)).await
    }

    async fn run(&self, task: Task) -> Result<(), io::Error> {
        let (ticket, done) = oneshot::channel();
        self.submit(Work { task, ticket });
        match done.await {
            Ok(result) => result,
            // The work is that of a group which the node leaves, and whose core has stopped.
            // openraft would log an error as a storage failure.
            Err(_) if *self.published.is_halted.borrow() => Ok(()),
            Err(_) => Err(io::Error::other("the applier is stopped")),
        }
    }

    /// Queues work. After `stop`, drops it together with its ticket.
    fn submit(&self, work: Work) {
        let mut inbox = self.mailbox.inbox.lock();
        if inbox.closed {
            return;
        }
        inbox.waiting.push_back(work);
        // Unlocked first: the step may run on this thread, and locks the inbox itself.
        drop(inbox);
        if let Some(job) = self.mailbox.job.get() {
            job.step_inline();
        }
    }

    /// Whether a client waits for the effects of entries that are not applied yet.
    pub(crate) fn has_waiters(&self) -> bool {
        let listener = self.mailbox.listener();
        self.changes.has_waiters()
            || self.observer.has_waiters()
            || listener.is_some_and(|listener| listener.has_waiters())
    }

    pub(crate) fn listen(&self, listener: Weak<dyn ChangeListener>) {
        assert!(
            self.mailbox.listener.set(listener).is_ok(),
            "a replica has one listener"
        );
    }

    /// Stops the job; queued and later chunks fail. Blocks on the running step, and so on the disk.
    pub(crate) fn stop(&self) {
        // The job stops first, because a running step may queue the rest of its chunk again.
        if let Some(job) = self.mailbox.job.get() {
            job.stop();
        }
        self.published.ranges.stop();
        self.read_ahead.stop();
        let waiting = {
            let mut inbox = self.mailbox.inbox.lock();
            inbox.closed = true;
            std::mem::take(&mut inbox.waiting)
        };
        drop(waiting);
    }
}

#[cfg(test)]
mod tests;
