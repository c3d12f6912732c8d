//! What a client sees of a command that fails in a stall, with `resp_outage = "reconnect"`.
//!
//! "Not executed" becomes `LOADING`, and "unknown" closes the connection after the earlier replies.
//! The commands behind the failed one are refused. RESP does not mark the end of a pipeline, so:
//!
//! ```text
//! nothing was behind it -> the next command after its reply runs
//! something was         -> the next command after a pause runs
//!                       -> without a pause, none does; the connection closes once there is a leader
//! ```

use std::time::Duration;

use kelp_redis::Error;
use kelp_seams::Monotonic;
use kelp_wire::Status;

use super::{Mark, Session, Wait};
use crate::access::{AccessRefusal, Verdict};
use crate::observe::CommandResult;
use crate::ports::redis_port::causes;

/// A pipeline has ended when its client sends nothing for this long: several TCP retransmissions.
const PIPELINE_PAUSE: Duration = Duration::from_secs(1);

const BEHIND: &str = "LOADING an earlier command of this pipeline has failed; not executed";

#[derive(Default)]
pub(super) struct Failures {
    failed: Option<Failed>,

    /// The slot of the last write that was executed.
    pub(super) last_executed: u64,
    /// Since when the next command waits for a leader to confirm its rights.
    unconfirmed_since: Option<Monotonic>,
}

/// The first command that has failed, until its pipeline has ended.
struct Failed {
    slot: u64,
    since: Monotonic,
    /// The time of the last refusal, if any command was behind it.
    last_behind: Option<Monotonic>,
}

impl Session {
    /// Sees each error of the node, given without its `-`. Returns true if it has replied in another
    /// way, or closes the connection instead.
    pub(super) fn replaces_error(&mut self, mark: Mark, text: &[u8]) -> bool {
        if let Some(popped) = self.replies.undelivered_mut().remove(mark.slot) {
            popped.put_back(&self.context);
        }
        if !self.context.outage.reconnects() {
            return false;
        }
        let mut codes = ["CLUSTERDOWN ", "TRYAGAIN "].into_iter();
        let reason = codes.find_map(|code| text.strip_prefix(code.as_bytes()));
        if reason.is_none() && !text.starts_with(b"INDOUBT ") {
            return false;
        }
        self.stop_pipeline(mark);
        if let Some(reason) = reason.filter(|_| !self.may_be_overtaken(mark)) {
            let text = [b"LOADING ", reason.trim_ascii_end()].concat();
            self.refuse(mark, Error::new(text));
        } else {
            // Its slot stays open, or the client would take a later reply for this one.
            self.close_at(mark.slot);
            self.context.metrics.count_cause(causes::cause(text, false));
            self.finished(mark, CommandResult::Failure);
        }
        true
    }

    /// Counts a failure if the node has closed the connection on a waiting command because it cannot
    /// serve. Such a command gets no error that could be counted.
    pub(super) fn count_closed_in_outage(&self) {
        if !self.client.is_killed() || self.replies.len() == 0 {
            return;
        }
        if self.context.is_isolated() {
            self.context.metrics.failed(Status::NoLeader);
        } else if !self.context.outage.can_serve() {
            self.context.metrics.failed(Status::Unavailable);
        }
    }

    /// Whether further commands must not run.
    pub(super) fn has_failed_pipeline(&self) -> bool {
        self.failures.failed.is_some()
    }

    /// Whether the command in this slot must not run.
    pub(super) fn is_behind_failure(&self, slot: u64) -> bool {
        let failed = self.failures.failed.as_ref();
        failed.is_some_and(|failed| failed.slot < slot)
    }

    pub(super) fn refuse_behind_failure(&mut self, mut mark: Mark) {
        let now = self.now();
        if let Some(failed) = &mut self.failures.failed {
            failed.last_behind = Some(now);
            if failed.since + PIPELINE_PAUSE <= now && !self.lane.replica().leadership.is_lost() {
                self.client.quit();
            }
        }
        mark.is_major = false;
        self.reject(mark, Error::of(BEHIND));
    }

    /// Lets commands run again if the input that has just begun is no part of the failed pipeline.
    pub(super) fn end_failed_pipeline(&mut self) {
        let Some(failed) = &self.failures.failed else {
            return;
        };
        let now = self.context.port.clock.monotonic();
        let has_ended = failed
            .last_behind
            .is_none_or(|at| at + PIPELINE_PAUSE <= now);
        if has_ended && self.replies.len() == 0 && self.memory_use.output.is_empty() {
            self.failures.failed = None;
            self.lane.mailbox().resume();
        }
    }

    /// Whether the next command is checked again, because the cluster was too busy to confirm its
    /// rights in time.
    pub(super) fn waits_for_rights(&mut self, verdict: &Verdict) -> bool {
        if *verdict == Verdict::Later {
            return false;
        }
        let since = self.failures.unconfirmed_since.take();
        if *verdict != Verdict::Refused(AccessRefusal::Unconfirmed)
            || self.gate.counted_user().is_none()
        {
            return false;
        }
        let now = self.now();
        let since = since.unwrap_or(now);
        let waits = self.context.keeps_waiting(since, now);
        if waits {
            self.failures.unconfirmed_since = Some(since);
            self.gate.input_came();
            self.client.wake();
        }
        waits
    }

    /// Takes no more commands, and closes without the replies from `slot` on.
    pub(super) fn close_at(&mut self, slot: u64) {
        self.client.quit();
        self.replies.close_at(slot);
    }

    /// Whether the replies before the slot of [`Session::close_at`] are sent.
    pub(super) fn has_reached_close(&self) -> bool {
        self.replies.has_reached_close() && self.memory_use.output.is_empty()
    }

    /// Times out all commands in flight, so that those that were not sent never are.
    fn stop_pipeline(&mut self, mark: Mark) {
        let now = self.now();
        let is_first = self.failures.failed.is_none();
        let failed = self.failures.failed.get_or_insert(Failed {
            slot: mark.slot,
            since: now,
            last_behind: None,
        });
        failed.slot = failed.slot.min(mark.slot);
        if !self.replies.is_last(failed.slot) {
            failed.last_behind = Some(now);
        }
        if is_first {
            self.lane.mailbox().failed();
            self.lane.give_up(now);
            self.lane.expire(now);
        }
    }

    /// Whether a later write was executed, or may be. A write does not wait for the reply to a read,
    /// but the proposer refuses it with an earlier write.
    fn may_be_overtaken(&self, mark: Mark) -> bool {
        self.failures.last_executed > mark.slot
            || (matches!(mark.wait, Wait::Read | Wait::SecondRead)
                && self
                    .lane
                    .submitted()
                    .any(|(_, write)| write.slot > mark.slot))
    }
}
