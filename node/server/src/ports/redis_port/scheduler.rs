//! Owns the commands that a session has in flight: starts each in its runner, and acts on what the
//! runner returns.
//!
//! Only the session and the continuations of commands see this whole state.

mod answers;
mod start;
mod tasks;

use std::ops::ControlFlow;
use std::sync::Arc;

use kelp_raft::copy_step;
use kelp_state::ReplyStatus;

use super::RedisContext;
use super::answer::{Answer, lane_failure};
use super::command_meta::{CommandMeta, Wait};
use super::connection::Connection;
use super::connection::login::Login;
use super::input_pass::InputPass;
use super::listener::{PortMode, ServerKind};
use super::order::Order;
use super::read::Read;
use super::replies::Replies;
use super::run::Next;
use super::run::blocking::Blocking;
use super::run::log::{self, Log};
use super::run::node::rdb::Rdb;
use super::run::relay::Relay;
use super::run::relay::batch::Batch;
use super::run::staged::Staged;
use super::run::view::{self, View};
use crate::observe::RequestKind;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::lane::{Lane, RequestOutcome};
use crate::replica::proposer::outbox::WriteOutcome;

pub(super) use tasks::CommandOrder;
use tasks::Tasks;

pub(super) type CommandLane = Lane<CommandMeta, Read>;

pub(super) struct Scheduler {
    pub(super) view: View,
    pub(super) log: Log,
    pub(super) blocking: Blocking,
    pub(super) staged: Staged,
    pub(super) relay: Relay,
    pub(super) rdb: Rdb,
    pub(super) context: Arc<RedisContext>,
    pub(super) connection: Connection,
    pub(super) lane: CommandLane,
    pub(super) order: CommandOrder,
    pub(super) replies: Replies,
    tasks: Tasks,
    pub(super) pass: InputPass,
}

impl Scheduler {
    pub(super) fn new(context: Arc<RedisContext>, login: Login, mode: PortMode) -> Self {
        let lane = Lane::waiting_for_proposer(&context.port)
            .with_pops(|meta: &CommandMeta| meta.wait == Wait::Pop)
            .with_read_keys(view::footprint_of_read);
        if context.outage.reconnects() {
            lane.mailbox().stop_at_failure();
            // A cluster client can use another node.
            lane.mailbox()
                .wait_for_leader(mode.kind != ServerKind::Cluster);
        }
        let mailbox = Arc::clone(lane.mailbox());
        Self {
            view: View::new(&context),
            log: Log::default(),
            blocking: Blocking::default(),
            staged: Staged::default(),
            relay: Relay::default(),
            rdb: Rdb::default(),
            connection: Connection::new(Arc::clone(&context), login, mode, mailbox),
            lane,
            order: Order::new(),
            replies: Replies::new(&context),
            tasks: Tasks::new(),
            pass: InputPass::default(),
            context,
        }
    }

    /// Acts on what a runner has returned.
    pub(super) fn proceed(&mut self, meta: &mut CommandMeta, next: Next) {
        match next {
            Next::Pending => {}
            Next::Reply(reply) => self.answer(meta, &reply),
            Next::Shared(reply) => self.answer_shared(meta, reply),
            Next::Encoded(reply) => self.answer_encoded(meta, reply),
            Next::EncodedRead(reply) => self.answer_read(meta, reply),
            Next::Reserved(reply) => self.answer_reserved(meta, reply),
            Next::Executed(executed) => self.executed(meta, executed),
            Next::NoReply(outcome) => self.written(meta, Answer::Number, &outcome),
            Next::Finish => self.answer_copy(meta, &[]),
            Next::Refuse(failure) => self.refuse(meta, failure),
            Next::Reject(failure) => self.reject(meta, failure),
            Next::Fail(failure) => self.fail(meta, failure),
            Next::Read(read) => view::enqueue(&self.connection, &mut self.lane, meta, read),
            Next::Propose(call) => {
                copy_step(meta.held_bytes, || self.propose(meta, Wait::Request, call));
            }
            Next::Spawn(work) => self.spawn(meta, work, Self::proceed),
            Next::InTurn(rule, step) => self.queue_in_turn(meta, rule, step),
            Next::Then(step) => self.run_step(meta, step),
        }
    }

    /// Gives each outcome of the lane to the runner of its command.
    pub(super) fn take_outcomes(&mut self) {
        while let Some((mut meta, outcome)) = self.lane.next_outcome() {
            self.take_outcome(&mut meta, outcome);
            // Now, so that the next reply goes straight to the output.
            self.settle();
        }
    }

    /// Continues what has waited for a view, for earlier commands or for the client.
    #[inline]
    pub(super) fn advance(&mut self) {
        if self.lane.peek_ready().is_some() {
            self.serve_ready();
        }
        // Held writes may have waited for those reads.
        self.lane.release();
        self.settle();
        self.take_outcomes();
        while let Some((mut meta, next)) =
            self.blocking
                .block_next(&self.lane, &mut self.order, &self.replies)
        {
            self.proceed(&mut meta, next);
            self.settle();
        }
        // After the outcomes, because a batch waits for their replies.
        if self.relay.has_work() {
            self.advance_batches();
            self.settle();
        }
        if self.rdb.is_waiting() && self.replies.memory.may_serve() {
            let (mut meta, next) = self.rdb.read_piece();
            self.proceed(&mut meta, next);
            self.settle();
        }
    }

    #[inline]
    pub(super) fn end_pass(&mut self) {
        self.view.end_pass();
        self.tasks.end_pass();
        self.replies.recorder.update_metrics(&self.context);
        if self.pass.is_used() {
            self.connection.update_details(&mut self.pass);
        }
        self.pass.end();
    }

    #[inline]
    pub(super) fn allocated(&self) -> usize {
        let slots = &self.replies.slots;
        self.lane.allocated()
            + slots.allocated()
            + slots.undelivered().bytes()
            + self.order.allocated()
            + self.log.allocated()
            + self.blocking.allocated()
    }

    pub(super) fn release_queues(&mut self) {
        self.lane.release_queues();
        self.replies.slots.release();
        self.order.release();
        self.tasks.release();
        self.log.release(self.replies.slots.next_reply());
    }

    #[inline]
    fn take_outcome(&mut self, meta: &mut CommandMeta, outcome: RequestOutcome) {
        let (connection, replies) = (&mut self.connection, &mut self.replies);
        if let RequestOutcome::Written(WriteOutcome::Done { reply, .. }) = &outcome {
            // A false condition reports the revision of another write.
            if reply.status != ReplyStatus::ConditionFalse {
                connection.recipient.tracking.note_own_write(reply.revision);
            }
            replies.pipeline.note_executed(meta.slot);
            let (order, pops) = (&mut self.order, &mut self.log.pops);
            if meta.kind == RequestKind::Wait
                && let ControlFlow::Break(next) =
                    self.blocking.tried(order, replies, pops, meta, reply)
            {
                return self.proceed(meta, next);
            }
        }
        let next = match (outcome, meta.wait) {
            (RequestOutcome::Written(outcome), Wait::Write(answer)) => {
                return self.written(meta, answer, &outcome);
            }
            (RequestOutcome::Written(outcome), Wait::Request) => match log::whole_reply(&outcome) {
                Some(reply) => return self.answer_copy(meta, &reply.value),
                None => self.log.proposed(connection, replies, meta, outcome),
            },
            (RequestOutcome::Written(outcome), Wait::Pop) => {
                self.log.pops.popped(connection, replies, meta, outcome)
            }
            (RequestOutcome::Written(_), Wait::Read) => {
                unreachable!("a write waits for its outcome")
            }
            (RequestOutcome::Served(result), _) => view::served(result),
            (RequestOutcome::Refused(refusal), _) => {
                self.log.pops.remove(meta.slot);
                Next::Refuse(lane_failure(refusal, &connection.context.port))
            }
        };
        self.proceed(meta, next);
    }

    /// The read that all other replies wait for is served even if those fill the memory.
    #[inline(never)]
    fn serve_ready(&mut self) {
        while let Some(ready) = self.lane.peek_ready()
            && !self.pass.time_slice.is_used()
            && self.replies.may_serve(ready.slot)
            && let Some(ready) = self.lane.next_ready()
        {
            let (mut meta, time_slice) = (ready.0, &mut self.pass.time_slice);
            let (view, lane, replies) = (&mut self.view, &mut self.lane, &mut self.replies);
            let next = view.serve(&self.connection, lane, replies, time_slice, ready);
            self.proceed(&mut meta, next);
        }
    }

    /// Starts the batches, or asks for their next replies once the client has read the last ones.
    #[inline(never)]
    fn advance_batches(&mut self) {
        self.relay.close_batches(&mut self.order, &self.replies);
        while let Some(mut batch) = self.relay.next_due(&self.replies) {
            if !batch.may_advance(&self.replies) {
                for (meta, _) in batch.commands {
                    self.refuse_behind_failure(meta);
                }
                continue;
            }
            let mut first = batch.commands[0].0;
            let work = async move {
                batch.relayed.advance().await;
                Next::then(|scheduler, _| {
                    scheduler.answer_batch(batch);
                    Next::Pending
                })
            };
            // Deferred, so that a batch with replies at hand does not return to this loop.
            self.spawn(&mut first, Box::pin(work), |own, meta, next| {
                own.defer(meta, next);
            });
        }
    }

    /// Passes on the replies that have arrived.
    fn answer_batch(&mut self, mut batch: Batch) {
        let mut bytes = 0;
        while bytes < SMALL_REPLY_BYTES
            && let Some(result) = batch.relayed.take()
        {
            bytes += result.as_ref().map_or(0, |executed| executed.reply.len());
            let (replies, parallel) = (&mut self.replies, self.relay.parallel.as_deref_mut());
            let (mut meta, next) =
                batch.answer(&self.connection, replies, &mut self.pass, parallel, result);
            self.proceed(&mut meta, next);
        }
        self.relay.take_back(&self.connection, batch);
    }
}
