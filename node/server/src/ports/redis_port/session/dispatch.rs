//! Takes each command from the parser to the place where it runs, by its row in the table.
//!
//! ```text
//! command    finds the row, and checks the rights and the slot rule
//!   |-> it is for another shard, or waits for a split (shard, relay)
//!   |-> on a plain connection, a read from memory may be answered here (cached_reads)
//!   |-> on a plain connection, `Route::Opcode` starts here without a copy of its arguments (keys)
//!   |-> so does a small write with `Route::Log` (requests)
//! admit      refuses or delays it for the state of the connection and the node
//!   |-> in a transaction, it is queued
//! run        matches on its `Route`
//! ```

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::command::{Command, Property};
use kelp_redis::own::once;
use kelp_redis::route::{
    ConnectionCommand, DirectCommand, NodeCommand, Opcode, Route, ServerCommand, TransactionCommand,
};
use kelp_redis::table::{Flag, Keys};
use kelp_redis::{Reply, Request, arguments};
use kelp_wire::{RespArguments, RespLimits, RespParser, RespStep, RespVersion, Status};

use super::audit::audit_deletion;
use super::cluster_mode::{change_libraries, cluster_refusal};
use super::command_memory::memory_of;
use super::recorder::is_observed;
use super::sentinel_mode::sentinel_refusal;
use super::touch::touches;
use super::trailing::may_trail;
use super::upgrade::upgrade_refusal;
use super::{Mark, Session, Wait, guard};
use crate::observe::RequestKind;
use crate::ports::admission::deletes_much;
use crate::ports::connections::KeyStart;
use crate::ports::connections::connection::Flow;
use crate::ports::failure::Failure;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::node_call::encoded;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::sentinel::event_refusal;

impl Session {
    /// Handles one command of length `bytes`. `None`: nothing has happened, and it must be presented
    /// again.
    pub(super) fn command(
        &mut self,
        name: &[u8],
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Option<Flow> {
        if guard::is_http(name) {
            // It gets no reply that a web page could read.
            let detail = "it sent an HTTP request";
            guard::note_wrong_protocol(&self.context, &self.login.caller, &detail);
            self.context.metrics.failed(Status::BadRequest);
            return Some(Flow::Close);
        }
        let mut found = Command::find(name).filter(|command| !command.has(Flag::Internal));
        if found.is_none() && self.take_preamble(name, arguments).is_some() {
            return Some(Flow::Continue);
        }
        // This precedes the check of rights, which may wait or log in.
        if self.pipeline.has_failed() {
            let mark = self.open(found, arguments, bytes);
            self.refuse_behind_failure(mark);
            return Some(Flow::Continue);
        }
        let plain = found.filter(|command| command.takes(arguments.len()) && self.is_plain());
        let first = arguments.get(1).unwrap_or_default();
        // The quick check needs no copy. The full one may ask for the command again, so nothing
        // before its end opens a slot or counts the command.
        let mut checked = None;
        if !plain.is_some_and(|command| self.login.is_surely_allowed(self.database, command, first))
        {
            let copy = copied(arguments);
            let allowed = match Command::resolve(&copy) {
                Ok(command) => {
                    found = Some(command);
                    self.check(command, &copy)?
                }
                Err(error) => Err(error.into()),
            };
            if let Err(error) = allowed {
                return Some(self.reject_unopened(found, arguments, bytes, error));
            }
            checked = Some(copy);
        }
        let command = found.expect("an unknown command is refused");
        if let Some(text) = self.slot_refusal(command, arguments) {
            return Some(self.reject_unopened(found, arguments, bytes, Failure::new(text)));
        }
        self.pass.served = self.context.replica().raft.slot_guard().served();
        if (self.pass.served.is_some() || self.relay.has_batch())
            && self.divert(command, arguments, bytes)?
        {
            return Some(Flow::Continue);
        }
        // A read that is answered here needs no slot, so this precedes `open`.
        if plain.is_some() && command.is_get() {
            if touches(command, self.settings(), &self.client) {
                self.context.registry().samples.add(self.database, first);
            }
            if self.get_directly(command, arguments).is_some() {
                return Some(Flow::Continue);
            }
        } else if plain.is_some() && self.read_directly(command, arguments, bytes).is_some() {
            return Some(Flow::Continue);
        }
        let mark = self.open(found, arguments, bytes);
        // The record precedes the delete. A queued delete is recorded at EXEC.
        if mark.is_major && !self.transaction.is_open() {
            let (key_count, database) = (arguments.len() - 1, self.database);
            audit_deletion(&self.context, &self.login, command, key_count, database);
        }
        self.stores.note(command, bytes, self.transaction.is_open());
        let is_started = plain.is_some()
            && (self.with_own_opcode(mark, command, arguments).is_some()
                || self.propose_in_place(mark, command, arguments).is_some());
        if !is_started {
            self.admit(mark, command, checked.unwrap_or_else(|| copied(arguments)));
        }
        Some(Flow::Continue)
    }

    /// Refuses a command that has no reply slot yet.
    pub(super) fn reject_unopened(
        &mut self,
        command: Option<&'static Command>,
        arguments: RespArguments<'_>,
        bytes: usize,
        error: Failure,
    ) -> Flow {
        let mut mark = self.open(command, arguments, bytes);
        mark.is_major = false;
        self.reject(mark, error);
        Flow::Continue
    }

    pub(super) fn call_of(&self, mut request: Request) -> Arc<Call> {
        request.is_disk_full = self.context.port.disk_space.refusal().is_some();
        Arc::new(Call {
            database: self.database,
            request,
            credential: self.login.gate.actor().credential,
        })
    }

    /// Whether nothing needs to see, queue or delay the connection's commands.
    fn is_plain(&self) -> bool {
        !self.transaction.is_open()
            && !self.recipient.is_subscribed()
            && !self.recipient.tracking.is_on()
            && self.replies.is_on()
            && !is_observed(&self.context)
            && self.context.registry().pause_left(true).is_none()
    }

    /// Opens the reply slot of a command, and counts its memory until it is answered.
    pub(super) fn open(
        &mut self,
        command: Option<&'static Command>,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Mark {
        let has_key = command
            .is_some_and(|command| matches!(command.keys, Keys::OneKey | Keys::Range(1, ..)));
        let mark = Mark {
            slot: self.replies.open_command(),
            command,
            kind: command.map_or(RequestKind::Other, |command| self.kind_of(command)),
            version: self.version,
            wait: Wait::Read,
            started: self.now(),
            bytes,
            held_bytes: memory_of(&self.context, command, arguments, bytes),
            key: KeyStart::of(arguments.get(1).filter(|_| has_key).unwrap_or_default()),
            is_major: command.is_some_and(|command| deletes_much(command, arguments.len() - 1)),
        };
        self.pass.last_command = command;
        self.memory_use.in_flight_bytes += mark.held_bytes;
        if self.replies.len() == 1 {
            self.reply_clock.begin(mark.started);
        }
        mark
    }

    /// The commands of a transaction count as one read or write, at EXEC.
    fn kind_of(&self, command: &Command) -> RequestKind {
        if self.transaction.is_open() {
            if !command.is_exec() {
                RequestKind::Other
            } else if self.transaction.may_write() {
                RequestKind::Write
            } else {
                RequestKind::Read
            }
        } else if command.may_write() {
            RequestKind::Write
        } else if command.has(Flag::ReadOnly) {
            RequestKind::Read
        } else {
            RequestKind::Other
        }
    }

    /// Refuses, delays, queues or runs a command that has passed the check of rights.
    pub(super) fn admit(&mut self, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
        let name = command.name;
        self.pass.last_command = Some(command);
        // Refusals precede the queue, so that they fail an open transaction.
        if self.only_receives() && !is_for_subscribers(command.route) {
            let allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
            return self.reject(
                mark,
                Failure::new(format!("ERR Can't execute '{name}': {allowed}")),
            );
        }
        if command.has(Flag::DenyOom)
            && let Some(reason) = self.context.port.disk_space.refusal()
            && self.is_for_own_shard(command, &arguments)
        {
            return self.reject(
                mark,
                Failure::new(format!("OOM {reason}")).caused_by(Status::Unavailable),
            );
        }
        if let Some(error) = self.refusal(command, &arguments) {
            return self.reject(mark, error);
        }
        // The pause comes last: a command that is refused anyway does not wait for it.
        if self.is_paused(command) && !self.relay.has_batch() {
            return self.wait_for_pause(mark, command, arguments);
        }
        self.queue_or_run(mark, command, arguments);
    }

    /// The error for a command that this port, the cluster or an open transaction does not take.
    fn refusal(&self, command: &'static Command, arguments: &[Bytes]) -> Option<Failure> {
        if self.transaction.is_open() && command.is(Property::OutsideTransactions) {
            return Some(Failure::of("ERR Command not allowed inside a transaction"));
        }
        if command.route == Route::Direct(DirectCommand::Once)
            && let Err(error) = once::wrapped(arguments)
        {
            return Some(error.into());
        }
        let (inner, inner_arguments) = command.innermost(arguments);
        let of_port = if self.is_cluster {
            cluster_refusal(inner, inner_arguments)
        } else {
            self.is_sentinel.then(|| sentinel_refusal(inner)).flatten()
        };
        of_port
            .or_else(|| event_refusal(inner, inner_arguments))
            .or_else(|| upgrade_refusal(&self.context, command, arguments))
    }

    pub(super) fn queue_or_run(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: Vec<Bytes>,
    ) {
        // MONITOR shows a command of a transaction when it is queued.
        let (context, caller, database) = (&self.context, &self.login.caller, self.database);
        self.recorder
            .observe(context, caller, database, mark.slot, command, &arguments);
        if touches(command, self.settings(), &self.client)
            && self.is_for_own_shard(command, &arguments)
        {
            for key in command.keys_of(&arguments) {
                self.context.registry().samples.add(self.database, key);
            }
        }
        if self.transaction.is_open() && is_queued(command.route) {
            return self.queue(mark, command, arguments);
        }
        if let Some(arguments) = self.run_among_shards(mark, command, arguments) {
            // Keys are registered before they are read, or a write in between would not invalidate them.
            self.recipient.track(command, &arguments);
            self.run(mark, command, arguments);
        }
        // Only now: EXEC registers the keys of its commands while it runs.
        self.forget_caching(command);
    }

    /// CLIENT CACHING holds for one command or transaction.
    pub(super) fn forget_caching(&mut self, command: &Command) {
        if !self.transaction.is_open() && !command.is(Property::KeepsCaching) {
            self.recipient.tracking.forget_caching();
        }
    }

    fn run(&mut self, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
        match command.route {
            Route::Opcode(_)
                if self.settings().is_none()
                    && self
                        .reparse_for_own_opcode(mark, command, &arguments)
                        .is_some() => {}
            Route::Stateless | Route::Container => self.answer_without_state(mark, arguments),
            Route::Opcode(Opcode::Get) | Route::View => self.run_on_view(mark, arguments),
            Route::LogIfStoring if !has_store_option(&arguments) => {
                self.run_on_view(mark, arguments);
            }
            Route::BlockingIfAsked if has_block_option(&arguments) => {
                self.run_blocking(mark, command, self.single_call(arguments));
            }
            Route::BlockingIfAsked if !command.has(Flag::Write) => {
                self.run_on_view(mark, arguments);
            }
            Route::Blocking(_) | Route::Node(NodeCommand::Changes) => {
                self.run_blocking(mark, command, self.single_call(arguments));
            }
            Route::Pop(_) if self.is_pop(mark) => self.pop(mark, self.single_call(arguments)),
            Route::Opcode(_)
            | Route::Log
            | Route::LogIfStoring
            | Route::BlockingIfAsked
            | Route::Pop(_) => self.propose(mark, self.single_call(arguments)),
            Route::ViewThenLog => {
                let call = self.single_call(arguments);
                if self.context.writing_scripts.contains(&call) {
                    self.propose(mark, call);
                } else {
                    self.run_script(mark, call);
                }
            }
            Route::Staged => self.store(mark, self.single_call(arguments)),
            Route::Direct(direct) => self.run_directly(mark, command, direct, arguments),
            // MULTI does not wait for earlier commands, so a transaction can be pipelined. WATCH and
            // EXEC order their own steps.
            Route::Node(NodeCommand::Transaction(control)) => {
                self.control_transaction(mark, command, control, &arguments);
            }
            Route::Node(node @ NodeCommand::Subscribe(_)) => {
                self.start_subscribing(mark, command, node, arguments);
            }
            Route::Node(node) if may_trail(node) => self.trail(mark, move |session| {
                let reply = session.node_command(mark, command, node, arguments);
                session.spawn(reply, move |session, reply| {
                    session.answer_work(mark, reply);
                });
            }),
            Route::Node(NodeCommand::Server(ServerCommand::ConfigSet)) => {
                self.configure(mark, command, arguments);
            }
            Route::Node(NodeCommand::Server(ServerCommand::Sync)) => {
                self.after_earlier(mark, move |session| session.start_rdb(mark));
            }
            // It may change the connection or report on it, so the earlier commands finish first.
            Route::Node(node) => self.after_earlier(mark, move |session| {
                let reply = session.node_command(mark, command, node, arguments);
                session.reply_alone(mark, reply, Self::answer_work);
            }),
        }
    }

    fn run_directly(
        &mut self,
        mark: Mark,
        command: &'static Command,
        direct: DirectCommand,
        arguments: Vec<Bytes>,
    ) {
        match direct {
            DirectCommand::ChangeLibraries if self.is_cluster => {
                let (context, call) = (Arc::clone(&self.context), self.single_call(arguments));
                let changed = async move { change_libraries(&context, &call).await };
                self.reply_alone(mark, changed, Self::executed);
            }
            DirectCommand::ChangeLibraries => self.propose_alone(mark, self.single_call(arguments)),
            DirectCommand::DatabaseSize if self.is_cluster => {
                let size = self.node_call(command, arguments).own_size();
                self.reply_alone(mark, encoded(size, self.version), Self::answer_work);
            }
            DirectCommand::DatabaseSize => self.read(mark, Read::Size(self.database)),
            DirectCommand::Keys if self.is_cluster => {
                let keys = self.node_call(command, arguments).own_keys();
                self.reply_alone(mark, encoded(keys, self.version), Self::answer_work);
            }
            DirectCommand::Keys => {
                self.read(mark, Read::Keys(self.database, arguments[1].clone().into()));
            }
            DirectCommand::ObjectFrequency => {
                let (context, call) = (Arc::clone(&self.context), self.single_call(arguments));
                let frequency = async move { context.frequency(&call).await };
                self.reply_alone(mark, frequency, Self::answer);
            }
            DirectCommand::Once => {
                let (wrapped, words) = command.innermost(&arguments);
                let (key_count, database) = (words.len() - 1, self.database);
                let is_major = deletes_much(wrapped, key_count);
                if is_major {
                    audit_deletion(&self.context, &self.login, wrapped, key_count, database);
                }
                self.propose(Mark { is_major, ..mark }, self.single_call(arguments));
            }
            DirectCommand::Ping if self.only_receives() && arguments.len() <= 2 => {
                let text = arguments.get(1).cloned().unwrap_or_default();
                self.answer(mark, Ok(Reply::bulks(["pong".into(), text])));
            }
            DirectCommand::Ping => self.answer_without_state(mark, arguments),
            DirectCommand::Publish(topic) => self.publish(mark, command, topic, &arguments),
            DirectCommand::Scan => self.scan(mark, &arguments),
            // The commands in flight carry their database, so it need not wait for them.
            DirectCommand::Select => {
                let result =
                    arguments::database(&arguments[1]).map(|database| self.database = database);
                self.answer(mark, result.map(|()| Reply::ok()).map_err(Into::into));
            }
        }
    }

    pub(super) fn single_call(&self, arguments: Vec<Bytes>) -> Arc<Call> {
        self.call_of(Request::command(arguments, self.version))
    }

    fn answer_without_state(&mut self, mark: Mark, arguments: Vec<Bytes>) {
        let outcome = self.single_call(arguments).without_state();
        let reply = outcome.map_or_else(Reply::from, |outcome| outcome.reply);
        self.answer_read(mark, reply.encode(mark.version));
    }

    fn run_on_view(&mut self, mark: Mark, arguments: Vec<Bytes>) {
        self.read(mark, Read::Request(self.single_call(arguments)));
    }

    /// During an upgrade only the older opcodes work, also for connections that are not plain.
    fn reparse_for_own_opcode(
        &mut self,
        mark: Mark,
        command: &Command,
        arguments: &[Bytes],
    ) -> Option<()> {
        let sent = Reply::bulks(arguments.to_vec()).encode(self.version);
        match RespParser::new(RespLimits::LARGE).parse(&sent).ok()? {
            RespStep::Command { arguments, .. } => self.with_own_opcode(mark, command, arguments),
            RespStep::Incomplete { .. } => None,
        }
    }

    /// In RESP2, a subscriber cannot tell replies from messages.
    pub(super) fn only_receives(&self) -> bool {
        self.version == RespVersion::V2 && self.recipient.is_subscribed()
    }
}

/// Whether a subscriber may send the command in RESP2.
fn is_for_subscribers(route: Route) -> bool {
    matches!(
        route,
        Route::Direct(DirectCommand::Ping)
            | Route::Node(
                NodeCommand::Subscribe(_)
                    | NodeCommand::Unsubscribe(_)
                    | NodeCommand::Connection(ConnectionCommand::Quit | ConnectionCommand::Reset)
            )
    )
}

/// Whether an open transaction queues the command.
fn is_queued(route: Route) -> bool {
    match route {
        Route::Node(NodeCommand::Transaction(control)) => control == TransactionCommand::Unwatch,
        Route::Node(NodeCommand::Connection(
            ConnectionCommand::Quit | ConnectionCommand::Reset,
        )) => false,
        _ => true,
    }
}

/// A key or a pattern may look like the option too. That only costs a log entry.
fn has_store_option(arguments: &[Bytes]) -> bool {
    arguments
        .iter()
        .any(|argument| arguments::keyword(argument).starts_with(b"store"))
}

/// A key may look like the option too. Without the option, the handler does not ask to wait.
pub(super) fn has_block_option(arguments: &[Bytes]) -> bool {
    arguments
        .iter()
        .any(|argument| arguments::is(argument, "block"))
}

/// All arguments in one allocation: there may be a million.
pub(super) fn copied(arguments: RespArguments<'_>) -> Vec<Bytes> {
    let mut bytes = BytesMut::with_capacity(arguments.from(0).map(<[u8]>::len).sum());
    arguments
        .from(0)
        .map(|argument| {
            bytes.extend_from_slice(argument);
            bytes.split().freeze()
        })
        .collect()
}
