//! The times at which the changes of one process reach the drive, in sequence.
//!
//! A change starts when the previous one has completed, but not before it is submitted. At a power
//! cut, the last started change is in progress, earlier ones are done, and later ones never
//! happened. Nothing starts during a stall.

use std::collections::VecDeque;
use std::time::Duration;

use kelp_seams::Monotonic;

const NEVER: Monotonic = Monotonic::from_nanos(u64::MAX);

#[derive(Default)]
pub(super) struct Timeline {
    /// Position and start time of each change in an unfinished batch, oldest first.
    unfinished: VecDeque<(u64, Monotonic)>,
    /// When the last change ends.
    busy_until: Monotonic,
    batch: Option<Batch>,
}

/// The operations between the begin of a batch and its end.
#[derive(Default)]
struct Batch {
    reads: Duration,
    changes: u64,
    reads_count: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BatchEnd {
    /// The position after its last change; 0 if it has none.
    pub(super) position: u64,
    pub(super) done_at: Monotonic,
    pub(super) is_empty: bool,
}

/// The progress of a process's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reached {
    /// Syncs before this position have completed.
    pub(super) settled: u64,
    /// Changes from this position on have not started.
    pub(super) begun: u64,
}

impl Timeline {
    /// The timeline of a process whose disk is stalled, or not.
    pub(super) fn new(stalled: bool) -> Self {
        let busy_until = if stalled { NEVER } else { Monotonic::default() };
        Self {
            busy_until,
            ..Self::default()
        }
    }

    pub(super) fn begin_batch(&mut self) {
        self.batch = Some(Batch::default());
    }

    pub(super) fn is_in_batch(&self) -> bool {
        self.batch.is_some()
    }

    pub(super) fn read(&mut self, takes: Duration) {
        if let Some(batch) = &mut self.batch {
            batch.reads += takes;
            batch.reads_count += 1;
        }
    }

    /// Queues the change at `position`.
    pub(super) fn change(&mut self, position: u64, now: Monotonic, takes: Duration) {
        let Some(batch) = &mut self.batch else {
            return;
        };
        batch.changes += 1;
        let start = self.busy_until.max(now);
        self.unfinished.push_back((position, start));
        self.busy_until = start + takes;
    }

    /// Extends the last change by `takes`.
    pub(super) fn lengthen(&mut self, takes: Duration) {
        if self.batch.is_some() {
            self.busy_until = self.busy_until + takes;
        }
    }

    /// Ends the batch, after which the next change has the place `position`.
    pub(super) fn end_batch(&mut self, position: u64, now: Monotonic) -> BatchEnd {
        let batch = self.batch.take().unwrap_or_default();
        let mut done_at = now + batch.reads;
        if batch.changes > 0 {
            done_at = done_at.max(self.busy_until);
        }
        BatchEnd {
            position: if batch.changes > 0 { position } else { 0 },
            done_at,
            is_empty: batch.changes + batch.reads_count == 0,
        }
    }

    /// All changes before `position` are done.
    pub(super) fn finish(&mut self, position: u64) {
        while self
            .unfinished
            .front()
            .is_some_and(|(at, _)| *at < position)
        {
            self.unfinished.pop_front();
        }
    }

    /// Postpones changes that would start after `now` until the stall ends.
    pub(super) fn stall(&mut self, now: Monotonic) {
        for (_, start) in &mut self.unfinished {
            if *start > now {
                *start = NEVER;
            }
        }
        self.busy_until = NEVER;
    }

    /// Starts all postponed changes.
    pub(super) fn resume(&mut self, now: Monotonic) {
        for (_, start) in &mut self.unfinished {
            *start = now.min(*start);
        }
        self.busy_until = now;
    }

    pub(super) fn reached(&self, now: Monotonic) -> Reached {
        let begun = self.unfinished.partition_point(|(_, start)| *start <= now);
        let place = |index: usize| self.unfinished.get(index).map(|(at, _)| *at);
        Reached {
            settled: begun.checked_sub(1).and_then(place).unwrap_or(0),
            begun: place(begun).unwrap_or(u64::MAX),
        }
    }
}

/// Whether something that is done at `instant` waits for the end of a stall.
pub(super) fn is_never(instant: Monotonic) -> bool {
    instant == NEVER
}
