//! One connection's commands, and their replies in the order of the commands.
//!
//! ```text
//! parse -> rights -> plan -> order -> record -> run -> reply
//! ```
//!
//! `dispatch` is the place to start. The session has no socket: the connection feeds it bytes,
//! mailbox messages and ReadIndex results, and sends its output.

mod ahead;
mod dispatch;
mod given_away;
mod guard;
mod obstacles;
mod rights;
mod sentinel_mode;
mod sizes;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kelp_raft::{ReadError, copy_step};
use kelp_seams::Monotonic;
use kelp_state::StateView;
use kelp_wire::{RespLimits, RespParser, RespStep, Status};

use super::RedisContext;
use super::arguments::Arguments;
use super::connection::Input;
use super::connection::login::Login;
use super::held::held_time_max;
use super::input_pass::TimeSlice;
use super::listener::{PortMode, ServerKind};
use super::messages::Messages;
use super::outage::keeps_waiting;
use super::replies::Replies;
use super::scheduler::Scheduler;
use crate::access::AccessGate;
use crate::observe::ReadAhead;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection::{Frame, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::mailbox::Mailbox;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::output::Output;
use crate::ports::failure::{Failure, Result};
use crate::ports::relay::{Origin, Signals};

use sizes::Oversized;

/// Maximum command bytes in flight per connection; a larger command runs alone. A cluster that
/// commits 2 MiB per second answers them all in time.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// The longest command and the most unsent replies of a connection without a user: ample for a
/// login with the commands that clients send along.
pub(super) const UNAUTHENTICATED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Session {
    parser: RespParser,
    /// While it is set, the input belongs to a command that is refused for its size.
    oversized: Option<Box<Oversized>>,
    messages: Messages,
    scheduler: Scheduler,
}

impl ProtocolSession for Session {
    fn mailbox(&self) -> &Arc<Mailbox> {
        self.scheduler.lane.mailbox()
    }

    fn caller(&self) -> &Caller {
        &self.scheduler.connection.login.caller
    }

    fn gate(&self) -> &AccessGate {
        &self.scheduler.connection.login.gate
    }

    fn gate_mut(&mut self) -> &mut AccessGate {
        &mut self.scheduler.connection.login.gate
    }

    fn user_changed(&mut self) {
        let scheduler = &mut self.scheduler;
        scheduler.connection.follow_user(&mut scheduler.replies);
    }

    fn output(&self) -> &Output {
        &self.scheduler.replies.memory.output
    }

    fn output_mut(&mut self) -> &mut Output {
        &mut self.scheduler.replies.memory.output
    }

    #[inline]
    fn sendable_bytes_max(&self) -> usize {
        let (connection, replies) = (&self.scheduler.connection, &self.scheduler.replies);
        self.scheduler
            .log
            .pops
            .probed_bytes_max(connection, replies)
    }

    fn needs_open_client(&self) -> bool {
        !self.scheduler.replies.slots.undelivered().is_empty()
    }

    fn output_sent(&mut self, bytes: usize) {
        let (connection, pops) = (&self.scheduler.connection, &mut self.scheduler.log.pops);
        connection.context.metrics.activity.add_output(bytes);
        pops.note_sent(connection, &mut self.scheduler.replies, bytes);
        if self.scheduler.rdb.is_waiting() {
            connection.client.wake();
        }
    }

    #[inline]
    fn input_begins(&mut self) {
        self.scheduler.end_failed_pipeline();
        let (connection, replies) = (&self.scheduler.connection, &self.scheduler.replies);
        self.scheduler.relay.input_begins(connection, replies);
    }

    fn is_greeted(&self) -> bool {
        self.scheduler.connection.login.is_complete()
    }

    /// Applies backpressure instead of refusing, because Redis clients do not retry. One command
    /// per connection is always accepted, to guarantee progress.
    fn accepts_input(&self) -> bool {
        let (connection, lane) = (&self.scheduler.connection, &self.scheduler.lane);
        let Replies { slots, memory, .. } = &self.scheduler.replies;
        let may_take = || {
            let is_behind = lane.is_writing() && lane.replica().proposer.is_behind();
            memory.in_flight_bytes < IN_FLIGHT_BYTES_MAX && memory.has_budget() && !is_behind
        };
        let has_capacity = || {
            memory.accepts_input(slots.len())
                && (memory.output.len() < UNAUTHENTICATED_BYTES_MAX || self.is_greeted())
                && (slots.len() == 0 || may_take())
        };
        self.scheduler.order.accepts_input(slots)
            && !self.has_used_turn()
            && !connection.client.is_quitting()
            && !self.messages.holds_invalidations(connection, lane)
            && has_capacity()
    }

    fn begin_turn(&mut self) {
        self.scheduler.pass.time_slice = TimeSlice::default();
    }

    fn has_used_turn(&self) -> bool {
        self.scheduler.pass.time_slice.is_used()
    }

    fn read_ahead(&self) -> Option<ReadAhead> {
        Some(self.scheduler.context.metrics.read_ahead().clone())
    }

    fn out_of_memory(&mut self, _input: &[u8], text: &str) {
        self.closing_message(Failure::new(format!("OOM {text}")).caused_by(Status::Overloaded));
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.scheduler.replies.slots.len() == 0
    }

    #[inline]
    fn is_timed(&self) -> bool {
        self.messages.are_waiting
            || (!self.is_idle() && self.scheduler.connection.blocked.is_none())
    }

    fn input_ends(&mut self, is_stopping: bool) {
        let connection = &mut self.scheduler.connection;
        let slots = &mut self.scheduler.replies.slots;
        // Once the client has closed its side, a stop does not change that.
        connection.input = if is_stopping && connection.input == Input::Open {
            Input::NodeStops
        } else {
            Input::ClosedByClient
        };
        self.scheduler.lane.mailbox().wait_for_leader(false);
        connection.paused = None;
        connection.client.details().interrupt = None;
        if connection.has_closed_its_side() && connection.blocked.is_some() {
            connection.client.leave();
            connection.client.quit();
            slots.close_at(slots.next_reply());
        }
    }

    #[inline]
    fn is_killed(&self) -> bool {
        let (client, replies) = (&self.scheduler.connection.client, &self.scheduler.replies);
        client.is_killed()
            || (replies.slots.has_reached_close() && self.output().is_empty())
            || (client.is_quitting() && replies.is_drained())
    }

    fn memory_use(&self) -> &MemoryUse {
        &self.scheduler.replies.memory
    }

    fn report_held(&mut self, input_bytes: usize) {
        let queues = self.scheduler.allocated() + self.parser.allocated();
        let bytes = input_bytes + queues + self.scheduler.connection.state_bytes();
        self.scheduler.replies.memory.report(bytes);
    }

    fn release_queues(&mut self) {
        self.scheduler.release_queues();
    }

    fn frame(&mut self, input: &[u8]) -> Frame {
        let scheduler = &mut self.scheduler;
        if self.oversized.is_some() {
            return sizes::skip_oversized(scheduler, &mut self.oversized, input);
        }
        if guard::is_binary(input) && scheduler.replies.slots.is_unused() {
            let problem = "it speaks the protocol of the client port";
            guard::note_wrong_protocol(&scheduler.connection, &problem);
            self.closing_message(Failure::of(guard::BINARY));
            return Frame::Broken;
        }
        match self.parser.parse(input) {
            Ok(RespStep::Command {
                consumed: mut bytes,
                arguments,
            }) => {
                let flow = copy_step(bytes, || {
                    let (row, arguments) =
                        (dispatch::row_of(arguments), &mut Arguments::new(arguments));
                    dispatch::take(scheduler, row, arguments, input, bytes)
                });
                let Some(flow) = flow else {
                    return Frame::Later;
                };
                if scheduler.pass.has_answered() && scheduler.pass.has_pipeline() {
                    bytes += ahead::take_reads(self, &input[bytes..]);
                }
                Frame::Taken { bytes, flow }
            }
            step if sizes::is_oversized(&scheduler.context, &step) => {
                let frame = sizes::begin_oversized(scheduler, &mut self.oversized, &step, input);
                let frame = frame.unwrap_or_else(|limits| {
                    self.parser = RespParser::new(limits);
                    self.frame(input)
                });
                self.parser = RespParser::new(RespLimits::LARGE);
                frame
            }
            Ok(RespStep::Incomplete { needed })
                if needed > UNAUTHENTICATED_BYTES_MAX
                    && !scheduler.connection.login.is_complete() =>
            {
                sizes::refuse_long_command(
                    &mut scheduler.connection,
                    &mut scheduler.replies,
                    needed,
                )
            }
            Ok(RespStep::Incomplete { needed }) => Frame::Incomplete { needed },
            Err(error) => {
                guard::refuse_malformed(&scheduler.connection, &mut scheduler.replies, error)
            }
        }
    }

    /// The client has closed, so no error is sent.
    fn cut_short(&mut self, _input: &[u8]) {}

    fn too_slow(&mut self, _input: &[u8]) {
        let seconds = self.scheduler.context.port.frame_time_max.as_secs();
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
            self.scheduler.connection.client.kill();
        }
        self.closing_message(
            Failure::new(format!("{problem} within {seconds} s")).caused_by(cause),
        );
    }

    fn take_completions(&mut self) {
        let scheduler = &mut self.scheduler;
        if scheduler.lane.take_completions() {
            self.messages.are_waiting = true;
            scheduler.finish_tasks();
        }
        if scheduler.lane.peek_ready().is_some() {
            // A repeated read has just got the newest state.
            scheduler.connection.follow_table(&mut scheduler.replies);
        }
        scheduler.take_outcomes();
        self.send_messages();
    }

    fn advance(&mut self) {
        let next_reply = self.scheduler.replies.slots.next_reply();
        self.scheduler.advance();
        // Only now, because any step before may add to the group.
        let (connection, lane) = (&self.scheduler.connection, &mut self.scheduler.lane);
        self.scheduler.log.end_pass(connection, lane);
        self.send_messages();
        if self.scheduler.replies.slots.next_reply() != next_reply && self.output().is_empty() {
            // No output will be sent for silent replies, so nothing else resumes parsing.
            self.scheduler.connection.client.wake();
        }
        self.scheduler.end_pass();
    }

    fn wants_round(&self) -> bool {
        self.scheduler.lane.wants_round()
    }

    fn view_without_round(&mut self) -> Option<StateView> {
        let (lane, slots) = (&self.scheduler.lane, &self.scheduler.replies.slots);
        let only_reads = !lane.is_writing() && lane.in_flight_count() == slots.len();
        self.scheduler.connection.view_without_round(only_reads)
    }

    fn begin_round(&mut self) {
        self.scheduler.lane.begin_round();
    }

    fn end_round(&mut self, result: Result<StateView, ReadError>) {
        let scheduler = &mut self.scheduler;
        scheduler.connection.follow_table(&mut scheduler.replies);
        scheduler.lane.end_round(result);
        scheduler.take_outcomes();
    }

    fn expire(&mut self, now: Monotonic) {
        let (connection, lane) = (&self.scheduler.connection, &mut self.scheduler.lane);
        let (context, replies) = (&connection.context, &mut self.scheduler.replies);
        if !replies.memory.output.is_empty() {
            lane.wait_for_client(now);
        }
        self.scheduler.log.pops.check(connection, replies, now);
        if lane.is_held() || lane.is_behind_reads() {
            // Its wait has a limit of its own, and must not shorten the time for its commit.
            replies.clock.restart(now);
        }
        lane.expire_held(now, held_time_max(context));
        if replies.slots.len() > 0
            && (!keeps_waiting(context, replies.clock.since(), now) || lane.is_leaderless())
            && replies.clock.is_over(now)
        {
            lane.give_up(now);
        }
        lane.expire(now);
        self.scheduler.take_outcomes();
    }
}

impl Session {
    /// Sets the number of the division of the slots at the time when its client connected.
    pub(super) fn knowing(self, division: Option<u64>) -> Self {
        let known = &self.scheduler.connection.client.division;
        known.store(division.unwrap_or(0), Ordering::Relaxed);
        self
    }

    pub(super) fn new(
        context: Arc<RedisContext>,
        caller: Caller,
        gate: AccessGate,
        client_slot: Option<ClientSlot>,
        mode: PortMode,
    ) -> Self {
        Self {
            parser: RespParser::new(RespLimits::LARGE),
            oversized: None,
            messages: Messages::default(),
            scheduler: Scheduler::new(context, Login::new(caller, gate, client_slot), mode),
        }
    }

    /// The session for the commands that another node relays.
    pub(crate) fn of_relay(
        context: Arc<RedisContext>,
        origin: Origin,
        signals: Signals,
        gate: AccessGate,
        slot: ClientSlot,
    ) -> Self {
        let mode = PortMode {
            address: context.address,
            kind: ServerKind::Standalone,
        };
        let mut session = Self::new(context, Caller::at(origin.address), gate, Some(slot), mode);
        session.scheduler.connection.hops = origin.hops;
        session.scheduler.connection.signals = Some(signals);
        // The relaying node can use another one.
        session.scheduler.lane.mailbox().wait_for_leader(false);
        session
    }

    fn closing_message(&mut self, failure: Failure) {
        let context = &self.scheduler.context;
        self.scheduler.replies.closing_message(context, failure);
    }

    fn send_messages(&mut self) {
        let (messages, own) = (&mut self.messages, &mut self.scheduler);
        if messages.may_send(&own.connection, &own.lane, &own.order, &own.replies) {
            messages.send(&mut own.connection, &mut own.replies, &mut own.pass);
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let own = &mut self.scheduler;
        own.count_closed_in_outage();
        own.log
            .pops
            .abandon(&mut own.connection, &mut own.lane, &mut own.replies);
    }
}
