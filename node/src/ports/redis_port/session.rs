//! One connection's commands, and their replies in the order of the commands.
//!
//! A command is answered immediately or through the connection's [`Lane`]; its reply waits in a
//! slot for earlier replies. Some commands block parsing until they finish: flushes and very large
//! deletes, which take several log entries, and a scan whose cursor is on another node.
//!
//! The session has no socket: the connection feeds it bytes, mailbox messages and ReadIndex
//! results, and sends its output.

mod client;
mod config;
mod deletion;
mod expiry;
mod flush;
mod greetings;
mod guard;
mod keys;
mod pass;
mod replies;
mod reply_clock;
mod server;

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{ReadError, StateView};
use kelp_seams::Monotonic;
use kelp_wire::{RespArguments, RespLimits, RespParser, RespStep, RespVersion};

use super::RedisContext;
use super::answer::Answer;
use super::commands::{self, COMMANDS, Kind, Spec};
use super::read::{ReadJob, ScanJob};
use super::slots::Slots;
use crate::observe::ReadAhead;
use crate::ports::connections::KeyStart;
use crate::ports::connections::client_timeouts::FRAME_TIME_MAX;
use crate::ports::connections::connection::{Flow, Frame, ProtocolSession};
use crate::ports::connections::connection_slots::ClientSlot;
use crate::ports::connections::lane::Lane;
use crate::ports::connections::mailbox::Mailbox;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::output::Output;

pub(super) use client::Client;
use deletion::Deletion;
use flush::Flush;
pub(super) use greetings::DATABASE_COUNT;
use pass::Pass;
use reply_clock::ReplyClock;

/// The deadline of a command, even if earlier replies keep restarting the reply timer.
const DEADLINE: Duration = Duration::from_mins(1);

/// Maximum command bytes in flight per connection; a larger command runs alone. A cluster that
/// commits 2 MiB per second answers them all in time.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// The result that a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    Write(Answer),
    Read,
    /// A cursor lookup on another node.
    Cursor,
    /// A change of the configuration.
    Config,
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
    pass: Pass,
    /// Set while CONFIG SET runs: later commands rely on its effect.
    is_configuring: bool,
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
            && !self.is_configuring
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
        self.end_pass();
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
            pass: Pass::default(),
            is_configuring: false,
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
        if let Some((
            command,
            Spec {
                kind: Kind::Get, ..
            },
        )) = found
            && self.get_directly(command, arguments).is_some()
        {
            return Flow::Continue;
        }
        let mark = Mark {
            slot: self.slots.open(),
            command: found.map_or(COMMANDS.len(), |(place, _)| place),
            version: self.version,
            wait: Wait::Read,
            started: self.now(),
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
