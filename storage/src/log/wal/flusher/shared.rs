//! The writer, shared by the flusher job, waiting threads and the closing thread.
//!
//! One thread at a time has the turn to take groups with callbacks and syncs. It releases the writer
//! during the sync, so threads that wait only for the operating system go on (docs/adr/0059).
//!
//! ```text
//! with the turn:     | write |------------- sync -------------| witness |
//! without the turn:            | write |  | write |  | write |
//! ```

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, Next, Step};

use super::{Outcome, WaitsFor, Writer};
use crate::base::ids::Lsn;
use crate::base::sync::{Mutex, MutexGuard, TryLockError, lock};
use crate::entries::batch::Operations;
use crate::log::hard_state::HardState;
use crate::log::wal::Wal;
use crate::log::wal::batch_record::BatchPart;

/// How long to wait for space or a descriptor before the same write is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The result of a waiting thread's attempt; `None` if another thread has the writer or the turn.
/// That thread wakes the waiters when it is done.
pub(in crate::log::wal) type Attempt = Option<Result<(), WaitsFor>>;

pub(crate) struct SharedWriter {
    wal: Arc<Wal>,
    hard_state: Arc<HardState>,
    clock: Arc<dyn Clock>,
    /// Locked before `writer`.
    turn: Mutex<()>,
    writer: Mutex<Writer>,
}

/// The flusher job.
pub(crate) struct Flusher(pub(crate) Arc<SharedWriter>);

impl SharedWriter {
    pub(crate) fn new(wal: Arc<Wal>, hard_state: Arc<HardState>, clock: Arc<dyn Clock>) -> Self {
        let writer = Writer::new(
            Arc::clone(&wal),
            Arc::clone(&hard_state),
            Arc::clone(&clock),
        );
        Self {
            wal,
            hard_state,
            clock,
            turn: Mutex::new(()),
            writer: Mutex::new(writer),
        }
    }

    /// A [direct](super::direct) write of `part`. `publish` gets the start and end of its record, before it
    /// is written. Returns the end, or `None` if nothing was done. A wait for that end finds a failure.
    #[inline]
    pub(in crate::log::wal) fn try_write_direct(
        &self,
        part: &BatchPart<'_, impl Operations>,
        publish: impl FnOnce((Lsn, Lsn)),
    ) -> Option<Lsn> {
        let mut writer = try_lock(&self.writer)?;
        let reserved = writer.reserve(part);
        let written = reserved.map_or(Ok(()), |reserved| {
            publish(reserved.record());
            writer.write_reserved(reserved)
        });
        if let Err(outcome) = written {
            let _ = self.release(writer, Some(*outcome));
            self.wal.moved();
        } else {
            drop(writer);
            self.wal.wrote();
        }
        reserved.map(|reserved| reserved.record().1)
    }

    /// Writes the queued records on this thread. Syncs and callbacks are left to the job.
    pub(in crate::log::wal) fn try_write(&self) -> Attempt {
        let mut writer = try_lock(&self.writer)?;
        let outcome = writer.write_unsynced();
        let has_failed = matches!(outcome, Some(Outcome::Done { .. })) && self.is_poisoned();
        // The thread with the turn wakes the others after the sync. To wake each other would be a spin.
        let waits_for_sync = matches!(outcome, Some(Outcome::Blocked(WaitsFor::Sync)));
        let written = self.release(writer, outcome);
        if has_failed {
            self.wal.moved();
        } else if !waits_for_sync {
            self.wal.wrote();
        }
        Some(written)
    }

    /// Writes and syncs one group on this thread, unless `is_done` once it has the turn. Callbacks
    /// are left to the job.
    pub(in crate::log::wal) fn try_sync(&self, is_done: impl FnOnce() -> bool) -> Attempt {
        let turn = try_lock(&self.turn)?;
        let synced = if is_done() {
            Ok(())
        } else {
            let mut writer = lock(&self.writer);
            // The caller finds out itself that the log is not open.
            let outcome = writer.advance(Writer::take_for_sync).ok();
            let (writer, outcome) = match outcome {
                Some(Outcome::Unsynced) => {
                    let (writer, outcome) = self.sync(writer);
                    (writer, Some(outcome))
                }
                outcome => (writer, outcome),
            };
            self.release(writer, outcome)
        };
        // Unlock first: a thread that is woken tries to take the turn, and else waits again.
        drop(turn);
        self.wal.moved();
        Some(synced)
    }

    /// Writes all queued records and seals the file. Call it after the jobs have stopped.
    /// Concurrent submissions are either written or rejected.
    pub(crate) fn close(&self) -> Vec<Completion> {
        let _turn = lock(&self.turn);
        lock(&self.writer).close()
    }

    fn step(&self) -> Step {
        let mut writer = lock(&self.writer);
        // Callbacks run in the order of their groups, so these precede those of a new group.
        if !writer.undelivered.is_empty() {
            return Step {
                next: Next::Again,
                completions: std::mem::take(&mut writer.undelivered),
            };
        }
        let outcome = match writer.advance(Writer::take_due) {
            Ok(Outcome::Unsynced) => self.sync(writer).1,
            Ok(outcome) => outcome,
            Err(next) => return Step::then(next),
        };
        match outcome {
            Outcome::Done { io_done, callbacks } => Step {
                next: Next::Again,
                completions: io_done.into_iter().chain(callbacks).collect(),
            },
            Outcome::Unsynced | Outcome::Blocked(WaitsFor::Sync) => Step::then(Next::Again),
            Outcome::Blocked(WaitsFor::File) => Step::then(Next::Idle),
            Outcome::Blocked(WaitsFor::Space | WaitsFor::Descriptor(_)) => {
                Step::then(Next::At(self.clock.monotonic() + RETRY_PAUSE))
            }
        }
    }

    /// Syncs the unsynced group without the writer's lock. The caller has the turn.
    fn sync<'a>(&'a self, mut writer: MutexGuard<'a, Writer>) -> (MutexGuard<'a, Writer>, Outcome) {
        let unsynced = writer.unsynced.take().expect("a group waits for its sync");
        drop(writer);
        self.wal.wrote();
        let synced = unsynced.sync(&self.wal, &self.hard_state, &*self.clock);
        let mut writer = lock(&self.writer);
        let outcome = writer.end_sync(unsynced.group, synced);
        (writer, outcome)
    }

    /// Unlocks the writer, and notifies the job of what a waiting thread has left to it.
    fn release(
        &self,
        mut writer: MutexGuard<'_, Writer>,
        outcome: Option<Outcome>,
    ) -> Result<(), WaitsFor> {
        let is_unsynced = matches!(outcome, Some(Outcome::Unsynced));
        let result = outcome.map_or(Ok(()), |outcome| writer.leave_callbacks(outcome));
        let has_callbacks = !writer.undelivered.is_empty();
        drop(writer);
        let needs_retry = matches!(result, Err(WaitsFor::Space | WaitsFor::Descriptor(_)));
        if is_unsynced || has_callbacks || needs_retry {
            self.wal.notify_flusher();
        }
        result
    }

    fn is_poisoned(&self) -> bool {
        self.wal.poison.check().is_err()
    }
}

impl Job for Flusher {
    fn step(&mut self) -> Step {
        let turn = lock(&self.0.turn);
        let step = self.0.step();
        drop(turn);
        self.0.wal.moved();
        step
    }
}

fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
    }
}
