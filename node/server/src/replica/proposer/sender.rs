//! Drives the outbox: sends its sub-batches to the local or remote leader and handles the replies.
//!
//! There is one sender task per node. It resends lost and refused sub-batches, and all unanswered
//! ones after a leader change; the state machine drops duplicates. A slow reply causes no resend:
//! while the connection lives the leader has the copy, and a resend would only add load.
//!
//! Without a leader ([`Leadership::is_lost`]) unsent writes are refused before their deadlines,
//! and those that wait for one later.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kelp_raft::{BusError, PeerBus, PeerClass, yield_to_sockets};
use kelp_seams::{Monotonic, mutant};
use kelp_state::{LogIndex, NodeId};
use tokio::time::Instant;

use super::gather::{Gather, Yields, wait_end};
use super::holds::Pacer;
use super::outbox::{Attempt, AttemptFailure, WriteRefusal};
use super::packer::{SubmitError, SubmitResult};
use super::{Proposer, forward, resends_late_writes};
use crate::replica::Replica;
use crate::replica::leadership::LeaderLocation;
use crate::replica::rollback::RaftGate;

/// Pause before a resend after a refusal or link failure. Elections take hundreds of milliseconds,
/// a new leader's first refusals only a few.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Interval for checking deadlines and leader contact.
const TICK: Duration = Duration::from_millis(20);

/// The interval while the node has a leader, and has had no write for [`QUIET_TICKS_MIN`] ticks.
const IDLE_TICK: Duration = Duration::from_millis(100);
const QUIET_TICKS_MIN: u32 = 10;

/// Last-resort timeout before a resend. A live leader always replies, and links detect a dead one.
const SUBMIT_DEADLINE: Duration = Duration::from_mins(1);

type Submission = BoxFuture<'static, (Attempt, SubmitResult)>;

struct Sender {
    replica: Arc<Replica>,
    bus: Arc<dyn PeerBus>,
    gate: Arc<RaftGate>,
    route: Option<LeaderLocation>,
    retry_at: Option<Monotonic>,
    gather: Gather,
    /// Until when the open sub-batch waits for more writes.
    wait_end: Option<Instant>,
    yields: Yields,
    /// The ticks in a row that have found nothing to wait for.
    quiet_ticks: u32,
    pacer: Pacer,
    in_flight: FuturesUnordered<Submission>,
}

/// Runs until the node stops or is superseded.
pub(crate) async fn run(replica: Arc<Replica>, bus: Arc<dyn PeerBus>, gate: Arc<RaftGate>) {
    let route = route_behind(&gate, &replica);
    let mut sender = Sender {
        pacer: Pacer::new(&replica.proposer.holds),
        replica,
        bus,
        gate,
        route,
        retry_at: None,
        gather: Gather::default(),
        wait_end: None,
        yields: Yields::default(),
        quiet_ticks: 0,
        in_flight: FuturesUnordered::new(),
    };
    let mut leader_changes = sender.replica.leadership.changes();
    let ticks = sender.replica.raft.ticks();
    let mut tick = pin!(tokio::time::sleep(Duration::ZERO));
    let mut wait = pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        while sender.gather_writes() {
            yield_to_sockets().await;
        }
        if let Some(end) = sender.wait_end.filter(|end| *end != wait.deadline()) {
            wait.as_mut().reset(end);
        }
        let awaited = sender.requeue_deferred();
        sender.submit_waiting();
        sender.pacer.advance(&sender.replica);
        tokio::select! {
            Some((attempt, result)) = sender.in_flight.next() => {
                sender.take_result(&attempt, result);
            }
            () = sender.replica.proposer.woken() => {}
            () = &mut wait, if sender.wait_end.is_some() => {}
            () = sender.pacer.changed(&sender.replica), if sender.pacer.is_paced() => {}
            () = applied(&sender.replica, awaited), if awaited.is_some() => {}
            Ok(()) = leader_changes.changed() => sender.follow_route(),
            () = &mut tick => {
                sender.tick();
                let is_idle = sender.quiet_ticks >= QUIET_TICKS_MIN;
                tick.as_mut().reset(ticks.deadline(if is_idle { IDLE_TICK } else { TICK }));
                continue;
            }
        }
        if std::mem::take(&mut sender.quiet_ticks) >= QUIET_TICKS_MIN {
            tick.as_mut().reset(ticks.deadline(TICK));
        }
    }
}

/// A write carries the boot number, which is neither checked nor durable while the gate is closed.
/// That also holds for the only voter, which leads without any message.
///
/// Writes also wait until the node serves. The ports have planned them by the rules of that version.
fn route_behind(gate: &RaftGate, replica: &Replica) -> Option<LeaderLocation> {
    replica
        .leadership
        .route()
        .filter(|_| gate.is_open() && replica.raft.serves())
}

/// Resolves when this node has applied the entry. A tick begins the wait again.
async fn applied(replica: &Replica, index: Option<LogIndex>) {
    match index {
        Some(index) if replica.raft.wait_applied(index, IDLE_TICK).await.is_ok() => {}
        _ => std::future::pending().await,
    }
}

impl Sender {
    /// Queues deferred writes again; without a leader too, so that they count as unsent and can be
    /// refused. Under `maxmemory` the node first applies their entry, which this returns until then.
    fn requeue_deferred(&mut self) -> Option<LogIndex> {
        let index = self.replica.proposer.deferred_at()?;
        if self.pacer.is_paced() {
            if self.route.is_some() && self.replica.raft.last_applied() < Some(index) {
                return Some(index);
            }
            self.pacer.renew(&self.replica);
        }
        self.replica
            .proposer
            .requeue(index, self.pacer.is_over_bound());
        None
    }

    /// Decides how many writes the open sub-batch waits for. Returns whether to yield and ask again.
    fn gather_writes(&mut self) -> bool {
        let (mut outbox, now) = (self.replica.proposer.lock(), Instant::now());
        let peak = std::mem::take(&mut outbox.write_count_peak);
        self.yields.expect(peak);
        if peak > 0 && !outbox.is_sole_voter {
            self.gather.note_reply(peak, now);
        }
        let (open, all) = outbox.write_counts();
        if self.wait_end.is_some_and(|end| end <= now) && open < self.gather.awaited_count() {
            self.gather.note_timeout();
        }
        // An empty sub-batch does not wait, so that its first write wakes the sender.
        let waits = (1..self.gather.awaited_count()).contains(&open);
        outbox.awaited_count = if waits {
            self.gather.awaited_count()
        } else {
            0
        };
        self.wait_end = waits.then(|| self.wait_end.unwrap_or_else(|| wait_end(now)));
        outbox.is_due() && self.yields.should_yield(open, all, outbox.is_sole_voter)
    }

    fn submit_waiting(&mut self) {
        let Some(route) = self.route.filter(|_| self.retry_at.is_none()) else {
            return;
        };
        loop {
            let Some(attempt) = self.replica.proposer.next_to_send() else {
                return;
            };
            self.gather.note_batch(Instant::now());
            let submit = self.submit(route, attempt);
            self.in_flight.push(submit);
        }
    }

    fn submit(&self, route: LeaderLocation, mut attempt: Attempt) -> Submission {
        match route {
            LeaderLocation::Here => {
                let answer = self
                    .replica
                    .packer
                    .submit(attempt.sub_batch.clone(), attempt.permit.clone());
                Box::pin(async move { (attempt, answer.await) })
            }
            LeaderLocation::Peer(leader) => {
                self.replica.raft.note_forwarding();
                let request = forward::encode_request(self.replica.group, &attempt.sub_batch);
                // A call that never completes must not pin the bytes of a settled sub-batch.
                attempt.sub_batch.commands = Bytes::new();
                let deadline = if resends_late_writes() {
                    Duration::from_secs(5)
                } else {
                    SUBMIT_DEADLINE
                };
                let reply = self.bus.call_permitted(
                    leader,
                    PeerClass::Forward,
                    request,
                    deadline,
                    attempt.permit.clone(),
                );
                Box::pin(async move { (attempt, answer_of(leader, reply.await)) })
            }
        }
    }

    fn take_result(&mut self, attempt: &Attempt, result: SubmitResult) {
        let failure = match result {
            Ok((outcome, index)) => {
                let answered = self
                    .replica
                    .proposer
                    .lock()
                    .answered(attempt, outcome, index);
                match answered {
                    Ok(outcomes) => Proposer::notify(outcomes),
                    Err(superseded) => self.replica.proposer.superseded(superseded),
                }
                return;
            }
            Err(SubmitError::NotLeader { .. } | SubmitError::Overloaded) => {
                AttemptFailure::NotExecuted
            }
            Err(SubmitError::Unknown) if mutant!("forget_uncertain_copy") => {
                AttemptFailure::NotExecuted
            }
            Err(SubmitError::Unknown) => AttemptFailure::Unknown,
            Err(SubmitError::Unreadable) => {
                self.replica.proposer.fail(
                    "the leader cannot read this node's writes; run the same version on all nodes",
                );
                AttemptFailure::Unknown
            }
        };
        let is_due_again = self
            .replica
            .proposer
            .lock()
            .attempt_failed(attempt, failure);
        if is_due_again {
            self.retry_at = Some(self.replica.clock.monotonic() + RETRY_PAUSE);
            self.follow_route();
        }
    }

    fn follow_route(&mut self) {
        self.replica.leadership.refresh();
        let is_sole_voter = self.replica.leadership.is_sole_voter();
        self.replica.proposer.lock().is_sole_voter = is_sole_voter;
        if is_sole_voter {
            self.gather = Gather::default();
        }
        let route = route_behind(&self.gate, &self.replica);
        if route != self.route {
            tracing::debug!(?route, "writes take another route");
            self.route = route;
            self.retry_at = None;
            self.replica.proposer.lock().rewind();
            self.replica.proposer.holds.clear();
        }
    }

    fn tick(&mut self) {
        let now = self.replica.clock.monotonic();
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
        }
        self.follow_route();
        self.replica.proposer.expire(now);
        self.requeue_deferred();
        if self.replica.leadership.is_lost_for_long() {
            self.replica
                .proposer
                .refuse_unsent(WriteRefusal::NoLeader, now);
        } else if self.replica.leadership.is_lost() {
            self.replica.proposer.refuse_unless_waiting(now);
        }
        self.replica.proposer.count_unanswered();
        self.replica.proposer.holds.expire(now);
        self.pacer.renew(&self.replica);
        let is_quiet = self.route.is_some()
            && !self.pacer.is_short()
            && self.replica.proposer.lock().is_empty();
        self.quiet_ticks = if is_quiet {
            self.quiet_ticks.saturating_add(1)
        } else {
            0
        };
    }
}

/// Converts the result of a forward call.
fn answer_of(leader: NodeId, reply: Result<Bytes, BusError>) -> SubmitResult {
    match reply {
        Ok(reply) => forward::decode_reply(reply).unwrap_or_else(|error| {
            tracing::warn!(peer = %leader, %error, "answer to a forwarded sub-batch is malformed");
            Err(SubmitError::Unknown)
        }),
        Err(BusError::Unreachable(_)) => Err(SubmitError::NotLeader { leader: None }),
        Err(_) => Err(SubmitError::Unknown),
    }
}
