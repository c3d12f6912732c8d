//! The write path: sequence numbers, write-ahead log, memtables.
//!
//! Sequence numbers are assigned and the record is queued under the writer lock, so the log has a
//! keyspace's batches in sequence order. A batch for several keyspaces locks all of them, in name
//! order, and is one record.

pub(super) mod atomic_batch;
pub(super) mod logged;
mod throttle;
pub(super) mod written;

use std::sync::Arc;

use super::unsynced::UnsyncedReads;
use super::{Keyspace, Logged, Sources, WriteTracking, Written};
use crate::base::codec::long;
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::base::sync::MutexGuard;
use crate::base::sync::atomic::Ordering;
use crate::entries::batch::{Lent, Operations, WriteBatch};
use crate::entries::memtable::{COPIED_BYTES_MAX, Memtable};
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::memory_budget::counts_more;
use crate::keyspace::read_view::ReadView;
use crate::log::wal::batch_record::{BatchPart, BatchPlace};
use crate::log::wal::group_commit::GroupCommit;

/// A keyspace's writer lock, and the sequence numbers for its part of a batch.
struct WriteGuard<'a> {
    keyspace: &'a Keyspace,
    /// `None` once the batch is published.
    writer: Option<MutexGuard<'a, ()>>,
    sources: Arc<Sources>,
    first: SequenceNumber,
    last: SequenceNumber,
}

/// The sources of a keyspace as a writer found them before it had the lock.
struct Seen {
    replacement_count: u64,
    sources: Arc<Sources>,
}

impl Seen {
    #[inline]
    fn of(keyspace: &Keyspace) -> Self {
        Self {
            // First, so that the sources are at least as new.
            replacement_count: keyspace.shared.replacement_count.load(Ordering::Acquire),
            sources: keyspace.sources(),
        }
    }
}

impl<'a> WriteGuard<'a> {
    /// Takes the writer lock, and makes space for the non-empty `batch` if it does not fit.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    fn lock(
        keyspace: &'a Keyspace,
        seen: Seen,
        batch: &impl Operations,
    ) -> Result<Self, StorageError> {
        let writer = keyspace.shared.lock_writer();
        let mut sources = seen.sources;
        if keyspace.shared.replacement_count.load(Ordering::Acquire) != seen.replacement_count {
            sources = keyspace.sources();
        }
        sources.check_exists()?;
        let bytes = Memtable::bytes_of(batch);
        if sources.active().bytes().saturating_add(bytes) > keyspace.bytes_max_of(sources.active())
        {
            keyspace.make_space_for(&writer, batch);
            sources = keyspace.sources();
        }
        let published = sources.active().published();
        Ok(Self {
            keyspace,
            writer: Some(writer),
            sources,
            first: published.advanced_by(1),
            last: published.advanced_by(long(batch.count())),
        })
    }

    fn part<'o, O>(&self, operations: &'o O) -> BatchPart<'o, O> {
        let place = BatchPlace {
            keyspace: self.sources.version().id(),
            first: self.first,
        };
        BatchPart { place, operations }
    }

    /// Inserts and publishes `batch`. `logged_at` is the start of its log record, if any.
    #[inline]
    fn insert(&self, batch: &impl Operations, logged_at: Option<Lsn>) {
        let writer = self.writer.as_ref().expect("a guard is for one batch");
        let active = self.sources.active();
        let (was_empty, bytes_before) = (active.is_empty(), active.bytes());
        if was_empty && let Some(group_of) = self.keyspace.shared.group_of.get() {
            active.group_keys_by(*group_of);
        }
        if let Some(start) = logged_at {
            active.note_logged(start);
        }
        let recent = &self.keyspace.shared.recent;
        recent.note(batch, self.last);
        let deleted_runs = self.sources.deleted_runs();
        deleted_runs.note(batch, self.first);
        active.insert(self.first, batch);
        active.publish(self.last);
        let bytes = active.bytes();
        if self.keyspace.has_many_old_large_values(active) {
            self.keyspace.freeze(writer);
        } else if bytes >= self.keyspace.bytes_max_of(active) {
            self.keyspace.relieve_active(writer, 1);
        } else if was_empty {
            // Start the flush interval.
            self.keyspace.memtables_changed();
        } else if counts_more(bytes, bytes_before) && self.keyspace.record_memory() {
            self.keyspace.shared.control.notify();
        }
    }

    /// Like `insert`, for a batch whose record is from `start` to `end`.
    #[inline]
    fn insert_logged(&self, batch: &impl Operations, (start, end): (Lsn, Lsn), level: Durability) {
        if level == Durability::Always {
            self.keyspace.shared.unsynced.hide(end, &self.sources);
        }
        self.insert(batch, Some(start));
    }

    /// Releases the writer lock.
    #[inline]
    fn end(self) -> Written {
        Written {
            first: self.first,
            last: self.last,
            sources: self.sources,
            logged: None,
        }
    }
}

impl Keyspace {
    /// Applies `batch` atomically after all earlier ones, and waits for the durability in
    /// `options`.
    ///
    /// Writers are serialized; readers never block. An empty batch changes nothing and returns the
    /// newest visible number as both first and last. A write to an unlogged keyspace does not wait
    /// and is not durable on return.
    ///
    /// # Errors
    /// - [`StorageError::KeyTooLong`], [`StorageError::BatchTooLarge`], [`StorageError::Stalled`],
    ///   [`StorageError::KeyspaceDropped`], [`StorageError::Unsupported`]: nothing was written.
    /// - [`StorageError::DiskFull`]: its field says whether the write is visible.
    /// - [`StorageError::Damaged`]: corruption was found, so all writes are refused.
    /// - [`StorageError::Poisoned`]: the write-ahead log has failed permanently.
    pub fn write_with(
        &self,
        mut batch: WriteBatch,
        options: WriteOptions,
    ) -> Result<Written, StorageError> {
        self.start_ttls(&mut batch)?;
        check_limits(&batch)?;
        self.check_operations(&batch)?;
        let (mut written, end) = if batch.is_empty() {
            (self.nothing_written()?, Lsn::default())
        } else {
            self.apply(&batch, options)?
        };
        written.logged = self.shared.log.clone().map(|log| Logged { log, end });
        Ok(written)
    }

    /// Writes one put or delete. A short one needs no batch, and so no allocation.
    pub(super) fn write_lent(&self, operation: Lent<'_>) -> Result<(), StorageError> {
        if operation.content_bytes() > COPIED_BYTES_MAX {
            return self.write_one(|batch| batch.push_copy(operation));
        }
        self.apply(&operation, self.write_options())?;
        Ok(())
    }

    /// Writes a batch that is valid and not empty. Also returns where its log record ends.
    #[inline]
    fn apply(
        &self,
        batch: &impl Operations,
        options: WriteOptions,
    ) -> Result<(Written, Lsn), StorageError> {
        self.shared.control.check()?;
        self.wait_for_turn(options)?;
        let Some(log) = &self.shared.log else {
            let guard = WriteGuard::lock(self, Seen::of(self), batch)?;
            guard.insert(batch, None);
            return Ok((guard.end(), Lsn::default()));
        };
        let seen = Seen::of(self);
        if let Some(first) = batch.lend().next() {
            seen.sources.active().expect_insert(first.key);
        }
        self.throttle_write(log, &seen.sources, options, batch)?;
        log.check()?;
        check_space(log, &[batch], || self.reusable_bytes())?;
        let mut guard = WriteGuard::lock(self, seen, batch)?;
        // The log comes first: a batch that it refuses must not become visible.
        let end = log.submit_one(&guard.part(batch), options.durability, |record| {
            guard.insert_logged(batch, record, options.durability);
            // Any wait comes after the lock is released, so that concurrent writers share a sync.
            guard.writer = None;
        })?;
        let reached = log.reach(end, options.durability);
        if self.shared.unsynced.has_any() {
            self.show(log, end, &reached);
        }
        reached?;
        Ok((guard.end(), end))
    }

    /// Lets readers see the write up to `end`, which is about to return `result`.
    #[inline(never)]
    fn show(&self, log: &GroupCommit, end: Lsn, result: &Result<(), StorageError>) {
        // After these errors the write is still logged. After the others it may be lost.
        if let Ok(()) | Err(StorageError::DiskFull { .. } | StorageError::Io(_)) = result {
            log.show_through(end);
        }
        self.shared.unsynced.forget_through(log.shown());
    }

    /// Names groups of keys that are scanned together, such as the rows of one list. A scan sorts
    /// the unflushed keys that it needs: without groups, all that have the same first byte. A scan
    /// within one group sorts only those of the group.
    ///
    /// `group_of` returns the length of the prefix that names the group of a key, or `None`. It must
    /// return the same for all keys that begin with that prefix, or scans miss keys. A key for which
    /// it panics has no group.
    ///
    /// Only the first call counts. It holds for the memtables that get their first write later,
    /// until the database is closed.
    pub fn group_keys_by(&self, group_of: fn(&[u8]) -> Option<usize>) {
        self.shared.group_of.get_or_init(|| group_of);
    }

    fn nothing_written(&self) -> Result<Written, StorageError> {
        self.shared.control.check()?;
        let sources = self.sources();
        sources.check_exists()?;
        let published = sources.active().published();
        Ok(Written {
            first: published,
            last: published,
            sources,
            logged: None,
        })
    }

    /// Refuses a keyspace that is not in this log, or not any more.
    fn check_log(&self, log: &Arc<GroupCommit>) -> Result<(), StorageError> {
        let own = self.shared.log.as_ref();
        if own.is_some_and(|own| Arc::ptr_eq(own, log)) {
            return self.sources().check_exists();
        }
        Err(StorageError::WrongKind { is_logged: false })
    }
}

/// Refuses values that would take the disk space which deletes need.
#[inline]
fn check_space(
    log: &GroupCommit,
    parts: &[&impl Operations],
    reusable: impl FnOnce() -> u64,
) -> Result<(), StorageError> {
    let bytes = parts.iter().map(|part| part.content_bytes()).sum();
    if log.claim_space(bytes, reusable) || parts.iter().all(|part| part.only_deletes()) {
        return Ok(());
    }
    Err(StorageError::DiskFull { is_visible: false })
}

/// Writes `parts`, which are sorted by keyspace name, as one record and waits as `options` say.
/// `check` runs under all writer locks and may refuse. Empty parts are locked only for `check`.
pub(crate) fn write_atomically(
    log: &Arc<GroupCommit>,
    parts: &mut [(Keyspace, WriteBatch)],
    options: WriteOptions,
    check: impl FnOnce() -> Result<(), StorageError>,
) -> Result<Logged, StorageError> {
    for (keyspace, part) in &mut *parts {
        keyspace.start_ttls(part)?;
        check_limits(part)?;
        keyspace.check_operations(part)?;
        keyspace.shared.control.check()?;
        keyspace.check_log(log)?;
        keyspace.wait_for_turn(options)?;
        keyspace.throttle_write(log, &keyspace.sources(), options, part)?;
    }
    let mut logged = Logged {
        log: Arc::clone(log),
        end: Lsn::default(),
    };
    let written = parts.iter().filter(|(_, part)| !part.is_empty());
    let count = written.clone().count();
    if count == 0 {
        return Ok(logged);
    }
    let batches: Vec<_> = written.map(|(_, part)| part).collect();
    check_bytes(batches.iter().map(|part| part.bytes()).sum())?;
    log.check()?;
    let reusable = parts.iter().filter(|(_, part)| !part.only_deletes());
    let reusable = reusable.map(|(keyspace, _)| keyspace.reusable_bytes());
    check_space(log, &batches, || reusable.min().unwrap_or(0))?;
    let (mut guards, mut held) = (Vec::with_capacity(count), Vec::new());
    for (keyspace, part) in &*parts {
        if part.is_empty() {
            held.push(keyspace.shared.lock_writer());
        } else {
            guards.push(WriteGuard::lock(keyspace, Seen::of(keyspace), part)?);
        }
    }
    // Under all writer locks, so that no write comes between the check and the batch.
    check()?;
    let placed = guards
        .iter()
        .zip(&batches)
        .map(|(guard, part)| guard.part(*part));
    let (start, end) = log.submit(&placed.collect::<Vec<_>>())?;
    for (guard, part) in guards.iter().zip(batches) {
        guard.insert_logged(part, (start, end), options.durability);
    }
    drop((guards, held));
    logged.end = end;
    let reached = log.reach(end, options.durability);
    for (keyspace, _) in &*parts {
        if keyspace.shared.unsynced.has_any() {
            keyspace.show(log, end, &reached);
        }
    }
    reached.map(|()| logged)
}

/// A keyspace, a view of it, and the guard that tracks later writes.
type TrackedView = (Keyspace, ReadView, WriteTracking);

/// Begins a transaction: returns consistent views of all keyspaces, sorted by name. They include
/// the writes that wait for a sync, so that the commit can share it.
pub(crate) fn begin(
    log: &Arc<GroupCommit>,
    keyspaces: &[&Keyspace],
) -> Result<(Vec<TrackedView>, UnsyncedReads), StorageError> {
    let in_order = in_order(keyspaces);
    for keyspace in &in_order {
        keyspace.check_log(log)?;
    }
    let writers = lock_writers(&in_order);
    let begun = in_order.iter().map(|keyspace| {
        let view = keyspace.newest_view();
        let tracking = keyspace.shared.recent.begin(view.sequence());
        ((*keyspace).clone(), view, tracking)
    });
    let begun = (begun.collect(), UnsyncedReads::of(log, &in_order));
    drop(writers);
    Ok(begun)
}

/// Views of some keyspaces between the same two batches.
pub(crate) fn views(keyspaces: &[&Keyspace]) -> Vec<ReadView> {
    let in_order = in_order(keyspaces);
    let writers = lock_writers(&in_order);
    // One position for each log, because a sync may end meanwhile.
    let mut positions: Vec<(&Arc<GroupCommit>, Lsn)> = Vec::new();
    let views = keyspaces.iter().map(|keyspace| {
        let Some(log) = keyspace.log() else {
            return keyspace.newest_view();
        };
        let known = positions.iter().find(|(own, _)| Arc::ptr_eq(own, log));
        let shown = known.map_or_else(|| log.shown(), |(_, shown)| *shown);
        positions.push((log, shown));
        keyspace.view_through(|| shown)
    });
    let views = views.collect();
    drop(writers);
    views
}

/// Each keyspace once, in the order in which writers are locked.
fn in_order<'a>(keyspaces: &[&'a Keyspace]) -> Vec<&'a Keyspace> {
    let mut in_order = keyspaces.to_vec();
    // A dropped keyspace shares its name with its successor.
    in_order.sort_by_key(|keyspace| (keyspace.name(), keyspace.handle_id()));
    in_order.dedup_by(|left, right| left.is(right));
    in_order
}

fn lock_writers<'a>(in_order: &[&'a Keyspace]) -> Vec<MutexGuard<'a, ()>> {
    let writers = in_order.iter();
    writers
        .map(|keyspace| keyspace.shared.lock_writer())
        .collect()
}

fn check_limits(batch: &WriteBatch) -> Result<(), StorageError> {
    let key_bytes = batch.key_bytes_longest();
    if key_bytes > KEY_BYTES_MAX {
        return Err(StorageError::KeyTooLong {
            bytes: key_bytes,
            bytes_max: KEY_BYTES_MAX,
        });
    }
    check_bytes(batch.bytes())
}

fn check_bytes(bytes: usize) -> Result<(), StorageError> {
    let bytes_max = BATCH_BYTES_MAX;
    if bytes > bytes_max {
        return Err(StorageError::BatchTooLarge { bytes, bytes_max });
    }
    Ok(())
}
