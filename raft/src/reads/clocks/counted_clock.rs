//! The local estimate of the replicated clock, advanced by the machine's boottime.

use std::sync::Arc;

use kelp_seams::Clock;
use kelp_state::{MachineClock, StampMillis};

use crate::base::lock::Lock;

/// Older replies, as seen after a suspend, are ignored: TTLs must be accurate to a second.
const ANSWER_MILLIS_MAX: u64 = 1_000;

/// Advances the replicated clock between entries.
///
/// Invariants:
/// - Once known, it advances with [`Clock::boottime`], never because a wall clock was set.
///   Test: `it_counts_what_passes_and_not_what_the_wall_clock_says`.
/// - It goes back only when the leader's clock proves that it was ahead.
///   Test: `it_follows_the_leader_only_as_far_as_the_answer_proves_something`.
///   Test: `a_second_start_does_not_move_it`.
pub(crate) struct CountedClock {
    clock: Arc<dyn Clock>,
    /// Replicated clock minus boottime, in milliseconds; `None` while unknown.
    ahead: Lock<Option<i64>>,
}

impl CountedClock {
    /// The time starts out unknown.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            ahead: Lock::default(),
        }
    }

    /// Adopts the previous process's offset, unless the time is already known. Returns false if the
    /// machine has rebooted, which invalidates the offset.
    pub(crate) fn resume(&self, before: MachineClock) -> bool {
        let is_same = self.clock.machine_boot() == Some(before.boot);
        if is_same {
            self.ahead.lock().get_or_insert(before.ahead_millis);
        }
        is_same
    }

    /// The current time by the previous process's offset; `None` if the machine has rebooted.
    pub(crate) fn now_by(&self, before: MachineClock) -> Option<StampMillis> {
        let is_same = self.clock.machine_boot() == Some(before.boot);
        is_same.then(|| after(self.boottime_millis(), before.ahead_millis))
    }

    /// The current time, at least `applied`; `None` while unknown.
    #[inline]
    pub(crate) fn now(&self, applied: StampMillis) -> Option<StampMillis> {
        let boottime_millis = self.boottime_millis();
        let mut ahead = self.ahead.lock();
        let now = after(boottime_millis, (*ahead)?).max(applied);
        *ahead = Some(difference(now, boottime_millis));
        Some(now)
    }

    /// Whether [`now`](Self::now) returns a time.
    #[inline]
    pub(crate) fn is_known(&self) -> bool {
        self.ahead.lock().is_some()
    }

    /// Starts at `now`, unless the time is known: another thread may have started it meanwhile.
    pub(crate) fn start_at(&self, now: StampMillis) {
        let ahead = difference(now, self.boottime_millis());
        self.ahead.lock().get_or_insert(ahead);
    }

    /// Like [`start_at`](Self::start_at), for the reply to a request of `asked_millis` boottime. An
    /// old reply is ignored.
    pub(crate) fn start_by_reply(&self, time: StampMillis, asked_millis: u64) {
        if self.boottime_millis().saturating_sub(asked_millis) <= ANSWER_MILLIS_MAX {
            self.start_at(time);
        }
    }

    /// Syncs to a leader time `leader_time`, read within the last `within_millis`. The clock moves only
    /// if it is outside that interval, so slow replies do not shift it. Returns false for an old reply,
    /// which is ignored.
    pub(crate) fn follow(&self, leader_time: StampMillis, within_millis: u64) -> bool {
        if within_millis > ANSWER_MILLIS_MAX {
            return false;
        }
        let boottime_millis = self.boottime_millis();
        let latest = StampMillis::new(leader_time.get().saturating_add(within_millis));
        let mut ahead = self.ahead.lock();
        let now = ahead.map_or(leader_time, |ahead| after(boottime_millis, ahead));
        *ahead = Some(difference(now.clamp(leader_time, latest), boottime_millis));
        true
    }

    /// The offset to store for the next process on this machine.
    pub(crate) fn machine_clock(&self) -> Option<MachineClock> {
        Some(MachineClock {
            boot: self.clock.machine_boot()?,
            ahead_millis: (*self.ahead.lock())?,
        })
    }

    pub(super) fn boottime_millis(&self) -> u64 {
        self.clock.boottime().as_millis()
    }
}

fn after(boottime_millis: u64, ahead: i64) -> StampMillis {
    StampMillis::new(boottime_millis.saturating_add_signed(ahead))
}

/// `now - other`, saturating.
pub(super) fn difference(now: StampMillis, other: u64) -> i64 {
    let difference = i128::from(now.get()) - i128::from(other);
    i64::try_from(difference).unwrap_or(if difference < 0 { i64::MIN } else { i64::MAX })
}

#[cfg(test)]
mod tests;
