//! The socket side of one client connection: bytes to frames, output to bytes, and the time limits.
//!
//! One task owns the connection; a [`ProtocolSession`] implements the protocol. While that accepts no
//! input, the client gets backpressure: the socket is not read, or, if the protocol lets clients
//! send everything before they read, input waits in a [`Backlog`].

mod memory;
mod task;

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use kelp_raft::ReadError;
use kelp_seams::Monotonic;
use kelp_state::StateView;
use tokio::sync::OwnedSemaphorePermit;

use super::PortContext;
use super::backlog::Backlog;
use super::caller::Caller;
use super::client_timeouts::ClientTimeouts;
use super::client_timeouts::ExpiredTimeout;
use super::connection_slots::UnauthenticatedSlot;
use super::input_share::InputShare;
use super::mailbox::Mailbox;
use super::memory_use::MemoryUse;
use super::output::Output;
use super::reclaim::Account;
use crate::access::AccessGate;
use crate::observe::ReadAhead;
pub(crate) use task::{serve, start_round};

/// First size of the input buffer, and its least growth. A longer request needs a reservation.
const INPUT_BYTES: usize = 16 << 10;

/// Whether the connection stays open after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    /// Send what is in the output, then close.
    Close,
}

/// The result of parsing the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// A frame of `bytes` was consumed.
    Taken { bytes: usize, flow: Flow },
    /// The frame is incomplete until the input has `needed` bytes, which is more than it has now.
    Incomplete { needed: usize },
    /// Nothing was consumed: the frame is parsed again when the gate has its verdict.
    Later,
    /// The input is malformed, and the closing message is in the output.
    Broken,
}

/// The protocol state of one connection. It has no socket: the connection feeds it frames, mailbox
/// messages and ReadIndex results, and sends its output.
pub(crate) trait ProtocolSession {
    /// Receives the results of pending requests.
    fn mailbox(&self) -> &Arc<Mailbox>;
    /// The client, for logs.
    fn caller(&self) -> &Caller;
    /// The connection's user.
    fn gate(&self) -> &AccessGate;
    fn gate_mut(&mut self) -> &mut AccessGate;
    /// Called when the rights of that user have changed, or the connection has lost its user.
    fn user_changed(&mut self) {}
    /// The bytes to send.
    fn output(&self) -> &Output;
    fn output_mut(&mut self) -> &mut Output;
    /// How much of the output may be written now. With 0, it is asked again at the next tick.
    fn sendable_bytes_max(&self) -> usize {
        usize::MAX
    }
    /// Whether the output may hold a reply that must not be written to a client that has closed.
    fn needs_open_client(&self) -> bool {
        false
    }
    /// Called when the socket has taken this much of the output.
    fn output_sent(&mut self, _bytes: usize) {}
    /// Called when input arrives and all earlier input has been consumed.
    fn input_begins(&mut self) {}
    /// True once the client has completed its hello or login, which has a timeout.
    fn is_greeted(&self) -> bool;
    /// False while the connection applies backpressure.
    fn accepts_input(&self) -> bool;
    /// Called when the connection's task runs again after other tasks.
    fn begin_turn(&mut self) {}
    /// True when it has worked so long that other tasks must run. It then leaves its work.
    fn has_used_turn(&self) -> bool {
        false
    }
    /// The port's read-ahead counter; `None` if the protocol does not read ahead.
    fn read_ahead(&self) -> Option<ReadAhead> {
        None
    }
    /// Writes the closing message for a client whose next frame, in `input`, gets no memory.
    fn out_of_memory(&mut self, input: &[u8], text: &str);
    /// Called when the client has closed its side, or with `is_stopping` when the node stops.
    fn input_ends(&mut self, _is_stopping: bool) {}
    /// Writes the closing message of a node that stops. Every consumed frame has its reply, and no
    /// further frame is consumed.
    fn drained(&mut self) {}

    /// True if the connection must close now, even with requests unanswered.
    fn is_killed(&self) -> bool {
        false
    }

    /// True when every request has been answered.
    fn is_idle(&self) -> bool;
    /// True while a request can expire here or waits for capacity.
    fn is_timed(&self) -> bool;
    /// Reports the connection's memory use, including its input buffer, to the budget.
    fn report_held(&mut self, input_bytes: usize);
    fn memory_use(&self) -> &MemoryUse;
    /// Frees the queues of an idle connection.
    fn release_queues(&mut self);
    /// Consumes one frame, or several that are answered at once.
    /// After `Incomplete`, the next call gets the same bytes plus more.
    fn frame(&mut self, input: &[u8]) -> Frame;
    /// Writes the closing message for a client that closed in the middle of this frame.
    fn cut_short(&mut self, input: &[u8]);
    /// Writes the closing message for a client that timed out in this frame.
    fn too_slow(&mut self, input: &[u8]);
    /// Handles the mailbox messages from the proposer, the applier and disk reads.
    fn take_completions(&mut self);
    /// Serves reads that have a view and releases held requests.
    fn advance(&mut self);
    /// True when a ReadIndex round should start; [`ProtocolSession::begin_round`] takes its readers.
    fn wants_round(&self) -> bool;
    /// A view that serves those readers in place of a round.
    fn view_without_round(&mut self) -> Option<StateView>;
    /// The waiting reads share the round that starts now.
    fn begin_round(&mut self);
    /// Takes the result of the round; after a failure its readers wait for another.
    fn end_round(&mut self, result: Result<StateView, ReadError>);
    /// Fails the requests whose deadline has passed.
    fn expire(&mut self, now: Monotonic);
}

/// Why a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    ClientClosed,
    Refused,
    TooSlow,
    NotReading,
    NoMemory,
    Drained,
    Killed,
    UserGone,
}

/// Where the next bytes of the client go.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Input,
    Backlog,
    Not,
}

enum Event {
    Completions,
    /// Output was sent that reads or further input were waiting for.
    Sent,
    /// The session has left work at the end of its last turn.
    Resumed,
    Received {
        bytes: usize,
    },
    ReadAhead {
        bytes: usize,
    },
    RoundEnded(Result<StateView, ReadError>),
    Tick,
    StopAsked,
    /// The access table has changed, or the gate has a verdict.
    Access,
    /// Its input has no memory, and may not wait for it.
    CannotWait,
}

struct Connection<D> {
    port: Arc<PortContext>,
    session: D,
    /// Held until the hello.
    unauthenticated: Option<UnauthenticatedSlot>,
    input: BytesMut,
    /// The allocation of `input` if it counts towards `input_share`, otherwise 0.
    large_input_bytes: usize,
    input_share: InputShare,
    /// Which input waits for memory, and since when.
    starved: Option<(memory::BlockedInput, Monotonic)>,
    /// Held while that is so on a connection with TLS.
    tls_wait_permit: Option<OwnedSemaphorePermit>,
    account: Account,
    /// The bytes that follow `input`.
    backlog: Backlog,
    /// Bytes that the first frame of `input` needs; 0 before it is parsed.
    needed: usize,
    /// The client sends nothing any more; it may still read.
    input_ended: bool,
    timeouts: ClientTimeouts,
    flush_due: bool,
    /// Why the connection closes as soon as its output is sent.
    ending: Option<End>,
    draining: bool,
}

impl<D: ProtocolSession> Connection<D> {
    fn new(
        port: Arc<PortContext>,
        session: D,
        unauthenticated: Option<UnauthenticatedSlot>,
    ) -> Self {
        let backlog = Backlog::new(session.read_ahead());
        let mut connection = Self {
            large_input_bytes: 0,
            input_share: InputShare::new(&port.budget, !backlog.is_allowed()),
            starved: None,
            tls_wait_permit: None,
            account: Account::open(&port.budget, session.mailbox()),
            session,
            port,
            unauthenticated,
            input: BytesMut::new(),
            backlog,
            needed: 0,
            input_ended: false,
            timeouts: ClientTimeouts::default(),
            flush_due: false,
            ending: None,
            draining: false,
        };
        connection.watch();
        connection
    }

    fn handle(&mut self, event: Event) {
        if self.session.gate_mut().refresh() {
            self.session.user_changed();
        }
        match event {
            Event::Completions => self.session.take_completions(),
            Event::Sent | Event::Resumed | Event::Access => {}
            Event::Received { bytes: 0 } => {
                self.input_ended = true;
                self.session.input_ends(false);
            }
            Event::Received { bytes } => {
                if self.input.len() == bytes {
                    self.session.input_begins();
                }
                self.session.gate_mut().input_came();
                self.input_came();
            }
            Event::ReadAhead { bytes } => {
                self.backlog.grew(bytes);
                self.input_came();
            }
            Event::RoundEnded(result) => self.session.end_round(result),
            Event::CannotWait => {
                self.close_for_memory("too many connections with TLS wait for memory");
            }
            Event::Tick => self.check_times(),
            Event::StopAsked => {
                self.draining = true;
                self.session.input_ends(true);
            }
        }
        self.parse();
        if self.session.gate().is_ended() && self.ending.is_none() {
            self.ending = Some(End::UserGone);
        }
        self.check_memory();
        self.session.advance();
        while self.session.wants_round()
            && let Some(view) = self.session.view_without_round()
        {
            self.session.begin_round();
            self.session.end_round(Ok(view));
            self.session.advance();
        }
        if self.unauthenticated.is_some() && self.session.is_greeted() {
            self.unauthenticated = None;
        }
    }

    /// Whether sending output may let work continue that no other event would continue.
    fn has_work_left(&self) -> bool {
        !(self.session.is_idle()
            && !self.session.is_timed()
            && self.input.is_empty()
            && self.backlog.is_empty()
            && !self.input_ended)
    }

    /// Input resets the output timeout: a pipelining client reads only after it has sent all.
    fn input_came(&mut self) {
        self.account.moved();
        if self.backlog.is_allowed() {
            self.timeouts.output_was_taken();
        }
    }

    /// Feeds complete frames to the protocol while it accepts input.
    fn parse(&mut self) {
        loop {
            self.parse_input();
            let continues = self.backlog.has_piece()
                && self.ending.is_none()
                && !self.draining
                && self.lacks_input();
            if !continues || !self.accepts_input() || !self.backlog.move_into(&mut self.input) {
                break;
            }
            self.note_input_capacity();
            self.session.gate_mut().input_came();
        }
        let has_ended = self.input_ended && self.backlog.is_empty();
        if has_ended && self.ending.is_none() && self.lacks_input() {
            if !self.input.is_empty() {
                self.session.cut_short(&self.input);
            }
            self.ending = Some(End::ClientClosed);
        }
    }

    fn parse_input(&mut self) {
        let mut consumed = 0;
        while self.ending.is_none()
            && self.accepts_input()
            && self.input.len() - consumed >= self.needed
        {
            match self.session.frame(&self.input[consumed..]) {
                Frame::Taken { bytes, flow } => {
                    consumed += bytes;
                    self.needed = 0;
                    if flow == Flow::Close {
                        self.ending = Some(End::Refused);
                    }
                }
                Frame::Incomplete { needed } => {
                    self.needed = needed;
                    break;
                }
                Frame::Later => break,
                Frame::Broken => self.ending = Some(End::Refused),
            }
        }
        if consumed > 0 && self.session.is_greeted() {
            self.timeouts.frame_came();
        }
        self.input.advance(consumed);
        if consumed > 0 {
            self.shrink_input();
        }
    }

    fn accepts_input(&self) -> bool {
        !self.session.gate().is_waiting()
            && self.session.accepts_input()
            && !self.lacks_budget_for_request()
    }

    /// True if parsing needs more input.
    fn lacks_input(&self) -> bool {
        self.input.is_empty() || self.input.len() < self.needed
    }

    /// Runs the timers only while the node waits for the client.
    fn watch(&mut self) {
        let frame_begun = !self.input.is_empty() && self.input.len() < self.needed;
        let frame = if self.session.is_greeted() {
            frame_begun && self.awaits_input() && !self.is_request_starved()
        } else {
            self.ending.is_none()
        };
        let output = self.wants_output();
        let clock = self.port.clock.as_ref();
        self.timeouts.watch(frame, output, || clock.monotonic());
    }

    fn check_times(&mut self) {
        let now = self.port.clock.monotonic();
        match self.timeouts.check(now, self.port.frame_time_max) {
            Some(ExpiredTimeout::Frame) if self.ending.is_none() => {
                self.session.too_slow(&self.input);
                self.ending = Some(End::TooSlow);
            }
            Some(ExpiredTimeout::Output) => self.break_off(End::NotReading),
            _ => {}
        }
        self.check_starved(now);
        self.session.expire(now);
    }

    /// Closes and discards unsent replies.
    fn break_off(&mut self, end: End) {
        self.backlog.clear();
        self.input.clear();
        self.session.output_mut().clear();
        self.ending = Some(end);
    }

    /// True while timeouts or the budget must be polled. False on an idle connection.
    fn is_timed(&self) -> bool {
        self.timeouts.is_running() || self.session.is_timed() || self.starved.is_some()
    }

    fn reading(&self) -> Reading {
        let is_open = self.ending.is_none() && !self.input_ended && !self.draining;
        if self.backlog.is_empty() && self.awaits_input() {
            Reading::Input
        } else if is_open && self.backlog.is_allowed() && self.session.is_greeted() {
            Reading::Backlog
        } else {
            Reading::Not
        }
    }

    /// True if the connection is ready for more requests.
    fn awaits_input(&self) -> bool {
        self.ending.is_none() && !self.input_ended && !self.draining && self.accepts_input()
    }

    /// Nothing follows discarded output: the client would take it for the rest of a reply.
    fn sendable_bytes_max(&self) -> usize {
        if matches!(self.ending, Some(End::NotReading | End::NoMemory)) {
            0
        } else {
            self.session.sendable_bytes_max()
        }
    }

    fn wants_output(&self) -> bool {
        self.flush_due || !self.session.output().is_empty()
    }

    /// Adds the closing message of a node that stops, once. Returns whether there is one to send.
    fn add_closing_message(&mut self, end: End) -> bool {
        if end != End::Drained || self.ending.replace(end).is_some() {
            return false;
        }
        self.session.drained();
        self.wants_output()
    }

    /// Why the connection is over, once nothing is left to send.
    fn end(&self) -> Option<End> {
        if self.session.is_killed() {
            return Some(End::Killed);
        }
        if matches!(self.ending, Some(End::NotReading | End::NoMemory)) {
            return self.ending;
        }
        if self.wants_output() {
            return None;
        }
        // Requests in flight still get their replies; deadlines bound the wait.
        let is_idle = self.session.is_idle() && !self.session.gate().is_waiting();
        let over = is_idle || self.ending == Some(End::TooSlow);
        self.ending
            .or(self.draining.then_some(End::Drained))
            .filter(|_| over)
    }
}
