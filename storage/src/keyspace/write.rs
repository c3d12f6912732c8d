//! The write path: sequence numbers, write-ahead log, memtables.
//!
//! Sequence numbers are assigned and the record is queued under the writer lock, so the log has a
//! keyspace's batches in sequence order. A batch for several keyspaces locks all of them, in name
//! order, and is one record.

pub(super) mod atomic_batch;
pub(super) mod logged;
pub(super) mod written;

use std::sync::Arc;

use super::{Keyspace, Logged, Sources, WriteTracking, Written};
use crate::base::durability::WriteOptions;
use crate::base::error::StorageError;
use crate::base::event::{self, Event};
use crate::base::ids::Lsn;
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::base::sync::{MutexGuard, mpsc};
use crate::entries::batch::WriteBatch;
use crate::entries::memtable::Memtable;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::flush_control::Stall;
use crate::keyspace::memory_budget::rounded;
use crate::keyspace::read_view::ReadView;
use crate::log::wal::batch_record::{BatchPlace, EncodedBatch};
use crate::log::wal::group_commit::GroupCommit;

/// A keyspace's writer lock, and the sequence numbers for its part of a batch.
struct WriteGuard<'a> {
    keyspace: &'a Keyspace,
    writer: MutexGuard<'a, ()>,
    sources: Arc<Sources>,
    first: SequenceNumber,
    last: SequenceNumber,
}

impl<'a> WriteGuard<'a> {
    /// Takes the writer lock, and makes space for the non-empty `batch` if it does not fit.
    fn lock(keyspace: &'a Keyspace, batch: &WriteBatch) -> Result<Self, StorageError> {
        let writer = keyspace.shared.lock_writer();
        let mut sources = keyspace.sources();
        sources.check_exists()?;
        let bytes = Memtable::bytes_of(batch);
        if sources.active().bytes().saturating_add(bytes) > keyspace.bytes_max_of(sources.active())
        {
            keyspace.make_space_for(&writer, batch);
            sources = keyspace.sources();
        }
        let published = sources.active().published();
        let operation_count = u64::try_from(batch.len()).expect("a length fits 64 bits");
        Ok(Self {
            keyspace,
            writer,
            sources,
            first: published.advanced_by(1),
            last: published.advanced_by(operation_count),
        })
    }

    fn place(&self) -> BatchPlace {
        BatchPlace {
            keyspace: self.sources.version().id(),
            first: self.first,
        }
    }

    /// Inserts and publishes `batch`. `logged_at` is the start of its log record, if any.
    fn insert(&self, batch: WriteBatch, logged_at: Option<Lsn>) {
        let active = self.sources.active();
        let (was_empty, counted_bytes) = (active.is_empty(), rounded(active.bytes()));
        if was_empty && let Some(group_of) = self.keyspace.shared.group_of.get() {
            active.group_keys_by(*group_of);
        }
        if let Some(start) = logged_at {
            active.note_logged(start);
        }
        let recent = &self.keyspace.shared.recent;
        recent.note(batch.operations(), self.last);
        let deleted_runs = self.sources.deleted_runs();
        deleted_runs.note(batch.operations(), self.first);
        active.insert(self.first, batch.into_operations());
        active.publish(self.last);
        if self.keyspace.has_many_old_large_values(active) {
            self.keyspace.freeze(&self.writer);
        } else if active.bytes() >= self.keyspace.bytes_max_of(active) {
            self.keyspace.relieve_active(&self.writer, 1);
        } else if was_empty {
            // Start the flush interval.
            self.keyspace.memtables_changed();
        } else if active.bytes() > counted_bytes && self.keyspace.record_memory() {
            self.keyspace.shared.control.notify();
        }
    }

    /// Releases the writer lock.
    fn end(self, logged: Option<Logged>) -> Written {
        Written {
            first: self.first,
            last: self.last,
            sources: self.sources,
            logged,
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
        self.shared.control.check()?;
        let Some(log) = &self.shared.log else {
            return self.write_unlogged(batch);
        };
        if batch.is_empty() {
            let end = Lsn::default();
            let log = Arc::clone(log);
            return self.nothing_written(Some(Logged { log, end }));
        }
        self.throttle_write(options, &batch)?;
        let encoded = EncodedBatch::new(std::iter::once(&batch));
        log.check()?;
        check_space(log, std::iter::once(&batch), || self.reusable_bytes())?;
        let guard = WriteGuard::lock(self, &batch)?;
        let parts = std::iter::once((guard.place(), guard.last));
        // The record is queued first: a batch that the log refuses must not become visible.
        let (start, end) = log.submit(encoded, parts)?;
        guard.insert(batch, Some(start));
        let log = Arc::clone(log);
        // The wait comes after the lock is released, so that concurrent writers share a sync.
        let written = guard.end(Some(Logged { log, end }));
        if let Some(logged) = &written.logged {
            logged.wait(options.durability)?;
        }
        Ok(written)
    }

    /// Names groups of keys that are scanned together, such as the rows of one list. A scan sorts
    /// the unflushed keys that it needs: without groups, all that have the same first byte. A scan
    /// within one group sorts only those of the group.
    ///
    /// `group_of` returns the length of the prefix that names the group of a key, or `None`. It must
    /// return the same for all keys that begin with that prefix, or scans miss keys.
    ///
    /// Only the first call counts. It holds for the memtables that get their first write later,
    /// until the database is closed.
    pub fn group_keys_by(&self, group_of: fn(&[u8]) -> Option<usize>) {
        self.shared.group_of.get_or_init(|| group_of);
    }

    /// How long the writer of `batch` should pause, so that flushes and compactions keep up without a
    /// write stall. Usually zero. A logged keyspace pauses its writers itself.
    pub fn write_delay(&self, batch: &WriteBatch) -> std::time::Duration {
        self.delay_in(&self.sources(), batch)
    }

    fn delay_in(&self, sources: &Sources, batch: &WriteBatch) -> std::time::Duration {
        let (control, limits) = (&self.shared.control, &self.shared.limits);
        let bytes = Memtable::bytes_of(batch);
        let flushes = control.memtables().delay(bytes, sources.pressure(limits));
        flushes.max(control.tables().delay(bytes, sources.level_0(limits)))
    }

    fn write_unlogged(&self, batch: WriteBatch) -> Result<Written, StorageError> {
        if batch.is_empty() {
            return self.nothing_written(None);
        }
        let guard = WriteGuard::lock(self, &batch)?;
        guard.insert(batch, None);
        Ok(guard.end(None))
    }

    fn nothing_written(&self, logged: Option<Logged>) -> Result<Written, StorageError> {
        let sources = self.sources();
        sources.check_exists()?;
        let published = sources.active().published();
        Ok(Written {
            first: published,
            last: published,
            sources,
            logged,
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

    /// Throttles the write, or blocks during a write stall. On a full disk a stall may never end,
    /// so puts are refused, while deletes proceed because they let compaction free space.
    fn throttle_write(
        &self,
        options: WriteOptions,
        batch: &WriteBatch,
    ) -> Result<(), StorageError> {
        let (shared, Some(log)) = (&self.shared, &self.shared.log) else {
            return Ok(());
        };
        if !options.no_stall && !event::is_notifying() {
            shared.turns.wait();
        }
        let (sources, limits) = (self.sources(), &shared.limits);
        let is_stopped = !self.is_within_limits(&sources) && !self.has_room();
        let only_deletes = batch.only_deletes();
        if is_stopped && log.is_short_of_space() {
            match sources.stall(limits) {
                _ if !only_deletes => return Err(StorageError::DiskFull { is_visible: false }),
                Stall::Tables => return Ok(()),
                // The memtables will be flushed soon.
                Stall::Memtables | Stall::Paced => {}
            }
        }
        if options.no_stall || event::is_notifying() {
            return if is_stopped {
                Err(StorageError::Stalled)
            } else {
                Ok(())
            };
        }
        let control = &shared.control;
        if !is_stopped {
            let delay = self.delay_in(&sources, batch);
            if !delay.is_zero()
                && let Some(pause) = shared.throttle.add(delay, log.now())
            {
                log.pause(pause);
                control.counters().count_wait(Stall::Paced, pause);
            }
            return Ok(());
        }
        let stall = sources.stall(limits);
        let begun = log.now();
        let (wake, woken) = mpsc::channel();
        self.on_resume_or_full(Box::new(move || {
            // The receiver is gone if the writer has given up.
            let _ = wake.send(());
        }));
        // A dropped callback also ends the wait.
        let _ = woken.recv();
        let waited = log.now().saturating_duration_since(begun);
        control.counters().count_wait(stall, waited);
        let notification = control.events().notifier(|| Event::Stalled {
            keyspace: self.name().to_owned(),
            waited,
        });
        if let Some(callback) = notification {
            callback();
        }
        let is_refused = control.is_full() || (log.is_short_of_space() && !only_deletes);
        if is_refused && !self.has_room() {
            return Err(StorageError::DiskFull { is_visible: false });
        }
        Ok(())
    }
}

/// Refuses values that would take the disk space which deletes need.
fn check_space<'a>(
    log: &GroupCommit,
    mut parts: impl Iterator<Item = &'a WriteBatch> + Clone,
    reusable: impl FnOnce() -> u64,
) -> Result<(), StorageError> {
    let bytes = parts.clone().map(WriteBatch::bytes).sum();
    if log.claim_space(bytes, reusable) || parts.all(WriteBatch::only_deletes) {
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
        keyspace.throttle_write(options, part)?;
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
    let encoded = EncodedBatch::new(batches.iter().copied());
    log.check()?;
    let reusable = parts.iter().filter(|(_, part)| !part.only_deletes());
    let reusable = reusable.map(|(keyspace, _)| keyspace.reusable_bytes());
    check_space(log, batches.iter().copied(), || reusable.min().unwrap_or(0))?;
    let (mut guards, mut held) = (Vec::with_capacity(count), Vec::new());
    for (keyspace, part) in &*parts {
        if part.is_empty() {
            held.push(keyspace.shared.lock_writer());
        } else {
            guards.push(WriteGuard::lock(keyspace, part)?);
        }
    }
    // Under all writer locks, so that no write comes between the check and the batch.
    check()?;
    let places = guards.iter().map(|guard| (guard.place(), guard.last));
    let (start, end) = log.submit(encoded, places)?;
    for (guard, part) in guards.iter().zip(batches) {
        guard.insert(part.clone(), Some(start));
    }
    drop((guards, held));
    logged.end = end;
    logged.wait(options.durability)?;
    Ok(logged)
}

/// A keyspace, a view of it, and the guard that tracks later writes.
type TrackedView = (Keyspace, ReadView, WriteTracking);

/// Begins a transaction: returns consistent views of all keyspaces, sorted by name.
pub(crate) fn begin(
    log: &Arc<GroupCommit>,
    keyspaces: &[&Keyspace],
) -> Result<Vec<TrackedView>, StorageError> {
    let in_order = in_order(keyspaces);
    for keyspace in &in_order {
        keyspace.check_log(log)?;
    }
    let writers = lock_writers(&in_order);
    let begun = in_order.iter().map(|keyspace| {
        let view = keyspace.view();
        let tracking = keyspace.shared.recent.begin(view.sequence());
        ((*keyspace).clone(), view, tracking)
    });
    let begun = begun.collect();
    drop(writers);
    Ok(begun)
}

/// Views of some keyspaces between the same two batches.
pub(crate) fn views(keyspaces: &[&Keyspace]) -> Vec<ReadView> {
    let in_order = in_order(keyspaces);
    let writers = lock_writers(&in_order);
    let views = keyspaces.iter().map(|keyspace| keyspace.view()).collect();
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
