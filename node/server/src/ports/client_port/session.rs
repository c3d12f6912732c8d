//! One connection's requests of the binary protocol, and their answers.
//!
//! The connection's [`Lane`] orders writes and reads. A read with a view is served from memory or
//! on a blocking thread. Replies may be reordered; clients match them by request id.
//!
//! The session has no socket: the connection feeds it frames, mailbox messages and ReadIndex
//! results, and sends its output.

mod administration;
mod deletions;
mod hello;
mod job;
mod redis;
mod relay;
mod replies;
mod request;
mod spread;
mod translate;

use std::sync::Arc;

use kelp_raft::{ReadError, copy_step};
use kelp_seams::Monotonic;
use kelp_state::{GroupId, LogIndex, ReplyStatus, StateError, StateView};
use kelp_wire::{
    Decode, FrameError, FrameFault, FrameLimits, LARGE_REPLY_BYTES_MAX, LARGE_VALUE_BYTES_MAX,
    Opcode, REPLY_BYTES_MAX, RequestHeader, RequestId, Status, VALUE_BYTES_MAX, decode_request,
};
use tokio::sync::watch;

use super::PORT;
use super::answer;
use super::read::Read;
use crate::access::{AccessGate, AccessRefusal};
use crate::base::wrong_port;
use crate::observe::RequestKind;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection::{Flow, Frame, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::disk_read::{ReadClass, Shortage};
use crate::ports::connections::lane::{Lane, LaneRefusal, RequestOutcome};
use crate::ports::connections::mailbox::{Mailbox, ServedRead};
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::output::Output;
use crate::ports::connections::{KeyStart, PortContext};
use crate::ports::relay::Origin;
use crate::ports::services::Services;
use crate::ports::services::administration::status_of;
use crate::ports::shard;
use crate::replica::proposer::outbox::WriteOutcome;
use crate::replica::shard::RequestSampler;
use crate::security::handshake_refusal::HandshakeRefusal;
use deletions::DeletionAudit;
use hello::Greeting;
use job::Job;
use relay::Relay;
use replies::{Refusal, Replies};

type SessionLane = Lane<RequestMark, Read>;

/// The metadata of a request, for its reply and the metrics.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct RequestMark {
    pub(crate) id: RequestId,
    pub(crate) opcode: Opcode,
    pub(crate) started: Monotonic,
    pub(crate) bytes: usize,
    /// The minimum applied index for a read.
    pub(crate) token: Option<LogIndex>,
    /// The epoch of the tokens in its reply: this node's shard.
    pub(crate) shard: GroupId,
    /// The start of the key, for the slow log.
    pub(crate) key: KeyStart,
    /// Whether it changes the cluster or deletes many keys.
    pub(crate) is_major: bool,
    /// A watch or a relayed report. Its duration is not this node's, so the slow log ignores it.
    pub(crate) waits: bool,
    /// Whether it has the option `redis`: a scan or watch with types, or Redis commands.
    pub(crate) is_redis: bool,
    /// Whether the hello has agreed on large values.
    pub(crate) takes_large: bool,
    /// Whether it has agreed on strings without their values in scans and watches.
    pub(crate) takes_omitted: bool,
    /// The opcode of a transaction does not say whether it writes.
    pub(crate) kind: RequestKind,
}

impl RequestMark {
    /// The longest value that the client takes. A get of a longer string is refused, and scans and
    /// watches omit its value.
    pub(crate) fn value_bytes_max(&self) -> usize {
        if self.takes_large {
            LARGE_VALUE_BYTES_MAX
        } else {
            VALUE_BYTES_MAX
        }
    }

    /// The longest reply that the client takes.
    pub(crate) fn reply_bytes_max(&self) -> usize {
        if self.takes_large {
            LARGE_REPLY_BYTES_MAX
        } else {
            REPLY_BYTES_MAX
        }
    }
}

pub(crate) struct Session {
    port: Arc<PortContext>,
    services: Arc<Services>,
    gate: AccessGate,
    /// Whether a read in flight may have been allowed by rights that are gone.
    has_user_changed: bool,
    sampler: RequestSampler,
    /// Makes the watches check their rights again.
    user_changes: watch::Sender<()>,
    lane: SessionLane,
    replies: Replies,
    greeting: Greeting,
    /// What is still to come of a frame that was refused for its length.
    skipped_bytes: u64,
    relay: Relay,
}

impl ProtocolSession for Session {
    fn mailbox(&self) -> &Arc<Mailbox> {
        self.lane.mailbox()
    }

    fn caller(&self) -> &Caller {
        &self.replies.caller
    }

    fn user_changed(&mut self) {
        self.has_user_changed = true;
        self.user_changes.send_replace(());
    }

    fn gate(&self) -> &AccessGate {
        &self.gate
    }

    fn gate_mut(&mut self) -> &mut AccessGate {
        &mut self.gate
    }

    fn output(&self) -> &Output {
        &self.replies.memory_use.output
    }

    fn output_mut(&mut self) -> &mut Output {
        &mut self.replies.memory_use.output
    }

    /// Until the client has said hello, frames are small.
    fn is_greeted(&self) -> bool {
        self.greeting.is_complete()
    }

    fn accepts_input(&self) -> bool {
        let count = self.lane.in_flight_count() + self.relay.in_flight_count();
        self.replies.memory_use.accepts_input(count) && !self.relay.holds_input()
    }

    fn input_ends(&mut self, is_stopping: bool) {
        if is_stopping {
            self.relay.end_watches(&mut self.replies);
        }
    }

    fn drained(&mut self) {
        if self.greeting.wants_stop_notice {
            answer::stop_notice(&mut self.replies.memory_use.output.bytes);
        }
    }

    fn is_killed(&self) -> bool {
        self.relay.closes_in_doubt(&self.lane, &self.replies)
    }

    fn is_idle(&self) -> bool {
        self.lane.in_flight_count() + self.relay.in_flight_count() == 0
    }

    fn is_timed(&self) -> bool {
        self.lane.is_timed()
    }

    fn report_held(&mut self, input_bytes: usize) {
        self.replies
            .memory_use
            .report(input_bytes + self.lane.allocated());
    }

    fn memory_use(&self) -> &MemoryUse {
        &self.replies.memory_use
    }

    fn release_queues(&mut self) {
        self.lane.release_queues();
    }

    fn out_of_memory(&mut self, input: &[u8], text: &str) {
        if let Some(header) = input.first_chunk() {
            let header = RequestHeader::decode(header);
            self.replies
                .refuse_invalid(header.id, header.opcode, Status::Overloaded, text);
        }
    }

    fn frame(&mut self, input: &[u8]) -> Frame {
        if self.skipped_bytes > 0 {
            return self.skip(input);
        }
        let limits = if self.greeting.takes_large {
            FrameLimits::LARGE
        } else if self.is_greeted() {
            FrameLimits::FULL
        } else {
            FrameLimits::BEFORE_HELLO
        };
        match decode_request(input, &limits) {
            Ok(Decode::Frame {
                consumed,
                id,
                opcode,
                request,
            }) => {
                let flow = copy_step(consumed, || {
                    self.request(id, opcode, &input[..consumed], request)
                });
                flow.map_or(Frame::Later, |flow| Frame::Taken {
                    bytes: consumed,
                    flow,
                })
            }
            Ok(Decode::Incomplete { needed }) => Frame::Incomplete { needed },
            Err(
                error @ FrameError {
                    fault: FrameFault::FrameTooLong { bytes, .. },
                    ..
                },
            ) if self.greeting.takes_large => {
                self.replies.refuse_invalid(
                    error.id,
                    error.opcode,
                    error.status(),
                    &error.fault.to_string(),
                );
                self.skipped_bytes = bytes;
                self.skip(input)
            }
            Err(error) => {
                tracing::debug!(%error, "client sent a malformed frame");
                if !self.is_greeted() {
                    let (metrics, reason) = (self.port.slots.metrics(), HandshakeRefusal::Protocol);
                    metrics.rejected(PORT, reason, self.replies.caller.address(), None, &error);
                    if let FrameFault::BadMagic { got } = error.fault
                        && let Some(reply) = wrong_port::reply(PORT, got)
                    {
                        self.port.metrics.refused(error.status());
                        self.replies.memory_use.output.append(reply);
                        return Frame::Broken;
                    }
                }
                self.replies.give_up(&error);
                Frame::Broken
            }
        }
    }

    fn cut_short(&mut self, input: &[u8]) {
        self.replies
            .give_up(&FrameError::within(input, FrameFault::CutShort));
    }

    fn too_slow(&mut self, input: &[u8]) {
        let fault = FrameFault::Incomplete {
            seconds_max: self.port.frame_time_max.as_secs(),
        };
        self.replies.give_up(&FrameError::within(input, fault));
    }

    fn take_completions(&mut self) {
        self.lane.take_completions();
        self.reply_finished();
    }

    fn advance(&mut self) {
        while self.replies.memory_use.may_serve()
            && let Some((mark, read, view)) = self.lane.next_ready()
        {
            self.serve(mark, read, view);
        }
        self.lane.release();
        self.reply_finished();
        if self.relay.has_work() {
            self.relay.advance(&self.lane, &mut self.replies);
        }
        self.has_user_changed = self.has_user_changed && !self.is_idle();
    }

    fn wants_round(&self) -> bool {
        self.lane.wants_round()
    }

    fn view_without_round(&mut self) -> Option<StateView> {
        self.lane.replica().raft.view_alone()
    }

    fn begin_round(&mut self) {
        self.lane.begin_round();
    }

    fn end_round(&mut self, result: Result<StateView, ReadError>) {
        self.lane.end_round(result);
        self.reply_finished();
    }

    fn expire(&mut self, now: Monotonic) {
        if !self.replies.memory_use.output.is_empty() {
            self.lane.wait_for_client(now);
        }
        self.lane.expire(now);
        self.reply_finished();
    }
}

impl Session {
    pub(crate) fn new(services: Arc<Services>, caller: Caller, gate: AccessGate) -> Self {
        let port = Arc::clone(&services.port);
        Self {
            gate,
            has_user_changed: false,
            sampler: RequestSampler::default(),
            user_changes: watch::Sender::default(),
            lane: Lane::new(&port),
            relay: Relay::new(&services, caller.address()),
            replies: Replies::new(&port, caller),
            greeting: Greeting::default(),
            skipped_bytes: 0,
            port,
            services,
        }
    }

    /// The session for the requests that another node relays. It needs no hello.
    pub(crate) fn relayed(
        services: Arc<Services>,
        origin: Origin,
        gate: AccessGate,
        slot: ClientSlot,
    ) -> Self {
        let mut session = Self::new(services, Caller::at(origin.address), gate);
        session.greeting = Greeting::relayed(slot, origin.takes_large);
        session.relay.hops = origin.hops;
        session
    }

    fn audit(&self) -> DeletionAudit<'_> {
        DeletionAudit {
            port: &self.port,
            gate: &self.gate,
            caller: &self.replies.caller,
        }
    }

    /// Drops the part of a refused frame that has arrived.
    fn skip(&mut self, input: &[u8]) -> Frame {
        let left = usize::try_from(self.skipped_bytes).unwrap_or(usize::MAX);
        match left.min(input.len()) {
            0 => Frame::Incomplete { needed: 1 },
            bytes => {
                self.skipped_bytes -= bytes as u64;
                let flow = Flow::Continue;
                Frame::Taken { bytes, flow }
            }
        }
    }

    /// Replies to all requests that the lane has completed.
    fn reply_finished(&mut self) {
        while let Some((mark, completed)) = self.lane.next_outcome() {
            match completed {
                RequestOutcome::Written(outcome) => self.reply_write(mark, &outcome),
                RequestOutcome::Served(result) => self.served(mark, result),
                RequestOutcome::Refused(LaneRefusal::Leaderless) => {
                    let hints = self.port.view.hints();
                    self.replies
                        .refuse(mark, Status::NoLeader, &hints.no_leader_text);
                }
                RequestOutcome::Refused(refusal) => {
                    self.replies
                        .refuse(mark, Status::Unavailable, refusal.text());
                }
            }
        }
    }

    /// Answers from memory, or sends the read to the disk.
    fn serve(&mut self, mark: RequestMark, mut read: Read, view: Arc<StateView>) {
        if self.has_user_changed
            && let Err(refusal) = self.gate.check_again(|rights| read.check(rights))
        {
            return self.deny(mark, &refusal);
        }
        if let (Read::Redis { rights, .. }, Some(user)) = (&mut read, self.gate.user()) {
            *rights = Arc::clone(&user.rights);
        }
        if let Err(target) =
            shard::check_read(&self.port.replica.raft, |served| read.check_served(served))
        {
            return self
                .relay
                .refuse_unserved(mark, target, &self.gate, &mut self.replies);
        }
        match view.applied() {
            Ok(applied) if applied >= mark.token => {}
            Ok(_) => {
                let text = "the token is ahead of this cluster's log; it is another cluster's";
                return self.replies.refuse(mark, Status::BadRequest, text);
            }
            Err(error) => return self.replies.refuse_read(mark, &error),
        }
        let bytes_max = self.replies.memory_use.reply_bytes_free();
        let out = &mut self.replies.memory_use.output.bytes;
        match read.serve_cached(&view, mark, bytes_max, out) {
            Ok(Some(status)) => self.replies.finished(mark, status),
            Ok(None) => self.lane.read_from_disk(
                ReadClass::Unknown,
                (mark, read.clone(), view),
                move |view, reply, limit| read.serve(view, mark, limit, reply),
            ),
            Err(StateError::Overdue) => self.lane.repeat_later(mark, read, &view),
            Err(error) => self.replies.refuse_read(mark, &error),
        }
    }

    fn served(&mut self, mark: RequestMark, result: Result<ServedRead, StateError>) {
        match result {
            Ok(served) => {
                self.relay.note_served(&mark, served.status);
                if let Some(shortage) = Shortage::of(&served) {
                    return self.replies.refuse(mark, served.status, shortage.text());
                }
                self.replies.memory_use.output.append(served.reply);
                self.replies.finished(mark, served.status);
            }
            Err(error) => self.replies.refuse_read(mark, &error),
        }
    }

    fn reply_write(&mut self, mark: RequestMark, outcome: &WriteOutcome) {
        if let Some(target) = shard::unserved(outcome) {
            return self
                .relay
                .refuse_unserved(mark, target, &self.gate, &mut self.replies);
        }
        if let WriteOutcome::Done { reply, index } = outcome
            && mark.is_redis
            && reply.status != ReplyStatus::Forbidden
            && !reply.value.is_empty()
        {
            return self.reply_redis(mark, reply.clone(), *index);
        }
        let out = &mut self.replies.memory_use.output.bytes;
        let status = answer::write_outcome(out, mark, outcome, &self.port);
        self.replies.finished(mark, status);
    }

    fn deny(&mut self, mark: RequestMark, refusal: &AccessRefusal) {
        let text = refusal.text();
        self.replies.refuse(mark, status_of(refusal), &text);
    }
}
