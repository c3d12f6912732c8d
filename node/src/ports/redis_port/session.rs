//! One connection's commands, and their replies in the order of the commands.
//!
//! A command is answered immediately or through the connection's [`Lane`]; its reply waits in a
//! slot for earlier replies. Some commands block parsing until they finish: flushes and very large
//! deletes, which take several log entries, and a scan whose cursor is on another node.
//!
//! The session has no socket: the connection feeds it bytes, mailbox messages and ReadIndex
//! results, and sends its output.

mod client;
mod deletion;
mod expiry;
mod flush;
mod greetings;
mod guard;
mod keys;
mod reply_clock;
mod server;

use std::error::Error;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{ReadError, StateError, StateView};
use kelp_seams::Monotonic;
use kelp_wire::{
    RespArguments, RespEncoder, RespLimits, RespParser, RespStep, RespVersion, Status,
};

use super::RedisContext;
use super::answer::{self, Answer};
use super::commands::{self, COMMANDS, Kind, Spec};
use super::read::{Access, ReadJob, ScanJob};
use super::slots::Slots;
use crate::observe::{CommandResult, ReadAhead};
use crate::ports::connections::client_timeouts::FRAME_TIME_MAX;
use crate::ports::connections::connection::{Flow, Frame, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::lane::{Lane, RequestOutcome};
use crate::ports::connections::mailbox::{Mailbox, ServedRead};
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::output::Output;
use crate::ports::connections::{Answered, KeyStart};
use crate::replica::proposer::outbox::WriteOutcome;

pub(super) use client::Client;
use deletion::Deletion;
use flush::Flush;
pub(super) use greetings::DATABASE_COUNT;
use reply_clock::ReplyClock;

/// The deadline of a command, even if earlier replies keep restarting the reply timer.
const DEADLINE: Duration = Duration::from_mins(1);

/// Maximum command bytes in flight per connection; a larger command runs alone. A cluster that
/// commits 2 MiB per second answers them all in time.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

const BROKEN_READ: &str = "ERR this node cannot read its storage; try another node";

/// The result that a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    Write(Answer),
    Read,
    /// A cursor lookup on another node.
    Cursor,
    /// One chunk of a flush.
    Flush,
    /// One chunk of a large delete.
    Deletion,
}

/// The metadata of a command, for its reply and the metrics.
#[derive(Clone, Copy, Debug)]
struct Mark {
    slot: u64,
    /// The index in the command table.
    command: usize,
    version: RespVersion,
    wait: Wait,
    started: Monotonic,
    bytes: usize,
    key: KeyStart,
    /// Whether it is a bulk delete.
    is_major: bool,
}

pub(super) struct Session {
    context: Arc<RedisContext>,
    client: Client,
    parser: RespParser,
    version: RespVersion,
    database: u8,
    lane: Lane<Mark, ReadJob>,
    slots: Slots,
    memory_use: MemoryUse,
    flush: Option<Flush>,
    deletion: Option<Deletion>,
    reply_clock: ReplyClock,
    /// Set from a refused MULTI to the end of that transaction.
    in_transaction: bool,
    /// A scan that waits for its cursor lookup.
    scan: Option<ScanJob>,
    _slot: ClientSlot,
}

impl ProtocolSession for Session {
    fn mailbox(&self) -> &Mailbox {
        self.lane.mailbox()
    }

    fn output(&self) -> &Output {
        &self.memory_use.output
    }

    fn output_mut(&mut self) -> &mut Output {
        &mut self.memory_use.output
    }

    fn is_greeted(&self) -> bool {
        true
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
        self.flush.is_none()
            && self.deletion.is_none()
            && self.scan.is_none()
            && memory_use.accepts_input(self.slots.len())
            && (self.slots.len() == 0 || may_take())
    }

    fn read_ahead(&self) -> Option<ReadAhead> {
        Some(self.context.metrics.read_ahead().clone())
    }

    fn ran_ahead(&mut self, bytes: usize) {
        let address = self.client.address();
        tracing::warn!(%address, bytes, "a Redis client is cut off: it sent too much ahead");
        self.context.metrics.failed();
    }

    fn is_idle(&self) -> bool {
        self.slots.len() == 0
    }

    fn is_timed(&self) -> bool {
        self.slots.len() > 0
    }

    /// Input beyond 64 KiB counts only as read-ahead, so partial commands do not block others.
    fn report_held(&mut self, input_bytes: usize) {
        let input_bytes = input_bytes.min(64 << 10);
        self.memory_use
            .report(input_bytes + self.parser.allocated());
    }

    fn has_budget(&self) -> bool {
        self.memory_use.has_budget()
    }

    fn frame(&mut self, input: &[u8]) -> Frame {
        if self.refuses_binary(input) {
            return Frame::Broken;
        }
        let fresh = RespParser::new(RespLimits::NODE);
        let mut parser = std::mem::replace(&mut self.parser, fresh);
        let frame = match parser.parse(input) {
            Ok(RespStep::Command {
                consumed,
                arguments,
            }) => {
                let flow = match arguments.get(0) {
                    Some(name) => self.command(name, arguments, consumed),
                    None => Flow::Continue,
                };
                Frame::Taken {
                    bytes: consumed,
                    flow,
                }
            }
            Ok(RespStep::Incomplete { needed }) => Frame::Incomplete { needed },
            Err(error) => {
                tracing::debug!(%error, "redis client sent a malformed command");
                if self.slots.is_unused() {
                    self.note_wrong_protocol(&error);
                }
                self.closing_message(&format!("ERR {error}"));
                Frame::Broken
            }
        };
        self.parser = parser;
        frame
    }

    /// The client has closed, so no error is sent.
    fn cut_short(&mut self, _input: &[u8]) {}

    fn too_slow(&mut self, _input: &[u8]) {
        let seconds = FRAME_TIME_MAX.as_secs();
        self.closing_message(&format!(
            "ERR Protocol error: the command was not complete within {seconds} s"
        ));
    }

    fn take_completions(&mut self) {
        self.lane.take_completions();
        self.reply_finished();
    }

    fn advance(&mut self) {
        while self.memory_use.may_serve()
            && let Some((mark, job, view)) = self.lane.next_ready()
        {
            self.serve(mark, job, view);
        }
        self.lane.release();
        self.reply_finished();
    }

    fn wants_round(&self) -> bool {
        self.lane.wants_round()
    }

    fn begin_round(&mut self) {
        self.lane.begin_round();
    }

    fn end_round(&mut self, result: Result<StateView, ReadError>) {
        self.lane.end_round(result);
        self.reply_finished();
    }

    fn expire(&mut self, now: Monotonic) {
        if self.slots.len() > 0 && self.reply_clock.is_over(now) {
            self.lane.give_up(now);
        }
        self.lane.expire(now);
        self.reply_finished();
    }
}

impl Session {
    pub(super) fn new(context: Arc<RedisContext>, client: Client, slot: ClientSlot) -> Self {
        let port = &context.port;
        Self {
            client,
            parser: RespParser::new(RespLimits::NODE),
            version: RespVersion::default(),
            database: 0,
            lane: Lane::waiting_for_proposer(port),
            slots: Slots::default(),
            memory_use: MemoryUse::new(port),
            flush: None,
            deletion: None,
            reply_clock: ReplyClock::new(port.clock.monotonic()),
            in_transaction: false,
            scan: None,
            _slot: slot,
            context,
        }
    }

    /// Handles one command of length `bytes`.
    fn command(&mut self, name: &[u8], arguments: RespArguments<'_>, bytes: usize) -> Flow {
        if guard::is_http(name) {
            return self.reject_http();
        }
        let found = commands::find(name);
        let mark = Mark {
            slot: self.slots.open(),
            command: found.map_or(COMMANDS.len(), |(place, _)| place),
            version: self.version,
            wait: Wait::Read,
            started: self.context.port.clock.monotonic(),
            bytes,
            key: KeyStart::of(key_of(found, arguments)),
            is_major: found.is_some_and(|(_, spec)| spec.deletes_much(arguments.len())),
        };
        self.memory_use.in_flight_bytes += bytes;
        if self.slots.len() == 1 {
            self.reply_clock.begin(mark.started);
        }
        if self.refuses_transaction(name, mark) {
            return Flow::Continue;
        }
        let Some((_, spec)) = found else {
            self.error(mark, &unknown_command(name, arguments));
            return Flow::Continue;
        };
        if !spec.takes(arguments.len()) {
            self.error(mark, &wrong_count(spec.name));
            return Flow::Continue;
        }
        self.dispatch(mark, spec, arguments)
    }

    fn dispatch(&mut self, mark: Mark, spec: &Spec, arguments: RespArguments<'_>) -> Flow {
        match spec.kind {
            Kind::Get | Kind::StrLen | Kind::Type | Kind::MGet | Kind::Exists => {
                self.read_keys(mark, spec.kind, arguments);
            }
            Kind::DbSize => self.database_size(mark),
            Kind::Scan => self.scan(mark, arguments),
            Kind::Set => self.set(mark, arguments),
            Kind::SetNx => self.set_if_absent(mark, arguments),
            Kind::SetEx | Kind::PSetEx => self.set_with_time(mark, spec.kind, arguments),
            Kind::Expire | Kind::PExpire | Kind::ExpireAt | Kind::PExpireAt => {
                self.expire(mark, spec.kind, arguments);
            }
            Kind::Persist => self.persist(mark, arguments),
            Kind::Ttl | Kind::PTtl => self.time_left(mark, spec.kind, arguments),
            Kind::MSet => self.set_all(mark, arguments),
            Kind::Del => self.delete(mark, arguments),
            Kind::Append => self.append(mark, arguments),
            Kind::Incr | Kind::Decr | Kind::IncrBy | Kind::DecrBy => {
                self.add(mark, spec.kind, arguments);
            }
            Kind::FlushDb | Kind::FlushAll => self.flush(mark, spec.kind, arguments),
            Kind::Ping => self.ping(mark, arguments),
            Kind::Echo => {
                let text = arguments.get(1).unwrap_or_default();
                self.reply(mark, |encoder| encoder.bulk(text));
            }
            Kind::Hello => self.hello(mark, arguments),
            Kind::Auth => self.auth(mark, arguments),
            Kind::Select => self.select(mark, arguments),
            Kind::Reset => self.reset(mark),
            Kind::Quit => {
                self.reply(mark, |encoder| encoder.simple("OK"));
                return Flow::Close;
            }
            Kind::Client => self.client_command(mark, arguments),
            Kind::Command => self.command_command(mark, arguments),
            Kind::Config => self.config(mark, arguments),
            Kind::Info => self.info(mark, arguments),
        }
        Flow::Continue
    }

    /// Replies to all commands that the lane has completed.
    fn reply_finished(&mut self) {
        while let Some((mark, completed)) = self.lane.next_outcome() {
            match (completed, mark.wait) {
                (RequestOutcome::Written(outcome), Wait::Flush) => {
                    self.continue_flush(mark, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Deletion) => {
                    self.continue_delete(mark, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Write(answer)) => {
                    self.written(mark, answer, &outcome);
                }
                (RequestOutcome::Served(result), Wait::Cursor) => self.continue_scan(mark, result),
                (RequestOutcome::Served(result), _) => self.served(mark, result),
                (RequestOutcome::Refused(refusal), wait) => {
                    let text = answer::lane_text(refusal, &self.context.port);
                    match wait {
                        Wait::Flush => self.end_flush(mark, Some(&text)),
                        Wait::Deletion => self.give_up_deleting(mark, &text),
                        _ => self.error(mark, &text),
                    }
                }
                (RequestOutcome::Written(_), Wait::Read | Wait::Cursor) => {
                    unreachable!("a write waits for its outcome")
                }
            }
        }
    }

    fn written(&mut self, mark: Mark, answer: Answer, outcome: &WriteOutcome) {
        let context = Arc::clone(&self.context);
        self.encode(mark, |encoder| {
            answer::write_outcome(encoder, answer, outcome, &context.port)
        });
    }

    /// Answers from memory, or sends the read to the disk.
    fn serve(&mut self, mark: Mark, job: ReadJob, view: StateView) {
        let mut failure = None;
        let output = &mut self.memory_use.output;
        let served = self.slots.answer(mark.slot, output, |out| {
            let served = job.serve(&view, Access::Memory, out);
            served.unwrap_or_else(|error| {
                failure = Some(error);
                None
            })
        });
        match (served, failure) {
            (Some(status), _) => self.finished(mark, result_of(status)),
            (None, Some(error)) => self.served(mark, Err(error)),
            (None, None) => self.lane.read_from_disk(mark, move |reply| {
                let status = job.serve(&view, Access::Disk, reply)?;
                Ok(status.expect("nothing is out of reach at the disk"))
            }),
        }
    }

    fn served(&mut self, mark: Mark, result: Result<ServedRead, StateError>) {
        match result {
            Ok(ServedRead { status, reply }) => {
                let output = &mut self.memory_use.output;
                self.slots.answer_with(mark.slot, output, reply);
                self.finished(mark, result_of(status));
            }
            Err(error) => {
                let error: &(dyn Error + 'static) = &error;
                tracing::error!(error, "a read failed in the storage engine");
                self.error(mark, BROKEN_READ);
            }
        }
    }

    /// Replies with a success.
    fn reply(&mut self, mark: Mark, encode: impl FnOnce(&mut RespEncoder<'_>)) {
        self.encode(mark, |encoder| {
            encode(encoder);
            CommandResult::Success
        });
    }

    /// Replies to a command that was executed in part, or may have been.
    fn failure(&mut self, mark: Mark, text: &str) {
        self.encode(mark, |encoder| {
            encoder.error(text);
            CommandResult::Failure
        });
    }

    /// Replies to a command that was not executed.
    fn error(&mut self, mark: Mark, text: &str) {
        self.encode(mark, |encoder| {
            encoder.error(text);
            CommandResult::Refusal
        });
    }

    /// Replies with what `encode` appends.
    fn encode(&mut self, mark: Mark, encode: impl FnOnce(&mut RespEncoder<'_>) -> CommandResult) {
        let output = &mut self.memory_use.output;
        let result = self.slots.answer(mark.slot, output, |out| {
            Some(encode(&mut RespEncoder::new(out, mark.version)))
        });
        self.finished(mark, result.unwrap_or(CommandResult::Refusal));
    }

    /// Queues the closing message after the pending replies.
    fn closing_message(&mut self, text: &str) {
        let slot = self.slots.open();
        let (version, output) = (self.version, &mut self.memory_use.output);
        self.slots.answer(slot, output, |out| {
            RespEncoder::new(out, version).error(text);
            Some(())
        });
        self.memory_use.waiting_bytes = self.slots.bytes();
        self.context.metrics.failed();
    }

    fn finished(&mut self, mark: Mark, result: CommandResult) {
        self.memory_use.in_flight_bytes -= mark.bytes;
        self.memory_use.waiting_bytes = self.slots.bytes();
        let now = self.context.port.clock.monotonic();
        self.reply_clock.replied(self.slots.next_reply(), now);
        let elapsed = now.saturating_duration_since(mark.started);
        self.context.metrics.finished(mark.command, result, elapsed);
        let spec = COMMANDS.get(mark.command);
        let request = Answered {
            operation: spec.map_or("unknown", |spec| spec.name),
            status: match result {
                CommandResult::Success => "ok",
                CommandResult::Failure | CommandResult::Refusal => "error",
            },
            bytes: mark.bytes,
            key: mark.key,
            caller: &self.client.caller,
            took: elapsed,
            is_major: mark.is_major,
        };
        self.context.port.slow_log.note(request, now);
    }
}

fn result_of(status: Status) -> CommandResult {
    match status {
        Status::Ok => CommandResult::Success,
        _ => CommandResult::Failure,
    }
}

/// The first key of a command that is known to have one.
fn key_of<'a>(found: Option<(usize, &Spec)>, arguments: RespArguments<'a>) -> &'a [u8] {
    let first = found.map_or(0, |(_, spec)| spec.keys.first);
    let first = usize::try_from(first).unwrap_or_default();
    let key = arguments.get(first).filter(|_| first > 0);
    key.unwrap_or_default()
}

/// The Redis error for an unknown command, with the same length limits.
fn unknown_command(name: &[u8], arguments: RespArguments<'_>) -> String {
    const SHOWN_BYTES_MAX: usize = 128;
    let shown = |bytes: &[u8], most: usize| {
        let bytes = bytes.get(..most).unwrap_or(bytes);
        String::from_utf8_lossy(bytes).into_owned()
    };
    let mut list = String::new();
    for argument in arguments.from(1) {
        if list.len() >= SHOWN_BYTES_MAX {
            break;
        }
        let argument = shown(argument, SHOWN_BYTES_MAX - list.len());
        write!(list, "'{argument}' ").expect("a string takes all writes");
    }
    let name = shown(name, SHOWN_BYTES_MAX);
    format!("ERR unknown command '{name}', with args beginning with: {list}")
}

fn wrong_count(name: &str) -> String {
    format!("ERR wrong number of arguments for '{name}' command")
}
