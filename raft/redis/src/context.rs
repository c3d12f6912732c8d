//! The execution of one request: its budget, time, randomness and events.

mod budget;
mod effects;
mod environment;
mod held;
mod options;
mod pages;
mod read;
mod records;
mod rights;
mod rows;

use std::cell::{Cell, RefCell};
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use kelp_seams::mutant;
use kelp_wire::RespVersion;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::acl::{Denial, Rights, ScriptRefusal};
use crate::command::Command;
use crate::script::{CallLog, RecentPrograms};
use crate::shard::SlotCheck;
use crate::table::{Flag, Handler, Spec};
use crate::{Class, Deadline, Error, Event, Overlay, Reply, Request, Result, Rules, Store};

use budget::Budget;
use effects::{ChangeEvents, Effects, check_records};
use held::Held;

pub use effects::{Blocked, ClaimWait, Outcome};
pub use environment::Environment;
pub use held::HELD_BYTES_MAX;
pub(crate) use pages::{PAGED_COUNT_MAX, PAGED_SET_FACTOR};
pub use read::{ReadCall, ReadOutcome};
pub(crate) use rows::{POINT_DELETES_MAX, ROW_WORK, SEEK_WORK, WRITE_WORK};

/// The work budget of a request. A unit is at most a byte of memory and a few nanoseconds, so this
/// reads about 4 million small elements or writes 400,000, in a second or two.
pub const WORK_MAX: u64 = 512 << 20;

/// The largest reply: a few million small elements.
pub const REPLY_BYTES_MAX: usize = 128 << 20;

/// A transaction copies a reply that is this many times shorter than what was read for it, because
/// it could keep all of that in memory.
const PINNED_FACTOR_MAX: usize = 2;

/// One running request.
pub struct Context<'a> {
    store: &'a dyn Store,
    overlay: &'a mut Overlay,
    pub(crate) environment: Environment,
    /// Those of the cluster's feature version.
    pub(crate) rules: Rules,
    /// The user whose ids KELP.ONCE sees.
    pub(crate) user_id: u32,
    pub(crate) database: u8,
    pub(crate) version: RespVersion,
    /// Whether the command runs within a transaction or a script, where nothing blocks.
    pub(crate) is_nested: bool,
    /// Whether commands with the flag `DenyOom` must be refused. Scripts check this themselves.
    pub(crate) is_full: bool,
    /// Whether the lookups of the running command are hits and misses: it reads, or is a GET.
    is_reading: bool,
    pub(crate) effects: Effects,
    saw_overdue: Cell<bool>,
    work: Cell<u64>,
    budget: Budget,
    held: Held,
    random_count: Cell<u64>,
    /// The short values that still share a buffer of the store.
    shared_count: Cell<u32>,
    changes: ChangeEvents,
    /// The size of the reply, if a single command has counted it.
    reply_bytes: Option<usize>,
    /// The rights of the user; `None` allows everything.
    pub(crate) rights: Option<&'a Rights>,
    denial: Option<Denial>,
    script_refusals: Vec<ScriptRefusal>,
    pub(crate) slots: Option<&'a SlotCheck>,
    /// See [`Request::listed_slots`].
    pub(crate) listed_slots: Option<Range<u16>>,
    /// Present if the request reports the calls of its scripts.
    pub(crate) script_calls: Option<Box<CallLog>>,
    /// The handlers that have begun. Only the reply of the first may go to the output.
    call_count: u8,
    /// Where the reply may be encoded, until a sink has taken it.
    output: Option<&'a mut BytesMut>,
}

impl<'a> Context<'a> {
    /// Starts a request in `database`. It sees the writes in `overlay` and adds its own.
    #[inline]
    pub fn new(
        store: &'a dyn Store,
        overlay: &'a mut Overlay,
        environment: Environment,
        database: u8,
    ) -> Self {
        overlay.begin();
        Self {
            store,
            overlay,
            environment,
            rules: Rules::NEWEST,
            user_id: 0,
            database,
            version: RespVersion::V2,
            is_nested: false,
            call_count: 0,
            is_full: environment.settings.is_full,
            is_reading: false,
            effects: Effects::default(),
            saw_overdue: Cell::new(false),
            work: Cell::new(0),
            budget: Budget::default(),
            held: Held::unlimited(),
            random_count: Cell::new(0),
            shared_count: Cell::new(0),
            changes: ChangeEvents::Listed,
            reply_bytes: None,
            rights: None,
            denial: None,
            script_refusals: Vec::new(),
            slots: None,
            listed_slots: None,
            script_calls: None,
            output: None,
        }
    }

    /// Sets the rules, which apply must do. The default is the newest:
    /// the result of a read is not replicated, so it need not equal that of an older binary.
    #[must_use]
    #[inline]
    pub fn with_rules(mut self, rules: Rules) -> Self {
        self.rules = rules;
        self
    }

    /// Names the user, which apply must do: each user has its own ids for KELP.ONCE.
    #[must_use]
    #[inline]
    pub fn of_user(mut self, user_id: u32) -> Self {
        self.user_id = user_id;
        self
    }

    /// Limits the bytes that the request may hold; see [`HELD_BYTES_MAX`]. Beyond that it is over budget.
    #[must_use]
    #[inline]
    pub fn with_held_bytes_max(mut self, bytes_max: usize) -> Self {
        self.held.bytes_max = bytes_max;
        self
    }

    /// Has `slots` follow the request, if the slot rule is enabled or is being checked.
    #[must_use]
    #[inline]
    pub fn with_slot_check(mut self, slots: Option<&'a SlotCheck>) -> Self {
        self.slots = slots;
        self
    }

    /// Leaves out `Event::Changed`, for a caller that reads [`Overlay::written_records`] instead.
    /// Those records have a complete head.
    #[must_use]
    #[inline]
    pub fn without_change_events(mut self) -> Self {
        self.changes = ChangeEvents::Omitted;
        self
    }

    /// Fails as for an unknown command, if the feature version is too low for this one.
    #[inline]
    pub(crate) fn check_known(&self, command: &[Bytes]) -> Result<()> {
        if self.rules.are_all() {
            return Ok(());
        }
        Command::unknown_under(command, self.rules).map_or(Ok(()), Err)
    }

    /// Like `execute`, with the rights of a user. They also apply to the commands of scripts, and
    /// listings show only the keys that the user may read.
    #[inline]
    pub fn execute_as(mut self, request: &Request, rights: Option<&'a Rights>) -> Result<Outcome> {
        self.rights = rights;
        self.execute_in_place(request)
    }

    /// Executes a request. The only errors are `Store` and `Corrupt`; all others become replies.
    #[inline]
    pub fn execute(mut self, request: &Request) -> Result<Outcome> {
        self.execute_in_place(request)
    }

    /// Like `execute`, for work that is not a client's request.
    pub fn run(mut self, work: impl FnOnce(&mut Self) -> Result<Reply>) -> Result<Outcome> {
        let result = work(&mut self);
        self.finish(result)
    }

    /// A context is large, so the calls below the public ones borrow it.
    fn execute_in_place(&mut self, request: &Request) -> Result<Outcome> {
        let result = self.run_request(request);
        self.finish(result)
    }

    fn finish(&mut self, result: Result<Reply>) -> Result<Outcome> {
        let result = caught(result);
        let is_over_budget = matches!(result, Err(Error::OverBudget));
        let needs_full_budget = is_over_budget && self.needs_full_budget();
        let reply = match result {
            Ok(reply) if self.reply_bytes.unwrap_or_else(|| reply.bytes()) <= REPLY_BYTES_MAX => reply,
            Ok(_) => self.abort(format!("ERR the reply is over {REPLY_BYTES_MAX} bytes; nothing was changed, ask for less").into()),
            Err(Error::OverBudget) if self.held.is_exceeded() => self.abort(format!("ERR the request needs over {} bytes for its writes, messages and reply; nothing was changed, split it into smaller ones", self.held.bytes_max).into()),
            Err(Error::OverBudget) => self.abort("ERR the command reads or writes too many elements; nothing was changed, split it into smaller ones".into()),
            Err(Error::Abort(text)) => self.abort(text),
            Err(error) => return Err(error),
        };
        match self.changes {
            ChangeEvents::Listed => self.effects.add_changes(self.overlay)?,
            ChangeEvents::Omitted => check_records(self.overlay)?,
        }
        let work = self.work.get().min(self.work_limit());
        Ok(Outcome {
            reply,
            events: std::mem::take(&mut self.effects.events),
            blocked: self.effects.blocked.take(),
            work,
            has_changed_data: self.effects.has_changed_data,
            needs_log: needs_full_budget
                || self.effects.has_written
                || self.effects.has_changed_data,
            saw_overdue: self.saw_overdue.get(),
            is_over_budget,
            denial: self.denial.take(),
            script_refusals: std::mem::take(&mut self.script_refusals),
            has_script_flushed: self.effects.has_script_flushed,
            endings: std::mem::take(&mut self.effects.endings),
        })
    }

    /// Runs one command whose arity was checked by [`crate::table::resolve`].
    pub(crate) fn call(&mut self, spec: &Spec, arguments: &[Bytes]) -> Result<Reply> {
        let work = |argument: &Bytes| ROW_WORK + argument.len() as u64;
        self.charge(arguments.iter().map(work).sum())?;
        if self.is_nested && self.environment.is_replicated && spec.describes_table() {
            return Err(Error::of(
                "ERR COMMAND and HELP are not allowed in a transaction that may write",
            ));
        }
        let command = spec.command();
        self.held.start_command(command);
        self.call_count = self.call_count.saturating_add(1);
        if let Some(slots) = self.slots {
            slots.enter(command, arguments);
        }
        self.is_reading =
            command.has(Flag::ReadOnly) || matches!(spec.name, "getdel" | "getex" | "getset");
        match spec.handler {
            Handler::Data(handler) => handler(self, arguments),
            // COMMAND is the only container that works without a subcommand.
            Handler::Container => crate::server::describe::info(self, arguments),
            Handler::Node => Err(Error::of(
                "ERR This Redis command is not allowed from script",
            )),
        }
    }

    /// Charges work that is not a read or write of rows. Call it before allocating or looping.
    #[inline]
    pub(crate) fn charge(&self, work: u64) -> Result<()> {
        self.work.set(self.work.get().saturating_add(work));
        if self.work.get() > self.work_limit() {
            Err(Error::OverBudget)
        } else {
            Ok(())
        }
    }

    /// Fails now if `count` steps of at least `work` each would exceed the budget later, so that other
    /// writes do not wait for a request that cannot succeed. It charges nothing otherwise.
    pub(crate) fn require(&self, count: u64, work: u64) -> Result<()> {
        let work = count.saturating_mul(work);
        if self.work.get().saturating_add(work) > self.work_limit() {
            return self.charge(work);
        }
        Ok(())
    }

    fn check_held(&self) -> Result<()> {
        self.held.check(self.overlay.written_bytes())
    }

    /// The work that was charged so far.
    pub(crate) fn work(&self) -> u64 {
        self.work.get()
    }

    pub(crate) fn recent_programs(&self) -> &RefCell<RecentPrograms> {
        &self.overlay.recent_programs
    }

    /// The next of a sequence of numbers that is equal on all replicas.
    pub(crate) fn random(&self) -> u64 {
        let count = self.random_count.replace(self.random_count.get() + 1);
        let input = [count, self.environment.seed].map(u64::to_be_bytes);
        xxh3_64_with_seed(input.as_flattened(), 0)
    }

    /// The time of the request.
    pub(crate) fn unix_millis(&self) -> u64 {
        self.unix_of(Deadline::Clock(self.environment.asked_at))
    }

    /// A deadline in Unix milliseconds.
    pub(crate) fn unix_of(&self, deadline: Deadline) -> u64 {
        match deadline {
            Deadline::Clock(clock) => clock.saturating_add_signed(self.environment.unix_offset),
            Deadline::Date(date) => date,
        }
    }

    /// Whether something with this deadline has expired in the state.
    pub(crate) fn has_passed(&self, deadline: Deadline) -> bool {
        let date = self.unix_of(deadline);
        let has_passed = date <= self.unix_of(Deadline::Clock(self.environment.clock));
        if !has_passed && date <= self.unix_millis() {
            self.saw_overdue.set(true);
        }
        has_passed
    }

    /// Whether a key with this deadline, or without one, has expired.
    pub(crate) fn has_expired(&self, deadline: Option<Deadline>) -> bool {
        deadline.is_some_and(|deadline| self.has_passed(deadline))
    }

    /// Sends a keyspace notification for a key of the current database, if its class is enabled.
    pub(crate) fn notify(&mut self, class: Class, name: &'static str, key: &[u8]) {
        let (settings, events) = (&self.environment.settings, &mut self.effects.events);
        if !settings.notifies(class) {
            return;
        }
        let first = events.len();
        settings.notify(class, name, self.database, key, events);
        self.held.add_events(&events[first..]);
    }

    pub(crate) fn emit(&mut self, event: Event) -> Result<()> {
        self.effects.has_changed_data = true;
        self.held.add_events(std::slice::from_ref(&event));
        self.effects.events.push(event);
        self.charge(4 * ROW_WORK)?;
        self.check_held()
    }

    /// Makes the command wait, unless it is nested. Its handler returns the reply for a timeout.
    pub(crate) fn block(&mut self, blocked: Blocked) {
        if !self.is_nested {
            self.effects.blocked = Some(blocked);
        }
    }

    /// Runs `work` in another database.
    pub(crate) fn in_database<T>(&mut self, database: u8, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = std::mem::replace(&mut self.database, database);
        let result = work(self);
        self.database = before;
        result
    }

    /// Runs `work`, whose writes a read on a view may drop, such as removing expired fields.
    pub(crate) fn housekeeping<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = (self.effects.has_written, self.effects.has_changed_data);
        let result = work(self);
        (self.effects.has_written, self.effects.has_changed_data) = before;
        result
    }

    fn run_request(&mut self, request: &Request) -> Result<Reply> {
        if let Some(rights) = self.rights {
            self.check_rights(rights, request)?;
        }
        if let Some(slots) = self.slots {
            slots.begin(self.database, &self.request_to_check(request))?;
        }
        self.version = request.version;
        self.is_nested = request.is_transaction;
        self.is_full |= request.is_disk_full;
        for watch in &request.watches {
            let found = self.in_database(watch.database, |context| context.head(&watch.key))?;
            if mutant!("watch_only_existence") && found.is_some() && watch.revision > 0 {
                continue;
            }
            if found.map_or(0, |value| value.revision) != watch.revision {
                return Ok(Reply::NullArray);
            }
        }
        let adds_data = |command: &Vec<Bytes>| {
            self.resolve(command)
                .is_ok_and(|spec| spec.has(Flag::DenyOom))
        };
        if self.is_full && request.commands.iter().any(adds_data) {
            let error = Error::out_of_memory();
            return Err(if request.is_transaction {
                error.discarding()
            } else {
                error
            });
        }
        self.listed_slots.clone_from(&request.listed_slots);
        self.script_calls = request.reports_calls.then(Box::default);
        let reply = self.run_commands(request)?;
        let Some(calls) = self.script_calls.take() else {
            return Ok(reply);
        };
        self.reply_bytes = None;
        Ok(calls.add_to(reply))
    }

    #[inline]
    fn run_commands(&mut self, request: &Request) -> Result<Reply> {
        match &request.commands[..] {
            [command] if !request.is_transaction => {
                let (reply, bytes) = self.run_command(command)?;
                self.reply_bytes = Some(bytes);
                Ok(reply)
            }
            commands => Reply::try_array(commands.iter().map(|each| Ok(self.run_command(each)?.0))),
        }
    }

    /// Runs a command whose reply is held until the request ends. Returns it with its size.
    #[inline]
    fn run_command(&mut self, command: &[Bytes]) -> Result<(Reply, usize)> {
        let (spec, work_before) = (self.resolve(command), self.work());
        let mut reply = caught(spec.and_then(|spec| self.call(spec, command)))?;
        let bytes = reply.bytes();
        if self.is_nested && self.held.read_bytes() / PINNED_FACTOR_MAX > bytes {
            reply.detach();
        }
        if self.is_nested {
            self.keep_reply(bytes, self.work() - work_before);
            self.release_finished();
        }
        self.held.add_reply(bytes);
        self.check_held()?;
        Ok((reply, bytes))
    }

    fn resolve(&self, command: &[Bytes]) -> Result<&'static Spec> {
        self.check_known(command)?;
        Command::resolve_any(command).map(|command| &command.spec)
    }

    fn abort(&mut self, text: Bytes) -> Reply {
        self.overlay.roll_back();
        self.effects = Effects::default();
        Reply::Error(text)
    }
}

/// Turns an error reply into a value.
pub(crate) fn caught(result: Result<Reply>) -> Result<Reply> {
    match result {
        Err(Error::Reply(text)) => Ok(Reply::Error(text)),
        other => other,
    }
}
