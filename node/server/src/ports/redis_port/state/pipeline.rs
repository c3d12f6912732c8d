//! Which commands must not run because an earlier one of their pipeline has failed.
//!
//! RESP does not mark the end of a pipeline, so after a failed command:
//!
//! ```text
//! nothing was behind it -> the next command after its reply runs
//! something was         -> the next command after a pause runs
//!                       -> without a pause, none does; the connection closes once there is a leader
//! ```
//!
//! A client may repeat reads, so they pass a read that another shard has failed.

use std::time::Duration;

use kelp_redis::command::Command;
use kelp_redis::table::Flag;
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
    /// Until when reads pass. `None` once another command has failed, on which a read could depend.
    reads_pass_until: Option<Monotonic>,
}

/// Whether the command only reads keys, and does not wait.
pub(in crate::ports::redis_port) fn is_plain_read(command: Option<&Command>) -> bool {
    command.is_some_and(|command| command.has(Flag::ReadOnly) && !command.has(Flag::Blocking))
}

impl Pipeline {
    /// Records the failure of a command. `is_last` says whether no command came after a slot.
    pub(crate) fn fail(&mut self, slot: u64, now: Monotonic, is_last: impl Fn(u64) -> bool) {
        let failed = self.failed.get_or_insert(Failed {
            slot,
            since: now,
            last_behind: None,
            reads_pass_until: None,
        });
        failed.reads_pass_until = None;
        failed.slot = failed.slot.min(slot);
        if !is_last(failed.slot) {
            failed.last_behind = Some(now);
        }
    }

    /// Like `fail`, for a read that later reads may pass. Returns false, and records nothing, behind
    /// any other failure.
    pub(crate) fn fail_read(
        &mut self,
        slot: u64,
        now: Monotonic,
        is_last: impl Fn(u64) -> bool,
    ) -> bool {
        if self.has_failed() && !self.passes_reads() {
            return false;
        }
        self.fail(slot, now, is_last);
        let failed = self.failed.as_mut().expect("it has just failed");
        failed.reads_pass_until = Some(now + PAUSE);
        true
    }

    /// Whether a read that arrives `now` runs behind the failure. If so, it belongs to the pipeline.
    pub(crate) fn admits_read(&mut self, now: Monotonic) -> bool {
        let passes = |failed: &&mut Failed| failed.reads_pass_until.is_some_and(|end| now < end);
        let failed = self.failed.as_mut().filter(passes);
        failed
            .map(|failed| failed.last_behind = Some(now))
            .is_some()
    }

    fn passes_reads(&self) -> bool {
        let failed = self.failed.as_ref();
        failed.is_some_and(|failed| failed.reads_pass_until.is_some())
    }

    /// Whether further commands must not run, apart from the reads that pass.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Whether the command in this slot must not run.
    pub(crate) fn stops(&self, slot: u64, is_read: impl FnOnce() -> bool) -> bool {
        let failed = self.failed.as_ref();
        failed.is_some_and(|failed| failed.slot < slot) && !(self.passes_reads() && is_read())
    }

    /// Records a refusal behind the failure. Returns whether the client does not pause.
    pub(crate) fn note_refusal(&mut self, now: Monotonic) -> bool {
        self.failed.as_mut().is_some_and(|failed| {
            (failed.last_behind, failed.reads_pass_until) = (Some(now), None);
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
            [3, 4].map(|slot| pipeline.stops(slot, || true)),
            [false, true]
        );
        assert!(pipeline.end(now + PAUSE));
        assert!(!pipeline.has_failed());
    }

    #[test]
    fn reads_pass_a_failed_read_until_another_command_is_refused() {
        let (mut pipeline, now) = (Pipeline::default(), Monotonic::default());
        assert!(pipeline.fail_read(3, now, |_| true));
        assert!(pipeline.admits_read(now + PAUSE / 2));
        assert!(!pipeline.admits_read(now + PAUSE));
        assert!(!pipeline.end(now + PAUSE), "the read is part of it");
        assert!(!pipeline.stops(4, || true));
        assert!(pipeline.stops(4, || false));
        pipeline.note_refusal(now);
        assert!(!pipeline.fail_read(5, now, |_| true));
        assert!(!pipeline.admits_read(now));
    }
}
