//! The write path of this node: queue, batch, send to the leader, report the outcome.
//!
//! ```text
//! connections -> Proposer (outbox) -> sender -+-> packer (this node leads) -> Raft
//!                                             '-> peer link -> the leader's packer
//! ```
//!
//! [`Proposer`] is the interface for the client ports; a waiter is a mailbox and a token. It also
//! observes the applier: a write completes as soon as this node has applied it, and reads
//! piggybacked on a sub-batch are served from the state right after it.

pub(crate) mod announce;
pub(crate) mod clock_notes;
pub(crate) mod forward;
mod gather;
pub(crate) mod holds;
pub(crate) mod metrics;
pub(crate) mod outbox;
pub(crate) mod own_write;
mod pace;
pub(crate) mod packer;
mod queue;
pub(crate) mod sender;
pub(crate) mod sweep;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::BytesMut;
use kelp_admin::lock::lock;
use kelp_raft::{ApplyObserver, OwnSubBatch};
use kelp_seams::{Monotonic, mutant};
use kelp_state::{
    BatchNumber, Boot, CommandReply, LogIndex, NodeId, ReplyStatus, StateView, SubBatchOutcome,
    deferred_from,
};
use tokio::sync::{Notify, watch};

use crate::base::events::wait_until_set;
use crate::replica::proposer::metrics::OutboxMetrics;
use holds::{Holds, Payment};
use outbox::{
    Attempt, ConnectionOrder, GroupPart, Outbox, OutboxLimits, Outcomes, Superseded, WriteOutcome,
    WriteRefusal,
};

/// The most outcomes of a leader's own sub-batch that the applier posts itself. For more, one wake of
/// the packer costs less than a wake of each connection from another thread.
const POSTED_BY_APPLIER_MAX: usize = 8;

/// Receives write outcomes and read views.
pub(crate) trait Waiter: Send + Sync + 'static {
    /// Reports the outcome of the write `token`.
    fn written(&self, token: u32, outcome: WriteOutcome);
    /// Provides the view for the read `token`.
    fn view_ready(&self, token: u32, view: StateView);
    /// The piggybacked read `token` failed: its sub-batch was not executed or was skipped here.
    fn piggyback_lost(&self, token: u32);
    /// Whether a request has failed and no later write of this waiter may be sent.
    fn is_stopped(&self) -> bool {
        false
    }
    /// Whether its unsent writes stay while there is no leader, until that has lasted too long.
    fn waits_for_leader(&self) -> bool {
        false
    }
}

/// Whether the planted bug that treats late replies as lost is active.
fn resends_late_writes() -> bool {
    mutant!("resend_late_writes")
}

/// A waiter and its token for one request.
#[derive(Clone)]
pub(crate) struct Ticket {
    pub(crate) waiter: Arc<dyn Waiter>,
    pub(crate) token: u32,
    /// Whether the deadline holds only until the write is sent, so that its outcome is never
    /// "unknown". Pops need that, and the writes that undo them.
    pub(crate) awaits_outcome: bool,
    /// For a read in a group: the token of the next write there.
    pub(crate) passed_by: Option<u32>,
}

/// What the outbox must know to accept a group.
#[derive(Clone, Copy)]
pub(crate) struct GroupHead<'a> {
    pub(crate) waiter: &'a dyn Waiter,
    /// Whether earlier piggybacked reads of the connection must not see it.
    pub(crate) after_reads: bool,
    pub(crate) deadline: Monotonic,
    pub(crate) write_count: usize,
}

impl Ticket {
    fn is_of_same_waiter(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.waiter, &other.waiter)
    }
}

/// Handle to this node's writes; shared by all connections.
pub(crate) struct Proposer {
    /// What the writes of clients pass first.
    pub(crate) holds: Holds,
    boot: Boot,
    outbox: Mutex<Outbox<Ticket, Ticket>>,
    metrics: Arc<OutboxMetrics>,
    /// Waiters whose writes must expire now.
    given_up: Mutex<Vec<Arc<dyn Waiter>>>,
    /// Waiters whose pops must expire now.
    pops_given_up: Mutex<Vec<Arc<dyn Waiter>>>,
    /// See [`Outbox::is_behind`]; read for each command, without the lock.
    is_behind: AtomicBool,
    wake: Notify,
    /// Why no write of this node can execute any more.
    failure: watch::Sender<Option<String>>,
}

impl Proposer {
    /// A proposer of a process that has just raised its boot.
    pub(crate) fn new(node: NodeId, boot: Boot, mut limits: OutboxLimits) -> Self {
        if resends_late_writes() {
            limits.answer_time_max = Duration::MAX;
        }
        let mut outbox = Outbox::new(node, boot, limits);
        outbox.awaits_outcome = |ticket: &Ticket| ticket.awaits_outcome && !mutant!("pop_in_doubt");
        outbox.is_passed_by = |read: &Ticket, write: &Ticket| {
            read.passed_by == Some(write.token) && read.is_of_same_waiter(write)
        };
        Self {
            holds: Holds::default(),
            boot,
            outbox: Mutex::new(outbox),
            pops_given_up: Mutex::default(),
            metrics: Arc::default(),
            given_up: Mutex::default(),
            is_behind: AtomicBool::new(false),
            wake: Notify::new(),
            failure: watch::Sender::new(None),
        }
    }

    /// Queues the command that `encode` appends. With `after_reads`, earlier piggybacked reads of
    /// the connection do not see it.
    ///
    /// # Errors
    /// The window is full, the answer would come too late, or the waiter is stopped: `encode` comes
    /// back unused.
    pub(crate) fn write<E: FnOnce(&mut BytesMut)>(
        &self,
        order: &mut ConnectionOrder,
        after_reads: bool,
        deadline: Monotonic,
        ticket: Ticket,
        encode: E,
    ) -> Result<(), E> {
        let mut outbox = self.lock();
        // Under the lock, so that `notify_failed` finds each write that passes.
        if ticket.waiter.is_stopped() {
            return Err(encode);
        }
        let mut unused = Some(encode);
        let pushed = outbox.push(order, after_reads, deadline, ticket, |buffer| {
            if let Some(encode) = unused.take() {
                encode(buffer);
            }
        });
        self.is_behind.store(outbox.is_behind(), Ordering::Relaxed);
        let is_due = outbox.is_due();
        drop(outbox);
        if let (Err(_), Some(encode)) = (pushed, unused) {
            return Err(encode);
        }
        if is_due {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Queues a group. Returns false, with `parts` unused, where [`Proposer::write`] fails.
    pub(crate) fn write_group<'a>(
        &self,
        order: &mut ConnectionOrder,
        head: GroupHead<'_>,
        parts: impl Iterator<Item = GroupPart<'a, Ticket, Ticket>>,
    ) -> bool {
        let mut outbox = self.lock();
        let is_admitted = !head.waiter.is_stopped()
            && outbox.admit(order, head.after_reads, head.deadline, head.write_count);
        if is_admitted {
            outbox.push_group(order, head.deadline, parts);
        }
        self.is_behind.store(outbox.is_behind(), Ordering::Relaxed);
        let is_due = is_admitted && outbox.is_due();
        drop(outbox);
        if is_due {
            self.wake.notify_one();
        }
        is_admitted
    }

    /// Takes the payment for the write or group that `waiter` has just queued.
    #[inline]
    pub(crate) fn attach(&self, waiter: &dyn Waiter, payment: Payment) {
        if !payment.is_free() {
            let is_meant = |ticket: &Ticket| std::ptr::addr_eq(Arc::as_ptr(&ticket.waiter), waiter);
            self.lock().attach(payment, is_meant);
        }
    }

    /// Expires all writes of `waiter` at the next tick.
    pub(crate) fn give_up(&self, waiter: Arc<dyn Waiter>) {
        lock(&self.given_up).push(waiter);
    }

    /// Like [`Proposer::give_up`], only for the writes with [`Ticket::awaits_outcome`].
    pub(crate) fn drop_unsent_pops(&self, waiter: Arc<dyn Waiter>) {
        lock(&self.pops_given_up).push(waiter);
    }

    /// Reports the outcomes of expired writes.
    fn expire(&self, now: Monotonic) {
        let address_of = |waiter: &Arc<dyn Waiter>| Arc::as_ptr(waiter).cast::<()>().addr();
        for (waiters, means_all) in [(&self.given_up, true), (&self.pops_given_up, false)] {
            let waiters = std::mem::take(&mut *lock(waiters));
            // `waiters` keeps them alive, so their addresses cannot be reused.
            let addresses: BTreeSet<usize> = waiters.iter().map(address_of).collect();
            if !addresses.is_empty() {
                self.lock().give_up(now, |ticket| {
                    (means_all || ticket.awaits_outcome)
                        && addresses.contains(&address_of(&ticket.waiter))
                });
            }
        }
        let outcomes = self.lock().expire(now);
        self.notify_failed(outcomes, now);
    }

    /// Reports failed writes, and expires the other writes of the waiters that they have stopped.
    /// Only the sender calls this, so nothing is sent in between.
    fn notify_failed(&self, mut outcomes: Outcomes<Ticket>, now: Monotonic) {
        loop {
            let mut has_stopped = false;
            for (ticket, outcome) in outcomes {
                ticket.waiter.written(ticket.token, outcome);
                has_stopped |= ticket.waiter.is_stopped();
            }
            if !has_stopped {
                return;
            }
            let mut outbox = self.lock();
            outbox.give_up(now, |ticket| ticket.waiter.is_stopped());
            outcomes = outbox.expire(now);
        }
    }

    /// Whether writes are backing up, so that clients with writes in flight should wait.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    /// Piggybacks a read on its connection's unsent writes. Returns false if it needs a ReadIndex round instead.
    pub(crate) fn piggyback(&self, order: &mut ConnectionOrder, ticket: Ticket) -> bool {
        self.lock().piggyback(order, ticket).is_ok()
    }

    pub(crate) fn metrics(&self) -> Arc<OutboxMetrics> {
        Arc::clone(&self.metrics)
    }

    /// Resolves when no write of this node can execute any more, with the reason.
    pub(crate) async fn failed(&self) -> String {
        wait_until_set(&self.failure.subscribe()).await
    }

    /// Refuses all writes that have not been sent.
    fn refuse_unsent(&self, refusal: WriteRefusal, now: Monotonic) {
        let (outcomes, readers) = self.lock().refuse_unsent(refusal);
        self.notify_failed(outcomes, now);
        for reader in readers {
            reader.waiter.piggyback_lost(reader.token);
        }
    }

    /// Refuses the unsent writes whose waiters do not wait for a leader.
    fn refuse_unless_waiting(&self, now: Monotonic) {
        let is_meant = |ticket: &Ticket| !ticket.waiter.waits_for_leader();
        let outcomes = self.lock().refuse_unsent_of(now, is_meant);
        self.notify_failed(outcomes, now);
    }

    /// The last entry that has answered a write of this node. The node may not have applied it yet.
    pub(crate) fn answered_index(&self) -> Option<LogIndex> {
        self.lock().answered_index
    }

    /// The last entry that has answered, if deferred writes can be queued again.
    fn deferred_at(&self) -> Option<LogIndex> {
        let outbox = self.lock();
        outbox.answered_index.filter(|_| outbox.is_requeue_due())
    }

    /// Queues the writes again that were deferred at `index`. If the data `is_over_bound`, those that
    /// can store any amount fail as during `OOM`.
    fn requeue(&self, index: LogIndex, is_over_bound: bool) {
        let mut outbox = self.lock();
        let refused = is_over_bound.then(|| outbox.take_waiters(holds::stores_any_amount));
        outbox.requeue(Ticket::is_of_same_waiter);
        drop(outbox);
        for ticket in refused.into_iter().flatten() {
            let reply = CommandReply::of(ReplyStatus::OutOfMemory);
            ticket
                .waiter
                .written(ticket.token, WriteOutcome::Done { reply, index });
        }
    }

    /// Takes the next sub-batch to send and updates the metrics.
    fn next_to_send(&self) -> Option<Attempt> {
        let mut outbox = self.lock();
        let attempt = outbox.next_to_send();
        self.metrics.set_unanswered(outbox.unanswered_count());
        drop(outbox);
        if attempt.as_ref().is_some_and(|attempt| attempt.is_repeated) {
            self.metrics.count_sent_again(1);
        }
        attempt
    }

    /// Refreshes the gauge and `is_behind`, also while nothing is sent.
    fn count_unanswered(&self) {
        let outbox = self.lock();
        self.metrics.set_unanswered(outbox.unanswered_count());
        self.is_behind.store(outbox.is_behind(), Ordering::Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, Outbox<Ticket, Ticket>> {
        self.outbox.lock().expect(
            "a panic inside the outbox leaves writes in doubt, so the next caller panics too",
        )
    }

    fn notify(outcomes: Outcomes<Ticket>) {
        for (ticket, outcome) in outcomes {
            ticket.waiter.written(ticket.token, outcome);
        }
    }

    async fn woken(&self) {
        self.wake.notified().await;
    }

    fn fail(&self, reason: impl Into<String>) {
        self.failure.send_replace(Some(reason.into()));
    }

    /// Fails the proposer because another process uses this node's identity.
    fn superseded(&self, _: Superseded) {
        self.fail("another process runs with this node's identity");
    }

    /// Reports the outcome from the local applier, unless the leader's reply came first.
    fn settle(&self, sub_batch: &OwnSubBatch<'_>, index: LogIndex) {
        let executed = self
            .lock()
            .executed(sub_batch.batch, sub_batch.outcome, index);
        match executed {
            Ok(Some(outcomes)) => {
                Self::notify(outcomes);
                // The window has capacity again.
                self.wake.notify_one();
            }
            Ok(None) => {}
            Err(superseded) => self.superseded(superseded),
        }
    }
}

impl ApplyObserver for Proposer {
    fn has_waiters(&self) -> bool {
        self.lock().has_readers()
    }

    fn applied(&self, index: LogIndex, own: &[OwnSubBatch<'_>]) {
        for sub_batch in own.iter().filter(|sub_batch| sub_batch.boot == self.boot) {
            // The packer reports the outcomes of its large entries: waking their many connections
            // from the applier's thread would slow the applier, which limits a busy leader.
            let is_large = matches!(sub_batch.outcome, SubBatchOutcome::Executed(replies) if replies.len() > POSTED_BY_APPLIER_MAX);
            let is_complete = matches!(sub_batch.outcome, SubBatchOutcome::Executed(replies) if deferred_from(replies).is_none());
            let is_left_to_packer = sub_batch.is_proposed_here && is_large && is_complete;
            if !is_left_to_packer && !resends_late_writes() {
                self.settle(sub_batch, index);
            }
            let readers = match sub_batch.outcome {
                _ if is_complete => self.lock().applied(sub_batch.batch),
                // Reads behind deferred writes wait until these are executed.
                SubBatchOutcome::Executed(_) => self.lock().applied_in_part(sub_batch.batch),
                _ => continue,
            };
            for reader in readers {
                reader
                    .waiter
                    .view_ready(reader.token, sub_batch.view.clone());
            }
        }
    }

    fn installed(&self, _index: LogIndex, own_last: Option<(Boot, BatchNumber)>) {
        let Some((_, last)) = own_last.filter(|(boot, _)| *boot == self.boot) else {
            return;
        };
        let readers = self.lock().skipped(last);
        for reader in readers {
            reader.waiter.piggyback_lost(reader.token);
        }
    }
}
