//! What a client sees of a command that fails in a stall, with `resp_outage = "reconnect"`.
//!
//! "Not executed" becomes `LOADING`, and "unknown" closes the connection after the earlier replies.
//! The commands behind the failed one are refused.

use kelp_wire::Status;

use super::{Mark, Session, Wait};
use crate::observe::CommandResult;
use crate::ports::failure::{Effect, Failure};

const BEHIND: &str = "LOADING an earlier command of this pipeline has failed; not executed";

impl Session {
    /// Sees each failure. Returns true if it has replied in another way, or closes the connection.
    pub(super) fn replaces_error(&mut self, mark: Mark, failure: &Failure) -> bool {
        if let Some(popped) = self.replies.undelivered_mut().remove(mark.slot) {
            popped.put_back(&self.context);
        }
        if let Effect::Moved(target) = failure.effect {
            self.redirect(mark, target);
            return true;
        }
        if self.relay.slots.contains(&mark.slot) && failure.is_in_doubt() {
            // A later write could pass it through another node of that shard.
            self.client.quit();
        }
        if !self.context.outage.reconnects() || failure.effect == Effect::Final {
            return false;
        }
        self.stop_pipeline(mark);
        if failure.effect == Effect::NotExecuted && !self.may_be_overtaken(mark) {
            self.refuse(mark, failure.clone().into_loading());
        } else {
            // Its slot stays open, or the client would take a later reply for this one.
            self.close_at(mark.slot);
            self.context.metrics.count_cause(failure.cause());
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

    pub(super) fn refuse_behind_failure(&mut self, mut mark: Mark) {
        let now = self.now();
        if self.pipeline.note_refusal(now) && !self.lane.replica().leadership.is_lost() {
            self.client.quit();
        }
        mark.is_major = false;
        self.reject(mark, Failure::of(BEHIND).caused_by(Status::Unavailable));
    }

    /// Lets commands run again if the input that has just begun is no part of the failed pipeline.
    pub(super) fn end_failed_pipeline(&mut self) {
        if self.pipeline.has_failed()
            && self.replies.len() == 0
            && self.memory_use.output.is_empty()
            && self.pipeline.end(self.context.port.clock.monotonic())
        {
            self.lane.mailbox().resume();
        }
    }

    /// Takes no more commands, and closes without the replies from `slot` on.
    pub(super) fn close_at(&mut self, slot: u64) {
        self.client.quit();
        self.replies.close_at(slot);
    }

    /// Times out all commands in flight, so that those that were not sent never are.
    fn stop_pipeline(&mut self, mark: Mark) {
        let now = self.now();
        let is_first = !self.pipeline.has_failed();
        self.pipeline
            .fail(mark.slot, now, |slot| self.replies.is_last(slot));
        if is_first {
            self.lane.mailbox().failed();
            self.lane.give_up(now);
            self.lane.expire(now);
        }
    }

    /// Whether a later write was executed, or may be. A write does not wait for the reply to a read,
    /// but the proposer refuses it with an earlier write.
    fn may_be_overtaken(&self, mark: Mark) -> bool {
        self.pipeline.has_executed_after(mark.slot)
            || (matches!(mark.wait, Wait::Read | Wait::SecondRead)
                && self
                    .lane
                    .submitted()
                    .any(|(_, write)| write.slot > mark.slot))
    }
}
