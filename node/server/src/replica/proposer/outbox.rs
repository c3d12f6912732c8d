//! The state machine that tracks this node's writes from admission to outcome.
//!
//! ```text
//! push -> [open sub-batch] -close-> [closed, unsent] -next_to_send-> [sent] -answered or executed-> gone
//!                                         ^---- attempt_failed, rewind ----'
//! ```
//!
//! Commands queue in the open sub-batch, which gets its number when it is closed. Once sent it
//! stays unchanged until its outcome is known, so each number executes once despite link and leader
//! failures (docs/adr/0004). The outcome comes from the leader or the local applier, whichever is
//! first. A sub-batch is resent only if it was lost or refused, or if the leader changes.
//!
//! Each waiter gets one outcome: the result, "not executed", or "unknown" if its deadline passes
//! after sending. A copy that is still queued for a link or the packer at the deadline is
//! withdrawn, and its commands are not executed. A waiter can also ask to wait for the result of a
//! write that was sent, however long that takes.
//!
//! Reply latency limits the amount in flight ([`window`]): while the cluster is slow, commands wait
//! here, where they can still be refused.
//!
//! Commands that apply has deferred for lack of budget are sent again under new numbers
//! ([`deferral`]).
//!
//! A read may piggyback on its connection's unsent sub-batch. It is served from the state right after that,
//! without a ReadIndex round. A connection can keep its requests together in one ([`group`]).
//!
//! The outbox has no clock, link or task; the sender drives it.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use kelp_seams::Monotonic;
use kelp_state::{
    BatchNumber, Boot, COMMAND_BYTES_MAX, CommandReply, LogIndex, NodeId, SubBatch, SubBatchId,
};

use super::holds::Payment;
use batch::{Batch, Closed, Pending};
pub(crate) use group::GroupPart;
pub(crate) use limits::{EFFICIENT_WRITE_COUNT, OutboxLimits};
pub(crate) use sending::{Attempt, AttemptFailure};
use window::Window;

mod batch;
mod deferral;
mod group;
mod limits;
mod sending;
#[cfg(test)]
mod tests;
mod window;

/// The outcome of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// Executed in the entry at `index`, with this reply.
    Done {
        reply: CommandReply,
        index: LogIndex,
    },
    /// Executed, but the reply is no longer known.
    Executed,
    /// Surely not executed, now or later.
    NotExecuted(WriteRefusal),
    /// It may have executed, or may execute later.
    Unknown,
}

/// Why a command was surely not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteRefusal {
    /// The window of unanswered sub-batches is full.
    Overloaded,
    /// No leader answers.
    NoLeader,
    /// The deadline passed before the command was handed to a leader.
    DeadlinePassed,
}

/// Per-connection state that preserves the order of its requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConnectionOrder {
    last_write: Option<BatchNumber>,
    last_piggyback: Option<BatchNumber>,
    /// The outbox epoch in which these numbers are valid.
    epoch: u64,
}

impl ConnectionOrder {
    fn catch_up(&mut self, epoch: u64) {
        if self.epoch != epoch {
            *self = Self {
                epoch,
                ..Self::default()
            };
        }
    }
}

/// Waiters to notify, in order, after the outbox lock is released.
pub(crate) type Outcomes<W> = Vec<(W, WriteOutcome)>;

/// Another process uses this node's identity with a newer boot: nothing of ours executes any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Superseded;

/// Invariants:
/// - `closed` is contiguous in batch numbers and ends at `next_batch - 1`.
///   Asserted in `assert_invariants`.
/// - `sent <= closed.len()`, and those before `sent` are answered or in flight.
///   Asserted in `assert_invariants`.
/// - `bytes` is the sum of the command bytes of `closed` and `open`.
///   Asserted in `assert_invariants`.
/// - The window counts the sub-batches of `closed` that are in flight.
///   Asserted in `assert_invariants`.
/// - A sub-batch that may execute is sent again unchanged.
///   Test: `a_broken_route_sends_everything_again_unchanged_and_in_order`.
///   Test: `a_deadline_after_sending_is_unknown_and_the_sub_batch_stays`.
/// - Each write executes at most once, and its waiter gets one outcome.
///   Test: `every_write_executes_at_most_once_and_gets_a_correct_outcome`.
pub(crate) struct Outbox<W, R> {
    node: NodeId,
    boot: Boot,
    limits: OutboxLimits,
    next_batch: u64,
    /// Incremented when batch numbers are reused, to invalidate those that connections hold.
    epoch: u64,
    open: Batch<W>,
    closed: VecDeque<Closed<W>>,
    sent: usize,
    window: Window,
    bytes: usize,
    readers: BTreeMap<u64, Vec<R>>,
    /// The reads that get the state after the executed part of a deferred sub-batch.
    passed_readers: BTreeMap<u64, Vec<R>>,
    /// Whether a sub-batch in `closed` is answered and still holds deferred writes or reads.
    has_deferred: bool,
    /// The highest entry that has executed a sub-batch.
    pub(super) answered_index: Option<LogIndex>,
    /// The most writes without an outcome at any reply, since the sender last took this number.
    pub(super) write_count_peak: usize,
    /// The open sub-batch is not due before it has this many writes.
    pub(super) awaited_count: usize,
    /// Whether this node commits by itself.
    pub(super) is_sole_voter: bool,
    /// Whether a waiter keeps waiting when the deadline of its sent write has passed.
    pub(super) awaits_outcome: fn(&W) -> bool,
    /// Whether the write is the first of a group that has passed the read.
    pub(super) is_passed_by: fn(&R, &W) -> bool,
}

impl<W, R> Outbox<W, R> {
    /// An outbox of a process that has just raised its boot; its batches count from 1.
    pub(crate) fn new(node: NodeId, boot: Boot, limits: OutboxLimits) -> Self {
        Self {
            node,
            boot,
            limits,
            next_batch: 1,
            epoch: 0,
            open: Batch::new(),
            closed: VecDeque::new(),
            sent: 0,
            window: Window::new(&limits),
            bytes: 0,
            readers: BTreeMap::new(),
            passed_readers: BTreeMap::new(),
            has_deferred: false,
            answered_index: None,
            write_count_peak: 0,
            awaited_count: 0,
            is_sole_voter: false,
            awaits_outcome: |_| false,
            is_passed_by: |_, _| false,
        }
    }

    /// Queues one atomic write. `encode` appends its commands, in total within the limit of a
    /// sub-batch. With `after_reads`, earlier piggybacked reads of the connection do not see it.
    ///
    /// # Errors
    /// Returns the waiter, without executing, if the outbox is full or the deadline cannot be met.
    pub(crate) fn push(
        &mut self,
        order: &mut ConnectionOrder,
        after_reads: bool,
        deadline: Monotonic,
        waiter: W,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Result<(), W> {
        if !self.admit(order, after_reads, deadline, 1) {
            return Err(waiter);
        }
        self.bytes += self.open.push(waiter, deadline, encode);
        // A large write travels alone: it can fill a sub-batch by itself.
        if self.open.commands.len() > COMMAND_BYTES_MAX
            && let Some(last) = self.open.split_last()
        {
            self.close_open();
            self.open = last;
        }
        order.last_write = Some(BatchNumber::new(self.next_batch));
        Ok(())
    }

    /// Prepares the open sub-batch for `write_count` writes, and returns whether it takes them.
    pub(super) fn admit(
        &mut self,
        order: &mut ConnectionOrder,
        after_reads: bool,
        deadline: Monotonic,
        write_count: usize,
    ) -> bool {
        order.catch_up(self.epoch);
        let cut = after_reads
            && order
                .last_piggyback
                .is_some_and(|piggyback| piggyback.get() >= self.next_batch);
        if cut || self.open_is_full(write_count) {
            self.close_open();
        }
        let expected = self.window.answer_expected_at();
        self.bytes < self.limits.bytes_max
            && self.closed.len() < self.limits.sub_batch_count_max
            && expected.is_none_or(|expected| deadline >= expected)
    }

    /// Piggybacks a read on the connection's last write, if that is unsent. On the writes of other
    /// connections it would wait for a sync, which takes longer than a ReadIndex round.
    ///
    /// # Errors
    /// Returns the read if there is no such write; it then needs a ReadIndex round.
    pub(crate) fn piggyback(&mut self, order: &mut ConnectionOrder, reader: R) -> Result<(), R> {
        order.catch_up(self.epoch);
        let own = order.last_write.max(order.last_piggyback);
        let Some(batch) = own.filter(|batch| self.is_unsent(*batch)) else {
            return Err(reader);
        };
        self.readers.entry(batch.get()).or_default().push(reader);
        order.last_piggyback = Some(batch);
        Ok(())
    }

    /// Returns the piggybacked reads of a sub-batch that was applied.
    pub(crate) fn applied(&mut self, batch: BatchNumber) -> Vec<R> {
        self.readers.remove(&batch.get()).unwrap_or_default()
    }

    /// Returns the piggybacked reads up to `last`, whose states the applier has skipped.
    pub(crate) fn skipped(&mut self, last: BatchNumber) -> Vec<R> {
        let skipped = [&mut self.passed_readers, &mut self.readers].map(|readers| {
            let later = readers.split_off(&last.get().saturating_add(1));
            std::mem::replace(readers, later).into_values().flatten()
        });
        skipped.into_iter().flatten().collect()
    }

    /// Moves the deadlines of matching waiters to `now`. [`Outbox::expire`] reports the outcomes.
    pub(crate) fn give_up(&mut self, now: Monotonic, is_meant: impl Fn(&W) -> bool) {
        self.give_up_from(0, now, is_meant);
    }

    /// Refuses the writes of matching waiters that were certainly not sent, for lack of a leader.
    /// Call it after [`Outbox::expire`]. Piggybacked reads stay.
    pub(crate) fn refuse_unsent_of(
        &mut self,
        now: Monotonic,
        is_meant: impl Fn(&W) -> bool,
    ) -> Outcomes<W> {
        self.withdraw(0);
        self.give_up_from(self.unsent_from(), now, is_meant);
        let mut outcomes = self.expire(now);
        for (_, outcome) in &mut outcomes {
            if let WriteOutcome::NotExecuted(refusal) = outcome {
                *refusal = WriteRefusal::NoLeader;
            }
        }
        outcomes
    }

    /// Like `give_up`, without the first `skipped` of the closed sub-batches.
    fn give_up_from(&mut self, skipped: usize, now: Monotonic, is_meant: impl Fn(&W) -> bool) {
        let closed = self.closed.range_mut(skipped..);
        let closed = closed.map(|closed| (&mut closed.pending, &mut closed.deadline_first));
        let open = (&mut self.open.pending, &mut self.open.deadline_first);
        for (pending, deadline_first) in closed.chain([open]) {
            let meant = |write: &&mut Pending<W>| write.waiter.as_ref().is_some_and(&is_meant);
            for write in pending.iter_mut().filter(meant) {
                write.deadline = write.deadline.min(now);
                *deadline_first = Some(deadline_first.map_or(now, |first| first.min(now)));
            }
        }
    }

    /// Expires writes, and refuses unsent ones that a slow cluster would answer too late. Call it
    /// at regular intervals longer than the usual reply time; it is the outbox's time source.
    pub(crate) fn expire(&mut self, now: Monotonic) -> Outcomes<W> {
        self.assert_invariants();
        self.window.tick(now);
        let mut outcomes = Vec::new();
        let is_late = |first: Option<Monotonic>, at| first.is_some_and(|first| first <= at);
        let first_late = self
            .closed
            .iter()
            .position(|closed| is_late(closed.deadline_first, now));
        // Before `unsent_from`, so that withdrawn writes end as "not executed" and not as unknown.
        if let Some(first_late) = first_late {
            self.withdraw(first_late);
        }
        let unsent_from = self.unsent_from();
        let answered_at = self.window.answer_expected_at().unwrap_or(now);
        for (at, closed) in self.closed.iter_mut().enumerate() {
            let cannot_execute = at >= unsent_from || closed.is_deferred;
            if cannot_execute && is_late(closed.deadline_first, answered_at) {
                self.bytes -= closed.remove_expired(now, answered_at, &mut outcomes);
            } else if is_late(closed.deadline_first, now) {
                closed.notify_expired(now, self.awaits_outcome, &mut outcomes);
            }
        }
        if is_late(self.open.deadline_first, answered_at) {
            self.bytes -= self.open.remove_expired(now, answered_at, &mut outcomes);
        }
        outcomes
    }

    /// Refuses all writes that were certainly not sent, and returns their piggybacked reads.
    pub(crate) fn refuse_unsent(&mut self, refusal: WriteRefusal) -> (Outcomes<W>, Vec<R>) {
        let mut pending = Vec::new();
        self.withdraw(0);
        let unsent_from = self.unsent_from();
        for closed in self.closed.drain(unsent_from..) {
            self.bytes -= closed.sub_batch.commands.len();
            self.next_batch -= 1;
            pending.extend(closed.pending);
        }
        let open = std::mem::replace(&mut self.open, Batch::new());
        self.bytes -= open.commands.len();
        pending.extend(open.pending);
        self.sent = self.sent.min(self.closed.len());
        self.epoch += 1;
        let readers = self
            .readers
            .split_off(&self.next_batch)
            .into_values()
            .flatten()
            .collect();
        let outcomes = pending
            .into_iter()
            .filter_map(|pending| Some((pending.waiter?, WriteOutcome::NotExecuted(refusal))))
            .collect();
        (outcomes, readers)
    }

    /// Whether a command that is pushed now would wait long for its answer, or be refused.
    pub(crate) fn is_behind(&self) -> bool {
        self.bytes >= self.limits.bytes_max
            || self.closed.len() >= self.limits.sub_batch_count_max
            || self.window.takes_long_for(self.bytes)
    }

    /// Keeps `payment` as long as the newest write of a waiter, if that has no outcome and no payment.
    pub(super) fn attach(&mut self, payment: Payment, is_meant: impl Fn(&W) -> bool) {
        let closed = self
            .closed
            .iter_mut()
            .flat_map(|closed| &mut closed.pending);
        let mut writes = closed.chain(&mut self.open.pending);
        if let Some(write) = writes.rfind(|write| write.waiter.as_ref().is_some_and(&is_meant))
            && write.payment.is_free()
        {
            write.payment = payment;
        }
    }

    /// Sub-batches that were closed and wait for their answer.
    pub(crate) fn unanswered_count(&self) -> usize {
        self.closed.len()
    }

    /// True if no command and no piggybacked read is waiting.
    pub(crate) fn is_empty(&self) -> bool {
        self.closed.is_empty() && self.open.pending.is_empty() && !self.has_readers()
    }

    /// Whether a piggybacked read is waiting.
    pub(super) fn has_readers(&self) -> bool {
        !(self.readers.is_empty() && self.passed_readers.is_empty())
    }

    /// It visits every sub-batch, so it runs with the deadline check and not with each write.
    fn assert_invariants(&self) {
        let (sent, count) = (self.sent, self.closed.len());
        assert!(sent <= count, "{sent} of {count} sub-batches are sent");
        let mut bytes = self.open.commands.len();
        for (at, closed) in self.closed.iter().enumerate() {
            let batch = closed.sub_batch.id.batch.get();
            assert_eq!(
                batch + (count - at) as u64,
                self.next_batch,
                "the batch numbers have a gap"
            );
            assert!(
                at >= sent || closed.answered || closed.in_flight.is_some(),
                "sub-batch {batch} counts as sent without an attempt"
            );
            bytes += closed.bytes();
        }
        assert_eq!(self.bytes, bytes, "the bytes of the queued commands");
        let attempts = self.closed.iter().flat_map(|closed| &closed.in_flight);
        self.window
            .assert_in_flight(attempts.map(|attempt| &attempt.submit));
    }

    fn open_is_full(&self, more_writes: usize) -> bool {
        let bytes_target = self.limits.sub_batch_bytes_target;
        self.open.commands.len() >= self.window.sub_batch_bytes(bytes_target)
            || self.open.pending.len() + more_writes > self.limits.command_count_max
    }

    fn close_open(&mut self) {
        // A sub-batch whose commands have all expired is still sent for its piggybacked reads.
        let wanted = !self.open.pending.is_empty() || self.readers.contains_key(&self.next_batch);
        if !wanted || self.closed.len() >= self.limits.sub_batch_count_max {
            return;
        }
        let next = self.open.successor();
        let open = std::mem::replace(&mut self.open, next);
        self.close(open);
    }

    /// Makes `open` the sub-batch with the next number.
    fn close(&mut self, open: Batch<W>) {
        let batch = self.next_batch;
        self.next_batch += 1;
        let floor = self
            .closed
            .front()
            .map_or(BatchNumber::new(batch), |oldest| oldest.sub_batch.id.batch);
        let id = SubBatchId {
            node: self.node,
            boot: self.boot,
            batch: BatchNumber::new(batch),
        };
        self.closed.push_back(Closed {
            sub_batch: SubBatch {
                id,
                floor,
                command_count: open.command_count,
                commands: open.commands.freeze(),
            },
            pending: open.pending,
            deadline_first: open.deadline_first,
            uncertain: Vec::new(),
            in_flight: None,
            was_sent: false,
            answered: false,
            is_deferred: false,
        });
    }

    fn position(&self, batch: BatchNumber) -> Option<usize> {
        let first = self.closed.front()?.sub_batch.id.batch.get();
        let at = usize::try_from(batch.get().checked_sub(first)?).ok()?;
        (at < self.closed.len()).then_some(at)
    }

    fn is_unsent(&self, batch: BatchNumber) -> bool {
        if batch.get() >= self.next_batch {
            return true;
        }
        self.position(batch)
            .is_some_and(|at| at >= self.unsent_from())
    }
}
