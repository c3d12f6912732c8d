//! Holds back the writers of a keyspace while flushes or compactions are behind.

use std::time::Duration;

use crate::base::durability::WriteOptions;
use crate::base::error::StorageError;
use crate::base::event::{self, Event};
use crate::base::kind::KeyspaceKind;
use crate::base::sync::mpsc;
use crate::entries::batch::{Operations, WriteBatch};
use crate::entries::memtable::Memtable;
use crate::keyspace::flush_control::Stall;
use crate::keyspace::pace::{FlushForecast, PAUSE_MAX};
use crate::keyspace::{Keyspace, Sources};
use crate::log::wal::group_commit::GroupCommit;

/// The delay is worked out about so often in a memtable: after each 4 KiB by default.
const PACE_STEPS: usize = 8_192;

/// A write is small if a memtable holds so many of them: up to 512 KiB by default.
const SMALL_WRITES_PER_MEMTABLE: usize = 64;

/// The reserve for small writes is this part of a memtable.
const RESERVE_DIVISOR: usize = 4;

impl Keyspace {
    /// How long the writer of `batch` should pause, so that flushes and compactions keep up without a
    /// write stall. Usually zero. A logged keyspace pauses its writers itself.
    pub fn write_delay(&self, batch: &WriteBatch) -> Duration {
        self.delay_in(&self.sources(), Memtable::bytes_of(batch))
    }

    /// Waits for the transactions and loads that have their turn.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(super) fn wait_for_turn(&self, options: WriteOptions) -> Result<(), StorageError> {
        if self.shared.turns.is_claimed() {
            return self.shared.turns.wait(may_wait(options));
        }
        Ok(())
    }

    /// Throttles the write, or blocks during a write stall.
    #[inline]
    pub(super) fn throttle_write(
        &self,
        log: &GroupCommit,
        sources: &Sources,
        options: WriteOptions,
        batch: &impl Operations,
    ) -> Result<(), StorageError> {
        if !self.is_within_limits(sources) && !self.has_room() {
            if may_wait(options) && self.pace_in_reserve(log, Memtable::bytes_of(batch)) {
                return Ok(());
            }
            let stall = sources.stall(&self.shared.limits);
            return self.wait_in_stall(log, stall, options, batch.only_deletes());
        }
        // Small writes pay together, whenever the memtable has grown by a step.
        let step_bits = (self.shared.limits.memtable_bytes / PACE_STEPS)
            .max(1)
            .ilog2();
        let before = sources.active().bytes();
        let steps = ((before + Memtable::bytes_of(batch)) >> step_bits) - (before >> step_bits);
        if steps > 0 && may_wait(options) {
            let bytes = steps << step_bits;
            self.pace(log, self.delay_in(sources, bytes), bytes);
        }
        Ok(())
    }

    pub(crate) fn flush_forecast(&self) -> &FlushForecast {
        &self.shared.flush_forecast
    }

    fn delay_in(&self, sources: &Sources, bytes: usize) -> Duration {
        let (control, limits) = (&self.shared.control, &self.shared.limits);
        let flushes = control.memtables().delay(bytes, sources.pressure(limits));
        let running = self
            .flush_forecast()
            .delay(bytes, sources.free_bytes(limits));
        flushes
            .max(running)
            .max(control.tables().delay(bytes, sources.level_0(limits)))
    }

    fn is_small(&self, bytes: usize) -> bool {
        bytes <= self.shared.limits.memtable_bytes / SMALL_WRITES_PER_MEMTABLE
    }

    /// A flush of a tree or hash keyspace may take seconds, and so may the delay of a large batch.
    /// Small writes do not queue behind that.
    fn pace(&self, log: &GroupCommit, delay: Duration, bytes: usize) {
        if delay.is_zero() {
            return;
        }
        let shared = &self.shared;
        let (throttle, delay) = if shared.kind == KeyspaceKind::Lsm || self.is_small(bytes) {
            (&shared.throttle, delay.min(PAUSE_MAX))
        } else {
            (&shared.large_batch_throttle, delay)
        };
        if let Some(pause) = throttle.add(delay, log.now(), self.flush_forecast().pause_max()) {
            log.pause(pause);
            let counters = self.shared.control.counters();
            counters.count_wait(Stall::Paced, pause);
        }
    }

    /// Lets a small write pass the full memtables of a tree or hash keyspace. Returns false if it
    /// must wait.
    #[cold]
    fn pace_in_reserve(&self, log: &GroupCommit, bytes: usize) -> bool {
        let (shared, control) = (&self.shared, &self.shared.control);
        let may_pass = shared.kind != KeyspaceKind::Lsm
            && self.is_small(bytes)
            && !(control.budget().is_exhausted() || control.is_full() || log.is_short_of_space());
        let reserve_bytes = shared.limits.memtable_bytes / RESERVE_DIVISOR;
        if may_pass && let Some(free_bytes) = shared.reserve.take(bytes, reserve_bytes) {
            self.pace(log, self.flush_forecast().delay(bytes, free_bytes), bytes);
            return true;
        }
        false
    }

    /// On a full disk a stall may never end, so puts are refused, while deletes proceed because they
    /// let compaction free space.
    #[cold]
    fn wait_in_stall(
        &self,
        log: &GroupCommit,
        stall: Stall,
        options: WriteOptions,
        only_deletes: bool,
    ) -> Result<(), StorageError> {
        if log.is_short_of_space() {
            match stall {
                _ if !only_deletes => return Err(StorageError::DiskFull { is_visible: false }),
                Stall::Tables => return Ok(()),
                // The memtables will be flushed soon.
                Stall::Memtables | Stall::Paced => {}
            }
        }
        if !may_wait(options) {
            return Err(StorageError::Stalled);
        }
        let control = &self.shared.control;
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

#[inline]
fn may_wait(options: WriteOptions) -> bool {
    !options.no_stall && !event::is_notifying()
}
