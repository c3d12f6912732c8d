//! Which commands must not run because an earlier one of their pipeline has failed.
//!
//! RESP does not mark the end of a pipeline, so after a failed command:
//!
//! ```text
//! nothing was behind it -> the next command after its reply runs
//! something was         -> the next command after a pause runs
//!                       -> without a pause, none does; the connection closes once there is a leader
//! ```

use std::time::Duration;

use kelp_seams::Monotonic;

/// A pipeline has ended when its client sends nothing for this long: several TCP retransmissions.
const PAUSE: Duration = Duration::from_secs(1);

/// Invariant: `failed` names the earliest command that has failed, until its pipeline has ended.
/// Test: `the_earliest_failure_counts_until_the_client_pauses`.
#[derive(Default)]
pub(in crate::ports::redis_port) struct Pipeline {
    failed: Option<Failed>,
    /// The slot of the last write that was executed.
    last_executed: u64,
}

struct Failed {
    slot: u64,
    since: Monotonic,
    /// The time of the last refusal, if any command was behind it.
    last_behind: Option<Monotonic>,
}

impl Pipeline {
    /// Records the failure of a command. `is_last` says whether no command came after a slot.
    pub(crate) fn fail(&mut self, slot: u64, now: Monotonic, is_last: impl Fn(u64) -> bool) {
        let failed = self.failed.get_or_insert(Failed {
            slot,
            since: now,
            last_behind: None,
        });
        failed.slot = failed.slot.min(slot);
        if !is_last(failed.slot) {
            failed.last_behind = Some(now);
        }
    }

    /// Whether further commands must not run.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Whether the command in this slot must not run.
    pub(crate) fn has_failed_before(&self, slot: u64) -> bool {
        self.failed
            .as_ref()
            .is_some_and(|failed| failed.slot < slot)
    }

    /// Records a refusal behind the failure. Returns whether the client does not pause.
    pub(crate) fn note_refusal(&mut self, now: Monotonic) -> bool {
        self.failed.as_mut().is_some_and(|failed| {
            failed.last_behind = Some(now);
            failed.since + PAUSE <= now
        })
    }

    /// Forgets the failure if input that begins `now` is no part of its pipeline. Returns whether so.
    pub(crate) fn end(&mut self, now: Monotonic) -> bool {
        let has_ended = |failed: &mut Failed| failed.last_behind.is_none_or(|at| at + PAUSE <= now);
        self.failed.take_if(has_ended).is_some()
    }

    pub(crate) fn note_executed(&mut self, slot: u64) {
        self.last_executed = slot;
    }

    pub(crate) fn has_executed_after(&self, slot: u64) -> bool {
        self.last_executed > slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_failure_counts_until_the_client_pauses() {
        let (mut pipeline, now) = (Pipeline::default(), Monotonic::default());
        for slot in [5, 3, 4] {
            pipeline.fail(slot, now, |slot| slot == 5);
        }
        assert!(!pipeline.end(now + PAUSE / 2));
        assert_eq!(
            [3, 4].map(|slot| pipeline.has_failed_before(slot)),
            [false, true]
        );
        assert!(pipeline.end(now + PAUSE));
        assert!(!pipeline.has_failed());
    }
}
