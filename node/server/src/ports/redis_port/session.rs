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
use super::listener::{PortMode, ServerKind};
use super::messages::Messages;
use super::outage::keeps_waiting;
use super::replies::Replies;
use super::run::Runners;
use super::run::parts::{Parts, TimeSlice};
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
    runners: Runners,
    parts: Parts,
}

impl ProtocolSession for Session {
    fn mailbox(&self) -> &Arc<Mailbox> {
        self.parts.lane.mailbox()
    }

    fn caller(&self) -> &Caller {
        &self.parts.connection.login.caller
    }

    fn gate(&self) -> &AccessGate {
        &self.parts.connection.login.gate
    }

    fn gate_mut(&mut self) -> &mut AccessGate {
        &mut self.parts.connection.login.gate
    }

    fn user_changed(&mut self) {
        self.parts.connection.follow_user(&mut self.parts.replies);
    }

    fn output(&self) -> &Output {
        &self.parts.replies.memory.output
    }

    fn output_mut(&mut self) -> &mut Output {
        &mut self.parts.replies.memory.output
    }

    #[inline]
    fn sendable_bytes_max(&self) -> usize {
        self.runners
            .log
            .pops
            .probed_bytes_max(&self.parts.connection, &self.parts.replies)
    }

    fn needs_open_client(&self) -> bool {
        !self.parts.replies.slots.undelivered().is_empty()
    }

    fn output_sent(&mut self, bytes: usize) {
        self.parts.context.metrics.activity.add_output(bytes);
        self.runners
            .log
            .pops
            .note_sent(&self.parts.connection, &mut self.parts.replies, bytes);
        if self.runners.node.rdb.is_waiting() {
            self.parts.connection.client.wake();
        }
    }

    #[inline]
    fn input_begins(&mut self) {
        self.parts.end_failed_pipeline();
        self.runners
            .relay
            .input_begins(&self.parts.context, &self.parts.replies);
    }

    fn is_greeted(&self) -> bool {
        self.parts.connection.login.is_complete()
    }

    /// Applies backpressure instead of refusing, because Redis clients do not retry. One command
    /// per connection is always accepted, to guarantee progress.
    fn accepts_input(&self) -> bool {
        let Parts {
            lane,
            order,
            replies: Replies { slots, memory, .. },
            ..
        } = &self.parts;
        let may_take = || {
            let is_behind = lane.is_writing() && lane.replica().proposer.is_behind();
            memory.in_flight_bytes < IN_FLIGHT_BYTES_MAX && memory.has_budget() && !is_behind
        };
        let has_capacity = || {
            memory.accepts_input(slots.len())
                && (memory.output.len() < UNAUTHENTICATED_BYTES_MAX || self.is_greeted())
                && (slots.len() == 0 || may_take())
        };
        order.accepts_input(slots)
            && !self.has_used_turn()
            && !self.parts.connection.client.is_quitting()
            && !self
                .messages
                .holds_invalidations(&self.parts.connection, &self.parts.lane)
            && has_capacity()
    }

    fn begin_turn(&mut self) {
        self.parts.time_slice = TimeSlice::default();
    }

    fn has_used_turn(&self) -> bool {
        self.parts.time_slice.is_used()
    }

    fn read_ahead(&self) -> Option<ReadAhead> {
        Some(self.parts.context.metrics.read_ahead().clone())
    }

    fn out_of_memory(&mut self, _input: &[u8], text: &str) {
        self.parts
            .closing_message(Failure::new(format!("OOM {text}")).caused_by(Status::Overloaded));
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.parts.replies.slots.len() == 0
    }

    #[inline]
    fn is_timed(&self) -> bool {
        self.messages.are_waiting
            || (self.parts.replies.slots.len() > 0 && self.parts.connection.blocked.is_none())
    }

    fn input_ends(&mut self, is_stopping: bool) {
        // Once the client has closed its side, a stop does not change that.
        self.parts.connection.input = if is_stopping && self.parts.connection.input == Input::Open {
            Input::NodeStops
        } else {
            Input::ClosedByClient
        };
        self.parts.lane.mailbox().wait_for_leader(false);
        self.parts.connection.paused = None;
        self.parts.connection.client.details().interrupt = None;
        if self.parts.connection.has_closed_its_side() && self.parts.connection.blocked.is_some() {
            self.parts.connection.client.leave();
            self.parts.close_at(self.parts.replies.slots.next_reply());
        }
    }

    #[inline]
    fn is_killed(&self) -> bool {
        self.parts.connection.client.is_killed()
            || (self.parts.replies.slots.has_reached_close() && self.output().is_empty())
            || (self.parts.connection.client.is_quitting()
                && self.is_idle()
                && self.output().is_empty())
    }

    fn memory_use(&self) -> &MemoryUse {
        &self.parts.replies.memory
    }

    fn report_held(&mut self, input_bytes: usize) {
        let queues = self.parts.allocated() + self.runners.allocated() + self.parser.allocated();
        let bytes = input_bytes + queues + self.parts.connection.state_bytes();
        self.parts.replies.memory.report(bytes);
    }

    fn release_queues(&mut self) {
        self.parts.release_queues();
        self.runners
            .log
            .release(self.parts.replies.slots.next_reply());
    }

    fn frame(&mut self, input: &[u8]) -> Frame {
        let (runners, parts) = (&mut self.runners, &mut self.parts);
        if self.oversized.is_some() {
            return sizes::skip_oversized(parts, &mut self.oversized, input);
        }
        if guard::is_binary(input) && parts.replies.slots.is_unused() {
            guard::note_wrong_protocol(
                &parts.connection,
                &"it speaks the protocol of the client port",
            );
            parts.closing_message(Failure::of(guard::BINARY));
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
                    dispatch::take(runners, parts, row, arguments, input, bytes)
                });
                let Some(flow) = flow else {
                    return Frame::Later;
                };
                if parts.pass.has_answered() && parts.pass.has_pipeline() {
                    bytes += ahead::take_reads(self, &input[bytes..]);
                }
                Frame::Taken { bytes, flow }
            }
            step if sizes::is_oversized(&parts.context, &step) => {
                let frame = sizes::begin_oversized(parts, &mut self.oversized, &step, input);
                let frame = frame.unwrap_or_else(|limits| {
                    self.parser = RespParser::new(limits);
                    self.frame(input)
                });
                self.parser = RespParser::new(RespLimits::LARGE);
                frame
            }
            Ok(RespStep::Incomplete { needed })
                if needed > UNAUTHENTICATED_BYTES_MAX && !parts.connection.login.is_complete() =>
            {
                sizes::refuse_long_command(&mut parts.connection, &mut parts.replies, needed)
            }
            Ok(RespStep::Incomplete { needed }) => Frame::Incomplete { needed },
            Err(error) => guard::refuse_malformed(&parts.connection, &mut parts.replies, error),
        }
    }

    /// The client has closed, so no error is sent.
    fn cut_short(&mut self, _input: &[u8]) {}

    fn too_slow(&mut self, _input: &[u8]) {
        let seconds = self.parts.context.port.frame_time_max.as_secs();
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
            self.parts.connection.client.kill();
        }
        self.parts.closing_message(
            Failure::new(format!("{problem} within {seconds} s")).caused_by(cause),
        );
    }

    fn take_completions(&mut self) {
        if self.parts.lane.take_completions() {
            self.messages.are_waiting = true;
            self.runners.finish_tasks(&mut self.parts);
        }
        if self.parts.lane.peek_ready().is_some() {
            // A repeated read has just got the newest state.
            self.parts.connection.follow_table(&mut self.parts.replies);
        }
        self.runners.take_outcomes(&mut self.parts);
        self.messages.send(&mut self.parts);
    }

    fn advance(&mut self) {
        let parts = &mut self.parts;
        let next_reply = parts.replies.slots.next_reply();
        self.runners.advance(parts);
        // Only now, because any step before may add to the group.
        self.runners
            .log
            .end_pass(&parts.connection, &mut parts.lane);
        self.messages.send(parts);
        if parts.replies.slots.next_reply() != next_reply && parts.replies.memory.output.is_empty()
        {
            // No output will be sent for silent replies, so nothing else resumes parsing.
            parts.connection.client.wake();
        }
        self.runners.view.end_pass();
        parts.end_pass();
    }

    fn wants_round(&self) -> bool {
        self.parts.lane.wants_round()
    }

    fn begin_round(&mut self) {
        self.parts.lane.begin_round();
    }

    fn end_round(&mut self, result: Result<StateView, ReadError>) {
        self.parts.connection.follow_table(&mut self.parts.replies);
        self.parts.lane.end_round(result);
        self.runners.take_outcomes(&mut self.parts);
    }

    fn expire(&mut self, now: Monotonic) {
        let parts = &mut self.parts;
        if !parts.replies.memory.output.is_empty() {
            parts.lane.wait_for_client(now);
        }
        self.runners
            .log
            .pops
            .check(&parts.connection, &parts.replies, now);
        if parts.lane.is_held() || parts.lane.is_behind_reads() {
            // Its wait has a limit of its own, and must not shorten the time for its commit.
            parts.replies.clock.restart(now);
        }
        parts.lane.expire_held(now, held_time_max(&parts.context));
        if parts.replies.slots.len() > 0
            && (!keeps_waiting(&parts.context, parts.replies.clock.since(), now)
                || parts.lane.is_leaderless())
            && parts.replies.clock.is_over(now)
        {
            parts.lane.give_up(now);
        }
        parts.lane.expire(now);
        self.runners.take_outcomes(parts);
    }
}

impl Session {
    /// Sets the number of the division of the slots at the time when its client connected.
    pub(super) fn knowing(self, division: Option<u64>) -> Self {
        let known = &self.parts.connection.client.division;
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
            runners: Runners::new(&context),
            parts: Parts::new(context, Login::new(caller, gate, client_slot), mode),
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
        session.parts.connection.hops = origin.hops;
        session.parts.connection.signals = Some(signals);
        // The relaying node can use another one.
        session.parts.lane.mailbox().wait_for_leader(false);
        session
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.parts.count_closed_in_outage();
        self.runners.log.pops.abandon(
            &mut self.parts.connection,
            &mut self.parts.lane,
            &mut self.parts.replies,
        );
    }
}
