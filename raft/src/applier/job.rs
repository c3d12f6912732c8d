//! The applier job: runs tasks in order, one per step.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kelp_redis::Lookups;
use kelp_seams::{Completion, Job, Next, Step, mutant};
use kelp_state::{ApplyError, EntryApplier, RedisEffects, StateError, StateView, UnknownFeatures};
use kelp_storage::raft::{LogPosition, StagedVersion};
use kelp_storage::{IndexedBatch, ReadView, StorageError};
use tokio::sync::watch;

use super::notices::{Done, Notices};
use super::speculation::{Candidate, Executed, Speculation};
use super::{ApplierParts, ApplyMode, Chunk, Mailbox, Progress, Published, Task, Ticket, Work};
use crate::base::error::chain;
use crate::base::payload;
use crate::base::type_config::{LogPayload, position_of};

/// Key and value bytes after which a step ends in the middle of a chunk, so that a write stall can
/// hold back the rest. That is the smallest memtable of a node with enough memory.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The largest chunk that is applied on the submitting thread: about a tenth of a millisecond.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The Redis work that takes as long to replay as a byte of plain writes, roughly.
const WORK_PER_LOG_BYTE: u64 = 32;

/// A step ends after this much Redis work, because it holds the changes and replies of its entries.
const STEP_WORK_MAX: u64 = 32 << 20;

pub(super) struct ApplierJob {
    pub(super) parts: ApplierParts,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) published: Arc<Published>,
    /// It is one entry ahead of the keyspace while there is a speculation.
    pub(super) entries: EntryApplier,
    pub(super) speculation: Option<Speculation>,
    pub(super) progress: Arc<watch::Sender<Progress>>,
    /// The ticket of the running snapshot installation.
    pub(super) installing: Option<Ticket>,
    pub(super) failed: bool,
}

/// A fatal applier error.
#[derive(Debug, thiserror::Error)]
enum TaskError {
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Features(#[from] UnknownFeatures),
    #[error("an earlier chunk failed")]
    FailedBefore,
}

impl Job for ApplierJob {
    fn step_without_blocking(&mut self) -> Option<Step> {
        let is_quick = match &self.mailbox.inbox.lock().waiting.front()?.task {
            Task::Apply(chunk, ApplyMode::Running) => {
                self.installing.is_none() && self.is_quick(chunk)
            }
            _ => false,
        };
        is_quick.then(|| self.step())
    }

    fn step(&mut self) -> Step {
        // Later chunks belong on top of the snapshot, so nothing runs until it is installed.
        if let Some(ticket) = self.installing.take() {
            let Some(result) = self.mailbox.inbox.lock().installed.take() else {
                self.installing = Some(ticket);
                return Step::then(Next::Idle);
            };
            return Step {
                next: Next::Again,
                completions: vec![self.installed(result, ticket)],
            };
        }
        // A halted job leaves its work unanswered: openraft would take an answer for "applied".
        if self.must_convert() || (!self.failed && self.is_write_stalled()) {
            return Step::then(Next::Idle);
        }
        let (work, mut more) = {
            let mut inbox = self.mailbox.inbox.lock();
            let work = inbox.waiting.pop_front();
            (work, !inbox.waiting.is_empty())
        };
        let Some(Work { task, ticket }) = work else {
            self.speculate();
            return Step::then(Next::Idle);
        };
        let completion: Completion = match task {
            Task::Apply(mut chunk, apply_mode) => match self.apply(&mut chunk, apply_mode) {
                Ok(done) if chunk.entries.is_empty() => self.completion(done, Some(ticket)),
                Ok(done) => {
                    // The rest of the chunk keeps its place: entries are applied in log order.
                    let task = Task::Apply(chunk, apply_mode);
                    let mut inbox = self.mailbox.inbox.lock();
                    inbox.waiting.push_front(Work { task, ticket });
                    drop(inbox);
                    more = true;
                    self.completion(done, None)
                }
                Err(error) => self.fail(error, ticket),
            },
            Task::Install(_) if self.failed => self.fail(TaskError::FailedBefore, ticket),
            Task::Install(staged) => match self.publish_slots_of(&staged) {
                Ok(()) => {
                    self.install(staged, ticket);
                    return Step::then(Next::Again);
                }
                Err(error) => self.fail(error.into(), ticket),
            },
        };
        let applied = self.entries.applied();
        more = more || (self.mailbox.inbox.lock().candidates).has_successor_of(applied);
        let next = if more { Next::Again } else { Next::Idle };
        Step {
            next,
            completions: vec![completion],
        }
    }
}

impl ApplierJob {
    /// Whether this is a new node of a split, and the last entry has suspended its slots.
    fn must_convert(&self) -> bool {
        let last = self.entries.shards().zip(self.entries.applied());
        last.is_some_and(|(state, last)| state.conversion(self.parts.node, last.index).is_some())
    }

    pub(super) fn halt_if_converting(&self) {
        if self.must_convert() {
            self.published.is_halted.send_replace(true);
        }
    }

    /// A snapshot lacks the keys that have left the shard, so their slots are withdrawn first.
    fn publish_slots_of(&self, staged: &StagedVersion) -> Result<(), StateError> {
        if StateView::new(staged.view()).shard_state()?.is_some() {
            self.published
                .publish_slots(&EntryApplier::load(&staged.view())?);
        }
        Ok(())
    }

    fn is_quick(&self, chunk: &Chunk) -> bool {
        if let Some(speculation) = &self.speculation {
            return chunk.len() == 1
                && chunk.first_position() == Some(speculation.position)
                && speculation.is_small();
        }
        let state = StateView::new(self.parts.keyspace.view());
        chunk.bytes() <= INLINE_BYTES_MAX
            && chunk.entries.iter().all(|(entry, _)| {
                matches!(&entry.payload, LogPayload::Normal(entry) if self.entries.is_quick(&entry.0, &state))
            })
    }

    /// Executes the next entry before its commit, if it is a candidate.
    fn speculate(&mut self) {
        if self.failed || self.speculation.is_some() {
            return;
        }
        let applied = self.entries.applied();
        let candidate = (self.mailbox.inbox.lock().candidates).take_successor_of(applied);
        if let Some(Candidate { position, payload }) = candidate {
            let (view, mut batch) = (self.parts.keyspace.view(), IndexedBatch::sharing_buffers());
            let executed = self.execute(position, &payload, &view, &mut batch);
            self.speculation = Some(Speculation {
                position,
                batch,
                executed,
            });
        }
    }

    /// Ends the speculation. Returns its writes and its result if `chunk` starts with its entry.
    fn take_speculation(
        &mut self,
        chunk: &Chunk,
    ) -> Result<(IndexedBatch, Option<Executed>), StateError> {
        if let Some(speculation) = self.speculation.take() {
            if chunk.first_position() == Some(speculation.position)
                || mutant!("keep_lost_speculation")
            {
                return Ok((speculation.batch, Some(speculation.executed)));
            }
            self.entries = EntryApplier::load(&self.parts.keyspace.view())?;
        }
        Ok((IndexedBatch::sharing_buffers(), None))
    }

    /// Adds the writes of an entry to `batch`. `view` is the state before that batch.
    fn execute(
        &mut self,
        position: LogPosition,
        payload: &Bytes,
        view: &ReadView,
        batch: &mut IndexedBatch,
    ) -> Executed {
        let (mut effects, entries) = (RedisEffects::default(), &mut self.entries);
        let apply = || entries.apply_with_effects(position, payload, view, batch, &mut effects);
        let slow_entries = &self.published.slow_entries;
        let (applied, lookups) =
            Lookups::of(|| slow_entries.measure(position.index, payload, apply));
        Executed {
            applied,
            effects,
            lookups,
        }
    }

    /// Whether work must wait for a write stall to end. If so, registers a callback.
    ///
    /// The leader throttles writes so that its own level 0 just stays within the limit. That of a
    /// follower is compacted at other moments, and so needs a reserve.
    fn is_write_stalled(&self) -> bool {
        let has_work = !self.mailbox.inbox.lock().waiting.is_empty();
        if !has_work || self.parts.keyspace.has_room_unthrottled() {
            return false;
        }
        let is_registered = &self.mailbox.waits_for_stall_end;
        if !is_registered.swap(true, Ordering::AcqRel) {
            let mailbox = Arc::clone(&self.mailbox);
            self.parts.keyspace.on_room(Box::new(move || {
                mailbox.waits_for_stall_end.store(false, Ordering::Release);
                mailbox.notify();
            }));
        }
        true
    }

    /// Starts replacing the state. The engine calls back once that is durable and visible.
    fn install(&mut self, staged: StagedVersion, ticket: Ticket) {
        // `installed` loads the cached state again.
        (self.installing, self.speculation) = (Some(ticket), None);
        let mailbox = Arc::clone(&self.mailbox);
        let done = move |result| {
            mailbox.inbox.lock().installed = Some(result);
            mailbox.notify();
        };
        self.parts.keyspace.install(staged, Box::new(done));
    }

    /// Reloads the job's cached state after a snapshot installation.
    fn installed(&mut self, result: Result<(), StorageError>, ticket: Ticket) -> Completion {
        let loaded = result.map_err(TaskError::from).and_then(|()| {
            let entries = EntryApplier::load(&self.parts.keyspace.view())?;
            self.parts.known.check(entries.features())?;
            Ok(entries)
        });
        match loaded {
            Ok(entries) => self.entries = entries,
            Err(error) => return self.fail(error, ticket),
        }
        self.halt_if_converting();
        self.published.counts.restart();
        self.published.publish_rules(&self.entries);
        self.published.publish_audit_end(&self.entries);
        let now = progress_of(&self.entries);
        self.parts.unflushed.set_bytes(0);
        self.parts.unflushed.flushed(now.applied);
        let own_last = self.entries.progress_of(self.parts.node);
        let own_last = own_last.map(|own| (own.boot, own.last));
        let progress = Arc::clone(&self.progress);
        let observer = Arc::clone(&self.parts.observer);
        let (changes, through) = (self.parts.changes.clone(), self.entries.last_revision());
        let (published, listener) = (Arc::clone(&self.published), self.mailbox.listener());
        Box::new(move || {
            // As after a chunk: a waiter that the progress wakes must find no older hashes or changes.
            published.chains.restart(now.applied, now.chain);
            changes.restart(through);
            if let Some(listener) = listener {
                listener.skipped();
            }
            progress.send_replace(now);
            if let Some(index) = now.applied {
                observer.installed(index, own_last);
            }
            // openraft's worker is gone only when the replica stops.
            drop(ticket.send(Ok(())));
        })
    }

    /// Stops applying permanently.
    fn fail(&mut self, error: TaskError, ticket: Ticket) -> Completion {
        self.failed = true;
        tracing::error!(error = %chain(&error), "apply failed");
        let error = match error {
            // Startup uses the error's type to distinguish a disk failure from a bad entry.
            TaskError::Storage(error) => io::Error::other(error),
            TaskError::Features(error) => io::Error::other(error),
            error => io::Error::other(error),
        };
        Box::new(move || drop(ticket.send(Err(error))))
    }

    /// Takes entries from `chunk` and applies them, up to [`STEP_WORK_MAX`] or [`BATCH_BYTES_MAX`].
    fn apply(&mut self, chunk: &mut Chunk, apply_mode: ApplyMode) -> Result<Vec<Done>, TaskError> {
        if self.failed {
            return Err(TaskError::FailedBefore);
        }
        let mut done = Vec::with_capacity(chunk.len());
        let mut applied_bytes = 0;
        let mut before = self.parts.keyspace.view();
        let (mut batch, mut speculated) = self.take_speculation(chunk)?;
        // The entries in `done` before this position are written.
        let mut written = 0;
        let (mut entries, mut work) = (std::mem::take(&mut chunk.entries).into_iter(), 0);
        // A command may write far more than its own size, so the chunk size is no bound.
        while (speculated.is_some() || (work < STEP_WORK_MAX && batch.bytes() < BATCH_BYTES_MAX))
            && (!self.must_convert() || mutant!("apply_past_suspend"))
            && let Some((entry, responder)) = entries.next()
        {
            let position = position_of(&entry.log_id);
            let bytes = payload::encode(&entry.payload);
            applied_bytes += bytes.len();
            let Executed {
                applied,
                effects,
                lookups,
            } = (speculated.take())
                .unwrap_or_else(|| self.execute(position, &bytes, &before, &mut batch));
            let applied = applied?;
            if apply_mode == ApplyMode::Running {
                // The leader counts the reads, so that a sum over all nodes has each once.
                let lookups = responder.as_ref().map_or_default(|_| lookups);
                self.published.counts.add_effects(&effects.events, lookups);
                self.published.counts.note_surplus(effects.surplus_bytes);
            }
            // Each Redis entry would sort the batch again. Its work also counts towards the next flush,
            // because a restart repeats it.
            let has_redis = effects.work > 0;
            work += effects.work;
            applied_bytes +=
                usize::try_from(effects.work / WORK_PER_LOG_BYTE).unwrap_or(usize::MAX);
            done.push(Done {
                applied,
                effects,
                through: self.entries.last_revision(),
                own: Vec::new(),
                responder,
            });
            if has_redis {
                let full = std::mem::replace(&mut batch, IndexedBatch::sharing_buffers());
                self.write(full, &mut done[written..], apply_mode)?;
                written = done.len();
                // The next entry reads the new batch and this view, which must hold the old batch.
                before = self.parts.keyspace.view();
            }
        }
        chunk.entries = entries.collect();
        if written < done.len() {
            self.write(batch, &mut done[written..], apply_mode)?;
        }
        self.halt_if_converting();
        if apply_mode == ApplyMode::Recovery && self.must_convert() {
            chunk.entries.clear();
        }
        if self.parts.unflushed.applied(applied_bytes) {
            self.parts.keyspace.flush();
        }
        Ok(done)
    }

    /// Makes `entries`, whose writes are in `batch`, visible together.
    fn write(
        &self,
        batch: IndexedBatch,
        entries: &mut [Done],
        apply_mode: ApplyMode,
    ) -> Result<(), TaskError> {
        // Before the write: a state of an unknown version must not become visible or be flushed.
        self.parts.known.check(self.entries.features())?;
        let mut volume = *self.published.write_volume.lock();
        volume.add(&batch, self.entries.redis_settings().maxmemory != 0);
        volume.changes += entries
            .iter()
            .map(|done| done.applied.changes.len() as u64)
            .sum::<u64>();
        volume.revision = self.entries.last_revision().get();
        let (counts, is_replay) = (&self.published.counts, apply_mode == ApplyMode::Recovery);
        let writing = counts.before_write(&batch, &self.entries, is_replay);
        let batch = batch.into_batch();
        let delay = self.parts.keyspace.write_delay(&batch);
        self.published.throttle.add(delay);
        let is_own = |node| node == self.parts.node && apply_mode == ApplyMode::Running;
        // Before the end of a check is published, which promises that its findings are complete.
        for (node, violation) in entries.iter().flat_map(|done| &done.effects.violations) {
            if is_own(*node) {
                let check = self.entries.slot_rule().check;
                self.published.slot_guard.add_applied(check, violation);
            }
        }
        for (node, refusal) in entries
            .iter()
            .flat_map(|done| &done.effects.script_refusals)
        {
            if is_own(*node)
                && let Some(listener) = &*self.published.on_script_refusal.lock()
            {
                listener(refusal);
            }
        }
        // Rights are published before the data, so that no view is newer than the table that
        // guards it. The counters follow the data, because they promise that a view has it.
        self.published.publish_rules(&self.entries);
        let written = self.parts.keyspace.write(batch)?;
        drop(writing);
        self.published.publish_audit_end(&self.entries);
        *self.published.write_volume.lock() = volume;
        for Done { applied, .. } in &*entries {
            if let Some(range) = applied.hash_range.clone() {
                let (index, view) = (applied.outcome.index, applied.view(&written));
                self.published.ranges.push(index, range, view);
            }
        }
        let last = self.entries.applied().map(|position| position.index);
        self.parts.unflushed.written(last);
        for done in entries {
            // Kept before the progress is published, which is when the connection takes them.
            for (node, revision, reply) in done.effects.large_replies.drain(..) {
                if is_own(node) {
                    self.published.large_replies.lock().keep(revision, reply);
                }
            }
            for (position, sub_batch) in done.applied.sub_batches.iter().enumerate() {
                if is_own(sub_batch.id.node) {
                    done.own.push((position, sub_batch.view(&written)));
                }
            }
        }
        Ok(())
    }

    /// The notifications to send once the chunk is visible.
    fn completion(&self, done: Vec<Done>, ticket: Option<Ticket>) -> Completion {
        let notices = Notices {
            done,
            ticket,
            now: progress_of(&self.entries),
            through: self.entries.last_revision(),
            progress: Arc::clone(&self.progress),
            observer: Arc::clone(&self.parts.observer),
            changes: self.parts.changes.clone(),
            published: Arc::clone(&self.published),
            listener: self.mailbox.listener(),
        };
        Box::new(move || notices.send())
    }
}

pub(super) fn progress_of(entries: &EntryApplier) -> Progress {
    let applied = entries.applied().map(|position| position.index);
    Progress {
        applied,
        time: entries.time(),
        features: entries.features(),
        chain: entries.chain_hash(),
        redis_settings: entries.redis_settings(),
    }
}
