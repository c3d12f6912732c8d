//! Decides where a command runs, from its row in the table and the state of the connection. Before
//! that, it must pass the check of rights.
//!
//! ```text
//! GET, SET, INCR ... on a plain connection   parsed in place, with opcodes of their own (keys)
//! Handler::Node                              on this node, after earlier commands (server)
//! Blocking                                   blocking
//! Write, or a script that has written        the log (writes)
//! MayWrite                                   on a view, then the log if it wrote
//! all others                                 on a view (reads)
//! ```

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kelp_redis::table::{self, Flag, Handler, Keys, Spec};
use kelp_redis::{Error, Reply, Request, arguments};
use kelp_wire::{RespArguments, RespLimits, RespParser, RespStep, RespVersion};

use super::audit::deletes_much;
use super::client::ReplyMode;
use super::{Call, Flow, KeyStart, Mark, Read, Session, Wait, guard};
use crate::observe::RequestKind;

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
            return Some(self.reject_http());
        }
        let mut found = table::find(name).filter(|spec| !spec.has(Flag::Internal));
        if self.has_failed_pipeline() {
            let mark = self.open(found, arguments, bytes);
            self.refuse_behind_failure(mark);
            return Some(Flow::Continue);
        }
        let plain = found.filter(|spec| spec.takes(arguments.len()) && self.is_plain());
        let first = arguments.get(1).unwrap_or_default();
        let mut checked = None;
        if !plain.is_some_and(|spec| self.is_surely_allowed(spec, first)) {
            let copy = copied(arguments);
            let allowed = match table::resolve(&copy) {
                Ok(spec) => {
                    found = Some(spec);
                    self.check(spec, &copy)?
                }
                Err(error) => Err(error),
            };
            if let Err(error) = allowed {
                let mut mark = self.open(found, arguments, bytes);
                mark.is_major = false;
                self.reject(mark, error);
                return Some(Flow::Continue);
            }
            checked = Some(copy);
        }
        let spec = found.expect("an unknown command is refused");
        if plain.is_some() {
            self.touch_in_place(spec, arguments);
            if spec.name == "get" && self.get_directly(spec, arguments).is_some() {
                return Some(Flow::Continue);
            }
        }
        let mark = self.open(found, arguments, bytes);
        if mark.is_major && !self.transaction.is_open() {
            self.audit_deletion(spec, arguments.len() - 1, self.database);
        }
        if plain.is_none() || self.with_own_opcode(mark, spec, arguments).is_none() {
            self.admit(mark, spec, checked.unwrap_or_else(|| copied(arguments)));
        }
        Some(Flow::Continue)
    }

    pub(super) fn call_of(&self, mut request: Request) -> Arc<Call> {
        request.is_disk_full = self.context.port.disk_space.refusal().is_some();
        Arc::new(Call {
            database: self.database,
            request,
            credential: self.gate.actor().credential,
        })
    }

    /// Whether nothing needs to see, queue or delay the connection's commands.
    fn is_plain(&self) -> bool {
        !self.transaction.is_open()
            && self.subscribed.bytes == 0
            && self.tracking.is_none()
            && self.reply_mode == ReplyMode::On
            && !self.is_observed()
            && self.context.registry().pause_left(true).is_none()
    }

    fn open(
        &mut self,
        spec: Option<&'static Spec>,
        arguments: RespArguments<'_>,
        bytes: usize,
    ) -> Mark {
        let has_key =
            spec.is_some_and(|spec| matches!(spec.keys, Keys::OneKey | Keys::Range(1, ..)));
        let mark = Mark {
            slot: self.slots.open(),
            spec,
            kind: spec.map_or(RequestKind::Other, |spec| self.kind_of(spec)),
            version: self.version,
            wait: Wait::Read,
            started: self.now(),
            bytes,
            held_bytes: self.memory_of(spec, arguments, bytes),
            key: KeyStart::of(arguments.get(1).filter(|_| has_key).unwrap_or_default()),
            is_major: spec.is_some_and(|spec| deletes_much(spec, arguments.len() - 1)),
        };
        (self.last_slot, self.repeatable) = (mark.slot, None);
        self.pass.last_command = spec;
        self.memory_use.in_flight_bytes += mark.held_bytes;
        if self.slots.len() == 1 {
            self.reply_clock.begin(mark.started);
        }
        if self.reply_mode != ReplyMode::On {
            self.slots.set_silent(mark.slot, true);
            if self.reply_mode == ReplyMode::Skip {
                self.reply_mode = ReplyMode::On;
            }
        }
        mark
    }

    /// The commands of a transaction count as one read or write, at EXEC.
    fn kind_of(&self, spec: &Spec) -> RequestKind {
        if self.transaction.is_open() {
            match spec.name {
                "exec" if self.transaction.may_write() => RequestKind::Write,
                "exec" => RequestKind::Read,
                _ => RequestKind::Other,
            }
        } else if may_write(spec) {
            RequestKind::Write
        } else if spec.has(Flag::ReadOnly) {
            RequestKind::Read
        } else {
            RequestKind::Other
        }
    }

    /// Refuses, delays, queues or runs a command.
    fn admit(&mut self, mark: Mark, spec: &'static Spec, arguments: Vec<Bytes>) {
        let name = spec.name;
        self.pass.last_command = Some(spec);
        if self.only_receives()
            && !(name.ends_with("subscribe") || matches!(name, "ping" | "quit" | "reset"))
        {
            let allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
            return self.reject(
                mark,
                Error::new(format!("ERR Can't execute '{name}': {allowed}")),
            );
        }
        if spec.has(Flag::DenyOom)
            && let Some(reason) = self.context.port.disk_space.refusal()
        {
            return self.reject(mark, Error::new(format!("OOM {reason}")));
        }
        if let Some(error) = self.cluster_refusal(spec, &arguments) {
            return self.reject(mark, error);
        }
        if let Some(error) = self.upgrade_refusal(spec, &arguments) {
            return self.reject(mark, error);
        }
        if self.is_paused(spec) {
            return self.wait_for_pause(mark, spec, arguments);
        }
        self.queue_or_run(mark, spec, arguments);
    }

    pub(super) fn queue_or_run(&mut self, mark: Mark, spec: &'static Spec, arguments: Vec<Bytes>) {
        let name = spec.name;
        self.observe(mark, spec, &arguments);
        self.touch(spec, &arguments);
        if self.transaction.is_open()
            && !matches!(
                name,
                "exec" | "discard" | "multi" | "watch" | "quit" | "reset"
            )
        {
            return self.queue(mark, spec, arguments);
        }
        self.track(spec, &arguments);
        self.run(mark, spec, arguments);
        self.forget_caching(spec);
    }

    fn run(&mut self, mark: Mark, spec: &'static Spec, arguments: Vec<Bytes>) {
        if self.settings().is_none()
            && self
                .reparse_for_own_opcode(mark, spec, &arguments)
                .is_some()
        {
            return;
        }
        match spec.name {
            "keys" | "dbsize" if self.is_cluster => self.list_own_slots(mark, spec, arguments),
            "function|delete" | "function|load" | "function|restore" if self.is_cluster => {
                self.change_libraries(mark, arguments);
            }
            "keys" => self.read(mark, Read::Keys(self.database, arguments[1].clone().into())),
            "multi" | "discard" | "unwatch" => {
                let result = self.control_transaction(spec.name);
                self.answer(mark, result);
            }
            "exec" => self.exec(mark),
            "object|freq" => {
                let (context, call) = (
                    Arc::clone(&self.context),
                    self.call_of(Request::command(arguments, self.version)),
                );
                self.alone(
                    mark,
                    async move { context.frequency(&call).await },
                    move |session, result| session.answer(mark, result),
                );
            }
            "watch" => self.watch(mark, spec, &arguments),
            "publish" | "spublish" => self.publish(mark, spec, &arguments),
            "subscribe" | "psubscribe" | "ssubscribe" => {
                self.start_subscribing(mark, spec, arguments);
            }
            "scan" => self.scan(mark, &arguments),
            "dbsize" => self.read(mark, Read::Size(self.database)),
            "select" => {
                let result =
                    arguments::database(&arguments[1]).map(|database| self.database = database);
                self.answer(mark, result.map(|()| Reply::ok()));
            }
            "ping" if self.only_receives() && arguments.len() <= 2 => {
                self.answer(
                    mark,
                    Ok(Reply::bulks([
                        "pong".into(),
                        arguments.get(1).cloned().unwrap_or_default(),
                    ])),
                );
            }
            _ if matches!(spec.handler, Handler::Node) => {
                self.after_earlier(mark, move |session| {
                    session.run_on_node(mark, spec, arguments);
                });
            }
            _ => self.run_on_state(
                mark,
                spec,
                self.call_of(Request::command(arguments, self.version)),
            ),
        }
    }

    fn run_on_node(&mut self, mark: Mark, spec: &'static Spec, arguments: Vec<Bytes>) {
        let reply = self.node_command(mark, spec, arguments);
        self.alone(mark, reply, move |session, reply| {
            session.answer_encoded(mark, reply);
        });
    }

    /// During an upgrade only the older opcodes work, also for connections that are not plain.
    fn reparse_for_own_opcode(
        &mut self,
        mark: Mark,
        spec: &Spec,
        arguments: &[Bytes],
    ) -> Option<()> {
        let encoded = Reply::bulks(arguments.to_vec()).encode(self.version);
        match RespParser::new(RespLimits::NODE).parse(&encoded).ok()? {
            RespStep::Command { arguments, .. } => self.with_own_opcode(mark, spec, arguments),
            RespStep::Incomplete { .. } => None,
        }
    }

    fn run_on_state(&mut self, mark: Mark, spec: &Spec, call: Arc<Call>) {
        if spec.has(Flag::Loading) && matches!(spec.group, "connection" | "server") {
            let reply = call
                .without_state()
                .map_or_else(Reply::from, |outcome| outcome.reply);
            self.answer_read(mark, reply.encode(mark.version));
        } else if spec.has(Flag::Blocking) && may_block(spec, &call.request.commands[0]) {
            let kind = RequestKind::Wait;
            let mark = Mark { kind, ..mark };
            self.after_earlier(mark, move |session| session.block(mark, call));
        } else if self.is_pop(mark) {
            self.pop(mark, call);
        } else if matches!(spec.group, "set" | "sorted-set") && spec.name.ends_with("store") {
            let context = Arc::clone(&self.context);
            self.alone(
                mark,
                async move { context.store(&call).await },
                move |session, result| session.executed(mark, result),
            );
        } else if (spec.has(Flag::Write) && !lacks_store(spec, &call.request.commands[0]))
            || spec.name == "time"
            || (spec.has(Flag::MayWrite) && self.context.writing_scripts.contains(&call))
        {
            self.propose(mark, call);
        } else if spec.has(Flag::MayWrite) {
            self.try_on_view(mark, call);
        } else {
            self.read(mark, Read::Request(call));
        }
    }

    /// In RESP2, a subscriber cannot tell replies from messages.
    pub(super) fn only_receives(&self) -> bool {
        self.version == RespVersion::V2 && self.subscribed.bytes > 0
    }
}

pub(super) fn may_write(spec: &Spec) -> bool {
    spec.has(Flag::Write) || (spec.has(Flag::MayWrite) && !spec.has(Flag::ReadOnly))
}

/// Whether it is a command that writes only with the option STORE, without that option.
fn lacks_store(spec: &Spec, arguments: &[Bytes]) -> bool {
    matches!(spec.name, "sort" | "georadius" | "georadiusbymember")
        && !arguments
            .iter()
            .any(|argument| arguments::keyword(argument).starts_with(b"store"))
}

/// Stream reads block only with an option.
fn may_block(spec: &Spec, arguments: &[Bytes]) -> bool {
    spec.group != "stream"
        || arguments
            .iter()
            .any(|argument| arguments::is(argument, "block"))
}

/// All arguments in one allocation: there may be a million.
fn copied(arguments: RespArguments<'_>) -> Vec<Bytes> {
    let mut bytes = BytesMut::with_capacity(arguments.from(0).map(<[u8]>::len).sum());
    arguments
        .from(0)
        .map(|argument| {
            bytes.extend_from_slice(argument);
            bytes.split().freeze()
        })
        .collect()
}
