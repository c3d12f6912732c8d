//! The sending side of the outbox: selects the next sub-batch and handles replies and failures.

use kelp_raft::SendPermit;
use kelp_state::{BatchNumber, CommandReply, LogIndex, SubBatch, SubBatchOutcome, deferred_from};

use super::batch::{Closed, InFlight};
use super::{EFFICIENT_WRITE_COUNT, Outbox, Outcomes, Superseded, WriteOutcome};

/// One attempt to send a sub-batch to a leader.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) sub_batch: SubBatch,
    /// To be claimed before the sub-batch leaves the node or enters the log.
    pub(crate) permit: SendPermit,
    /// Whether it was sent before.
    pub(crate) is_repeated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptFailure {
    /// This copy surely never executes.
    NotExecuted,
    /// This copy may still execute.
    Unknown,
}

impl<W, R> Outbox<W, R> {
    /// Whether a sub-batch waits to be sent, window permitting.
    pub(crate) fn is_due(&self) -> bool {
        self.sent < self.closed.len() || self.is_open_due()
    }

    /// The writes in the open sub-batch, and all writes without an outcome.
    pub(crate) fn write_counts(&self) -> (usize, usize) {
        let open = self.open.pending.len();
        let closed = self.closed.iter().map(|closed| closed.pending.len());
        (open, open + closed.sum::<usize>())
    }

    /// A second sub-batch in flight hides network latency. On the only voter it would wait for the
    /// running sync anyway, so it is sent only if it is worth a log entry.
    fn is_open_due(&self) -> bool {
        let is_worth_an_entry =
            !self.is_sole_voter || self.open.pending.len() >= EFFICIENT_WRITE_COUNT;
        let has_capacity =
            self.sent == 0 || (self.sent < self.limits.sent_before_collecting && is_worth_an_entry);
        has_capacity && self.open.pending.len() >= self.awaited_count
    }

    /// Whether the last attempt is a resend without an answer. New sub-batches wait for that answer.
    ///
    /// The leader drops a resend while it has an earlier copy, which may still end as a gap. A new
    /// sub-batch behind it would be the next gap, and so on for as long as the load lasts.
    fn is_resending(&self) -> bool {
        let last = self.closed.range(..self.sent).next_back();
        let attempt = last.and_then(|last| last.in_flight.as_ref());
        attempt.is_some_and(|attempt| attempt.is_repeated)
    }

    /// The next sub-batch, if the window allows it. Closes the open one if few are in flight.
    pub(crate) fn next_to_send(&mut self) -> Option<Attempt> {
        while self
            .closed
            .get(self.sent)
            .is_some_and(|closed| closed.answered)
        {
            self.sent += 1;
        }
        if self.has_deferred && self.sent >= self.unsent_from() {
            // Apply would defer it too.
            return None;
        }
        let next = self.closed.get(self.sent);
        if self.is_resending() && !next.is_some_and(|next| next.was_sent) {
            return None;
        }
        // One whose commands have all expired costs nothing, and must not hold up the others.
        let is_free = next.is_some_and(|next| next.bytes() == 0);
        if self.sent >= self.limits.sent_count_max && !is_free {
            return None;
        }
        if self.sent == self.closed.len()
            && self.is_open_due()
            && self.window.admits(self.open.commands.len())
        {
            self.close_open();
        }
        let closed = self.closed.get_mut(self.sent)?;
        if let Some(earlier) = closed.in_flight.take() {
            self.window.release(&earlier.submit);
        }
        if !self.window.admits(closed.bytes()) {
            return None;
        }
        let permit = SendPermit::default();
        let is_repeated = std::mem::replace(&mut closed.was_sent, true);
        closed.uncertain.push(permit.clone());
        closed.in_flight = Some(InFlight {
            permit: permit.clone(),
            submit: self.window.submit(closed.bytes(), is_repeated),
            is_repeated,
        });
        self.sent += 1;
        Some(Attempt {
            sub_batch: closed.sub_batch.clone(),
            permit,
            is_repeated,
        })
    }

    /// Handles the state machine's outcome for one attempt.
    ///
    /// # Errors
    /// [`Superseded`]: the process must stop.
    pub(crate) fn answered(
        &mut self,
        attempt: &Attempt,
        outcome: SubBatchOutcome,
        index: LogIndex,
    ) -> Result<Outcomes<W>, Superseded> {
        let replies = match outcome {
            SubBatchOutcome::Executed(replies) | SubBatchOutcome::ExecutedEarlier(replies) => {
                Some(replies)
            }
            SubBatchOutcome::ExecutedForgotten => None,
            SubBatchOutcome::Gap { expected } => {
                let is_due_again = self.attempt_failed(attempt, AttemptFailure::NotExecuted);
                if let Some(missing) = self.position(expected).filter(|_| is_due_again) {
                    self.sent = self.sent.min(missing);
                }
                return Ok(Vec::new());
            }
            SubBatchOutcome::StaleBoot => return Err(Superseded),
        };
        let deferred = replies.as_deref().and_then(deferred_from);
        let replies = replies.map(Vec::into_iter);
        let outcomes = self.settle(attempt.sub_batch.id.batch, replies, deferred, index);
        Ok(outcomes.unwrap_or_default())
    }

    /// Handles an outcome from the local applier, so that no write depends on the leader's reply.
    ///
    /// # Errors
    /// [`Superseded`]: the process must stop.
    pub(crate) fn executed(
        &mut self,
        batch: BatchNumber,
        outcome: &SubBatchOutcome,
        index: LogIndex,
    ) -> Result<Option<Outcomes<W>>, Superseded> {
        let replies = match outcome {
            SubBatchOutcome::Executed(replies) | SubBatchOutcome::ExecutedEarlier(replies) => {
                Some(replies.as_slice())
            }
            SubBatchOutcome::ExecutedForgotten => None,
            // Another copy may still execute. The leader's reply identifies the failed one.
            SubBatchOutcome::Gap { .. } => return Ok(None),
            SubBatchOutcome::StaleBoot => return Err(Superseded),
        };
        let deferred = replies.and_then(deferred_from);
        let replies = replies.map(|replies| replies.iter().cloned());
        Ok(self.settle(batch, replies, deferred, index))
    }

    /// Completes an executed sub-batch. `replies` is `None` if they are no longer known. With
    /// `deferred`, the commands from that position on stay.
    fn settle(
        &mut self,
        batch: BatchNumber,
        mut replies: Option<impl Iterator<Item = CommandReply>>,
        deferred: Option<usize>,
        index: LogIndex,
    ) -> Option<Outcomes<W>> {
        let at = self.position(batch)?;
        self.write_count_peak = self.write_count_peak.max(self.write_counts().1);
        let closed = self.closed.get_mut(at).filter(|closed| !closed.answered)?;
        closed.answered = true;
        self.answered_index = self.answered_index.max(Some(index));
        if let Some(in_flight) = closed.in_flight.take() {
            self.window.answered(&in_flight.submit);
        }
        let executed = if let Some(deferred) = deferred {
            let bytes = closed.bytes();
            let executed = closed.keep_deferred(deferred);
            self.bytes -= bytes - closed.bytes();
            self.has_deferred = true;
            self.keep_passed_reads(batch, &executed);
            executed
        } else {
            std::mem::take(&mut closed.pending)
        };
        let outcomes = executed
            .into_iter()
            .filter_map(|pending| {
                let reply = replies.as_mut();
                let reply = reply.and_then(|replies| pending.take_reply(replies));
                let outcome = reply.map_or(WriteOutcome::Executed, |reply| WriteOutcome::Done {
                    reply,
                    index,
                });
                pending.waiter.map(|waiter| (waiter, outcome))
            })
            .collect();
        let is_done = |closed: &mut Closed<W>| closed.answered && !closed.is_deferred;
        while let Some(oldest) = self.closed.pop_front_if(is_done) {
            self.bytes -= oldest.bytes();
            self.sent = self.sent.saturating_sub(1);
        }
        Some(outcomes)
    }

    /// Records a failed attempt and returns whether a resend is due. Unless a later copy is in
    /// flight, this sub-batch and all later ones are resent: the state machine rejects gaps.
    pub(crate) fn attempt_failed(&mut self, attempt: &Attempt, failure: AttemptFailure) -> bool {
        let Some(at) = self.position(attempt.sub_batch.id.batch) else {
            return false;
        };
        let Some(closed) = self.closed.get_mut(at) else {
            return false;
        };
        let is_same = |permit: &SendPermit| permit.is_same(&attempt.permit);
        if failure == AttemptFailure::NotExecuted {
            closed.uncertain.retain(|permit| !is_same(permit));
        }
        let newest = closed.in_flight.take_if(|newest| is_same(&newest.permit));
        let Some(InFlight { submit, .. }) = newest else {
            return false;
        };
        match failure {
            AttemptFailure::NotExecuted => self.window.release(&submit),
            AttemptFailure::Unknown => self.window.lost(&submit),
        }
        self.sent = self.sent.min(at);
        true
    }

    /// Schedules all unanswered sub-batches for resending, in order, after a route change.
    pub(crate) fn rewind(&mut self) {
        for closed in &mut self.closed {
            closed.in_flight = None;
        }
        self.window.clear();
        self.sent = 0;
    }

    /// Withdraws attempts that are still queued locally, from the last one back to index `from`.
    /// Links keep the order, so these attempts form a suffix.
    pub(super) fn withdraw(&mut self, from: usize) {
        for (at, closed) in self.closed.iter_mut().enumerate().skip(from).rev() {
            if closed.answered || !closed.uncertain.iter().all(SendPermit::withdraw) {
                break;
            }
            closed.uncertain.clear();
            if let Some(in_flight) = closed.in_flight.take() {
                self.window.release(&in_flight.submit);
            }
            self.sent = self.sent.min(at);
        }
    }

    /// Start of the tail of `closed` of which no copy may exist anywhere.
    pub(super) fn unsent_from(&self) -> usize {
        let may_exist = |closed: &Closed<W>| closed.answered || !closed.uncertain.is_empty();
        self.closed
            .iter()
            .rposition(may_exist)
            .map_or(0, |at| at + 1)
    }
}
