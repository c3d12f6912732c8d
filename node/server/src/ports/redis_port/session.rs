//! One connection's commands, and their replies in the order of the commands.
//!
//! A command is answered immediately or through the connection's [`Lane`]; its reply waits in a
//! slot for earlier replies. Some commands block parsing until they finish: those that take
//! several steps, and those that change the connection.
//!
//! The session has no socket: the connection feeds it bytes, mailbox messages and ReadIndex
//! results, and sends its output. The types in `state` hold what a connection has chosen and queued;
//! [`Login`], [`Recipient`] and [`Recorder`] keep its user, messages and metrics in step with the node.
//! The other modules connect these parts with the lane. `dispatch` is the place to start.

mod audit;
mod cached_reads;
mod client;
mod cluster_mode;
mod command_memory;
mod deletion;
mod dispatch;
mod failures;
mod greetings;
mod guard;
mod keys;
mod login;
mod mark;
mod messages;
mod pass;
mod password;
mod pause;
mod pops;
mod prefetch;
mod rdb;
mod reads;
mod recipient;
mod recorder;
mod relay;
mod replies;
mod requests;
mod rights;
mod scan;
mod scripts;
mod sentinel_mode;
mod server;
mod shard;
mod sizes;
mod state_memory;
mod stores;
mod subscribe;
mod tasks;
mod touch;
mod trailing;
mod transaction;
mod tries;
mod upgrade;
mod writes;

use std::sync::Arc;

use kelp_raft::{ReadError, StateView, copy_step};
use kelp_seams::Monotonic;
use kelp_wire::{RespError, RespLimits, RespParser, RespStep, RespVersion, Status};

use super::RedisContext;
use super::clients::{Addresses, Client};
use super::listener::{PortMode, ServerKind};
use super::read::Read;
use super::state::{ChunkedDelete, Pipeline, ReplyClock, ReplyOrder, Transaction};
use crate::access::AccessGate;
use crate::observe::ReadAhead;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection::{Flow, Frame, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::lane::Lane;
use crate::ports::connections::mailbox::Mailbox;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::output::Output;
use crate::ports::failure::Failure;

use cached_reads::CachedReads;
use login::Login;
use mark::{Mark, Wait};
use pass::Pass;
use recipient::Recipient;
use recorder::Recorder;

/// Maximum command bytes in flight per connection; a larger command runs alone. A cluster that
/// commits 2 MiB per second answers them all in time.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// State that a connection may hold even beyond the soft limit of the node's budget.
const STATE_BYTES_FREE: usize = 64 << 10;

/// The longest command and the most unsent replies of a connection without a user: ample for a
/// login with the commands that clients send along.
const UNAUTHENTICATED_BYTES_MAX: usize = 64 << 10;

/// Whether more commands can come, and why not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Open,
    NodeStops,
    /// The client may still read.
    ClosedByClient,
}

pub(super) struct Session {
    context: Arc<RedisContext>,
    client: Arc<Client>,
    /// Whether it came through the cluster-mode port.
    is_cluster: bool,
    /// Whether it came through the Sentinel port.
    is_sentinel: bool,
    parser: RespParser,
    /// While it is set, the input belongs to a command that is refused for its size.
    oversized: Option<Box<sizes::Oversized>>,
    input: Input,
    version: RespVersion,
    database: u8,
    lane: Lane<Mark, Read>,
    replies: ReplyOrder,
    reply_clock: ReplyClock,
    memory_use: MemoryUse,
    /// While it is set, no further command is parsed.
    delete: Option<ChunkedDelete>,
    pass: Pass,
    cached_reads: CachedReads,
    pops: pops::Pops,
    pipeline: Pipeline,
    rdb: rdb::Rdb,
    relay: relay::Relay,
    requests: requests::Requests,
    stores: stores::Stores,
    tasks: tasks::Tasks,
    transaction: Transaction,
    recipient: Recipient,
    messages: messages::Messages,
    recorder: Recorder,
    login: Login,
}

impl ProtocolSession for Session {
    fn mailbox(&self) -> &Arc<Mailbox> {
        self.lane.mailbox()
    }

    fn caller(&self) -> &Caller {
        &self.login.caller
    }

    fn gate(&self) -> &AccessGate {
        &self.login.gate
    }

    fn gate_mut(&mut self) -> &mut AccessGate {
        &mut self.login.gate
    }

    fn user_changed(&mut self) {
        self.follow_user();
    }

    fn output(&self) -> &Output {
        &self.memory_use.output
    }

    fn output_mut(&mut self) -> &mut Output {
        &mut self.memory_use.output
    }

    fn sendable_bytes_max(&self) -> usize {
        self.probed_bytes_max()
    }

    fn needs_open_client(&self) -> bool {
        !self.replies.undelivered().is_empty()
    }

    fn output_sent(&mut self, bytes: usize) {
        self.context.metrics.activity.add_output(bytes);
        self.note_sent(bytes);
        if self.has_waiting_rdb() {
            self.client.wake();
        }
    }

    fn input_begins(&mut self) {
        self.end_failed_pipeline();
    }

    fn is_greeted(&self) -> bool {
        self.login.is_complete()
    }

    /// Applies backpressure instead of refusing, because Redis clients do not retry. One command
    /// per connection is always accepted, to guarantee progress.
    fn accepts_input(&self) -> bool {
        let memory_use = &self.memory_use;
        let may_take = || {
            let is_behind = self.lane.is_writing() && self.lane.replica().proposer.is_behind();
            memory_use.in_flight_bytes < IN_FLIGHT_BYTES_MAX
                && memory_use.has_budget()
                && !is_behind
        };
        self.delete.is_none()
            && !self.has_used_turn()
            && !self.tasks.pause_input()
            && self.relay.held_until <= self.replies.next_reply()
            && !self.client.is_quitting()
            && !self.pops.tries.pause_input(self.replies.next_reply())
            && !self.holds_invalidations()
            && memory_use.accepts_input(self.replies.len())
            && (memory_use.output.len() < UNAUTHENTICATED_BYTES_MAX || self.is_greeted())
            && (self.replies.len() == 0 || (!self.login.is_next && may_take()))
    }

    fn begin_turn(&mut self) {
        self.cached_reads.begin_turn();
    }

    fn has_used_turn(&self) -> bool {
        self.cached_reads.has_used_turn()
    }

    fn read_ahead(&self) -> Option<ReadAhead> {
        Some(self.context.metrics.read_ahead().clone())
    }

    fn out_of_memory(&mut self, _input: &[u8], text: &str) {
        self.closing_message(&Failure::new(format!("OOM {text}")).caused_by(Status::Overloaded));
    }

    fn is_idle(&self) -> bool {
        self.replies.len() == 0
    }

    fn is_timed(&self) -> bool {
        self.messages.are_waiting || (self.replies.len() > 0 && !self.tasks.is_blocking())
    }

    fn input_ends(&mut self, is_stopping: bool) {
        // Once the client has closed its side, a stop does not change that.
        self.input = if is_stopping && self.input == Input::Open {
            Input::NodeStops
        } else {
            Input::ClosedByClient
        };
        self.tasks.paused = None;
        self.client.details().interrupt = None;
        if self.has_closed_its_side() && self.tasks.is_blocking() {
            self.client.leave();
            self.close_at(self.replies.next_reply());
        }
    }

    fn is_killed(&self) -> bool {
        self.client.is_killed()
            || (self.replies.has_reached_close() && self.output().is_empty())
            || (self.client.is_quitting() && self.is_idle() && self.output().is_empty())
    }

    fn report_held(&mut self, input_bytes: usize) {
        let queues =
            self.lane.allocated() + self.replies.allocated() + self.replies.undelivered().bytes();
        let queues = queues + self.requests.allocated() + self.pops.allocated();
        let queues = queues + self.tasks.trailing.allocated();
        self.memory_use
            .report(input_bytes + queues + self.parser.allocated() + self.state_bytes());
    }

    fn memory_use(&self) -> &MemoryUse {
        &self.memory_use
    }

    fn release_queues(&mut self) {
        self.lane.release_queues();
        self.replies.release();
        self.requests.release(self.replies.next_reply());
        self.tasks.trailing.release();
    }

    fn frame(&mut self, input: &[u8]) -> Frame {
        if self.oversized.is_some() {
            return self.skip_oversized(input);
        }
        if guard::is_binary(input) && self.replies.is_unused() {
            let detail = "it speaks the protocol of the client port";
            guard::note_wrong_protocol(&self.context, &self.login.caller, &detail);
            self.closing_message(&Failure::new(guard::BINARY));
            return Frame::Broken;
        }
        let fresh = RespParser::new(RespLimits::LARGE);
        let mut parser = std::mem::replace(&mut self.parser, fresh);
        let frame = match parser.parse(input) {
            Ok(RespStep::Command {
                consumed,
                arguments,
            }) => {
                self.pass.begin_command(consumed, input.len());
                let flow = match arguments.get(0) {
                    Some(name) if self.is_sentinel && sentinel_mode::lacks(name) => {
                        let error = sentinel_mode::unknown_command(name);
                        Some(self.reject_unopened(None, arguments, consumed, error))
                    }
                    Some(name) => copy_step(consumed, || self.command(name, arguments, consumed)),
                    None => Some(Flow::Continue),
                };
                if self.pass.take_prefetch_wish() {
                    self.prefetch(&input[consumed..]);
                }
                self.pops.tries.end_command(input, consumed);
                self.recorder.activity.input_bytes += flow.as_ref().map_or(0, |_| consumed as u64);
                flow.map_or(Frame::Later, |flow| Frame::Taken {
                    bytes: consumed,
                    flow,
                })
            }
            step if self.is_oversized(&step) => return self.begin_oversized(&step, input),
            Ok(RespStep::Incomplete { needed })
                if needed > UNAUTHENTICATED_BYTES_MAX && !self.is_greeted() =>
            {
                self.refuse_long_command(needed)
            }
            Ok(RespStep::Incomplete { needed }) => Frame::Incomplete { needed },
            Err(error) => self.refuse_malformed(error),
        };
        self.parser = parser;
        frame
    }

    /// The client has closed, so no error is sent.
    fn cut_short(&mut self, _input: &[u8]) {}

    fn too_slow(&mut self, _input: &[u8]) {
        let seconds = self.context.port.frame_time_max.as_secs();
        let (problem, cause) = if self.is_greeted() {
            (
                "ERR Protocol error: the command was not complete",
                Status::BadRequest,
            )
        } else {
            ("NOAUTH Authentication required", Status::Refused)
        };
        if !self.is_greeted() && !self.output().is_empty() {
            // Reading slowly must not extend the time for a login.
            self.client.kill();
        }
        self.closing_message(
            &Failure::new(format!("{problem} within {seconds} s")).caused_by(cause),
        );
    }

    fn take_completions(&mut self) {
        if self.lane.take_completions() {
            self.messages.are_waiting = true;
            self.finish_tasks();
        }
        self.reply_finished();
        self.send_messages();
    }

    fn advance(&mut self) {
        let next_reply = self.replies.next_reply();
        self.serve_ready();
        self.lane.release();
        self.reply_finished();
        self.start_deferred();
        if self.relay.has_work() {
            self.continue_relay();
        }
        self.continue_rdb();
        self.lane.submit_group();
        self.send_messages();
        if self.replies.next_reply() != next_reply && self.output().is_empty() {
            // No output will be sent for silent replies, so nothing else resumes parsing.
            self.client.wake();
        }
        self.end_pass();
    }

    fn wants_round(&self) -> bool {
        self.lane.wants_round()
    }

    fn begin_round(&mut self) {
        self.lane.begin_round();
    }

    fn end_round(&mut self, result: Result<StateView, ReadError>) {
        self.follow_table();
        self.lane.end_round(result);
        self.reply_finished();
    }

    fn expire(&mut self, now: Monotonic) {
        if !self.memory_use.output.is_empty() {
            self.lane.wait_for_client(now);
        }
        self.check_pops(now);
        if self.replies.len() > 0
            && !self.context.keeps_waiting(self.reply_clock.since(), now)
            && self.reply_clock.is_over(now)
        {
            self.lane.give_up(now);
        }
        self.lane.expire(now);
        self.reply_finished();
    }
}

impl Session {
    pub(super) fn new(
        context: Arc<RedisContext>,
        caller: Caller,
        gate: AccessGate,
        client_slot: Option<ClientSlot>,
        mode: PortMode,
    ) -> Self {
        let port = &context.port;
        let lane = Lane::waiting_for_proposer(port).with_pops(|mark: &Mark| mark.wait == Wait::Pop);
        if context.outage.reconnects() {
            lane.mailbox().stop_at_failure();
        }
        let addresses = Addresses {
            client: caller.address(),
            listener: mode.address,
        };
        let mailbox = Arc::clone(lane.mailbox());
        let (id, now) = (context.next_client(), port.clock.monotonic());
        let client = context.registry().clients.add(id, addresses, now, mailbox);
        let is_sentinel = mode.kind == ServerKind::Sentinel;
        let session = Self {
            is_cluster: mode.kind == ServerKind::Cluster,
            is_sentinel,
            parser: RespParser::new(RespLimits::LARGE),
            oversized: None,
            input: Input::Open,
            version: RespVersion::default(),
            database: 0,
            lane,
            replies: ReplyOrder::default(),
            reply_clock: ReplyClock::new(now),
            memory_use: MemoryUse::new(port),
            delete: None,
            pass: Pass::default(),
            cached_reads: CachedReads::new(&context),
            pops: pops::Pops::default(),
            pipeline: Pipeline::default(),
            rdb: rdb::Rdb::default(),
            relay: relay::Relay::default(),
            requests: requests::Requests::default(),
            stores: stores::Stores::default(),
            tasks: tasks::Tasks::new(),
            transaction: Transaction::default(),
            recipient: Recipient::new(&context, &client, is_sentinel),
            messages: messages::Messages::default(),
            recorder: Recorder::default(),
            login: Login::new(caller, gate, client_slot),
            client,
            context,
        };
        session.show_user();
        session
    }

    fn refuse_malformed(&mut self, error: RespError) -> Frame {
        tracing::debug!(%error, "redis client sent a malformed command");
        if self.replies.is_unused() {
            guard::note_wrong_protocol(&self.context, &self.login.caller, &error);
        }
        self.closing_message(&Failure::new(format!("ERR {error}")));
        Frame::Broken
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.count_closed_in_outage();
        self.abandon_pops();
        self.reset();
        self.client.details().interrupt = None;
        self.context.registry().clients.remove(self.client.id);
    }
}
