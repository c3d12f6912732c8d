//! The library `redis` or `server`, and the global variables of scripts, functions and libraries.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use kelp_lua::{self as lua, Host, Id, Value, Vm, truncate};
use kelp_wire::RespVersion;

use super::cache::Digest;
use super::convert::{error_table, record, to_arguments, to_value};
use super::register::{self, Registry};
use super::visible::{asks_for_help, find, is_refused};
use crate::command::{Command, Property};
use crate::context::caught;
use crate::route::{DirectCommand, Route};
use crate::table::Flag;
use crate::types::stream::has_block_option;
use crate::{Context, Error, Reply, Result};

/// The steps of `redis.call`, besides the work that the command charges.
const CALL_STEPS: usize = 20;
const ARGUMENT_STEPS: usize = 6;
/// Finding the shortest digits of a fraction or a large number takes up to a microsecond.
const DIGITS_STEPS: usize = 40;
/// Whole numbers up to this are formatted as integers, which is fast.
const INTEGER_MAX: f64 = 1e18;
pub(super) const VERSION: (&str, i64) = ("7.4.0", 0x07_04_00);
/// The version of Valkey whose commands scripts can call.
const VALKEY_VERSION: (&str, i64) = ("9.1.0", 0x09_01_00);

type HostFunction = fn(&ScriptHost<'_, '_>, &mut Vm<'_>) -> lua::Result;

/// Bits for the kinds of code that see a function.
const SCRIPT: u8 = 1;
const FUNCTION: u8 = 2;
const LIBRARY: u8 = 4;
const RUNNING: u8 = SCRIPT | FUNCTION;

const FUNCTIONS: &[(&str, u8, HostFunction)] = &[
    // It comes first, and is the `__index` metamethod of the globals.
    ("", 0, missing_global),
    ("call", RUNNING, |host, vm| call(host, vm, true)),
    ("pcall", RUNNING, |host, vm| call(host, vm, false)),
    ("error_reply", RUNNING, |_, vm| make_reply(vm, true)),
    ("status_reply", RUNNING, |_, vm| make_reply(vm, false)),
    ("sha1hex", RUNNING, sha1_hex),
    ("setresp", RUNNING, set_protocol),
    ("set_repl", RUNNING, set_replication),
    ("acl_check_cmd", RUNNING, check_command),
    ("log", RUNNING | LIBRARY, log),
    ("replicate_commands", SCRIPT, |_, vm| vm.push(true)),
    ("breakpoint", SCRIPT, |_, vm| vm.push(false)),
    ("debug", SCRIPT, |_, _| Ok(())),
    ("register_function", LIBRARY, register::register),
];

const CONSTANTS: &[(&str, i64)] = &[
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
    ("REDIS_VERSION_NUM", VERSION.1),
];

/// The names that Lua code sees. One more name can change the steps of a lookup and the result of
/// `tostring`, so each edition has its own interpreter and checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edition {
    Redis7,
    /// Adds `server` with the constants of Valkey, and the marked arrays of `cjson`.
    Redis8AndValkey,
}

impl Edition {
    pub(super) fn of(context: &Context<'_>) -> Self {
        if context.rules.has_valkey_lua_names() {
            Self::Redis8AndValkey
        } else {
            Self::Redis7
        }
    }
}

/// The tables of global variables besides the default one, which scripts use.
pub(super) struct Globals {
    pub(super) function: Id,
    /// For the top level of a library.
    pub(super) library: Id,
}

impl Globals {
    pub(super) fn install(vm: &mut Vm<'_>, edition: Edition) -> lua::Result<Self> {
        let (script, function, library) =
            (vm.globals(), vm.table(Vec::new())?, vm.table(Vec::new())?);
        let mut cursor = 0;
        while let Some((name, value)) = vm.next(script, &mut cursor) {
            vm.set(function, name, value)?;
        }
        vm.set_field(function, "_G", Value::Table(function))?;
        vm.set_field(script, "KEYS", false.into())?;
        vm.set_field(script, "ARGV", false.into())?;
        let (strict, handler) = (vm.table(Vec::new())?, vm.host_function(0)?);
        vm.set_field(strict, "__index", handler)?;
        for (globals, kind) in [(script, SCRIPT), (function, FUNCTION), (library, LIBRARY)] {
            let redis = redis_table(vm, kind)?;
            vm.set_metatable(redis, (kind == LIBRARY).then_some(strict))?;
            vm.set_field(globals, "redis", Value::Table(redis))?;
            if edition == Edition::Redis8AndValkey {
                add_valkey_constants(vm, redis)?;
                vm.set_field(globals, "server", Value::Table(redis))?;
            }
            vm.set_metatable(globals, Some(strict))?;
        }
        if edition == Edition::Redis8AndValkey {
            vm.install_marked_json_arrays()?;
        }
        Ok(Self { function, library })
    }
}

fn redis_table(vm: &mut Vm<'_>, kind: u8) -> lua::Result<Id> {
    let redis = vm.table(Vec::new())?;
    for (index, (name, kinds, _)) in FUNCTIONS.iter().enumerate() {
        if kinds & kind != 0 {
            let function = vm.host_function(index)?;
            vm.set_field(redis, name, function)?;
        }
    }
    for (name, number) in CONSTANTS {
        vm.set_field(redis, name, (*number).into())?;
    }
    let version = vm.string(VERSION.0)?;
    vm.set_field(redis, "REDIS_VERSION", version)?;
    Ok(redis)
}

fn add_valkey_constants(vm: &mut Vm<'_>, table: Id) -> lua::Result {
    let (name, version) = (vm.string("valkey")?, vm.string(VALKEY_VERSION.0)?);
    vm.set_field(table, "SERVER_NAME", name)?;
    vm.set_field(table, "VALKEY_VERSION", version)?;
    vm.set_field(table, "VALKEY_VERSION_NUM", VALKEY_VERSION.1.into())
}

/// The commands that a script may call.
#[derive(Clone, Copy)]
pub(super) enum Access {
    ReadOnly,
    /// The store is full. After its first write the script may finish without restriction.
    NoGrowth,
    Full,
}

/// Connects one run to its request.
pub(super) struct ScriptHost<'c, 'a> {
    context: RefCell<&'c mut Context<'a>>,
    access: Cell<Access>,
    /// Present while the top level of a library runs.
    pub(super) registry: RefCell<Option<Registry>>,
    /// The cause of [`lua::Error::Host`].
    pub(super) failure: Cell<Option<Error>>,
    pub(super) is_in_command: Cell<bool>,
    has_called: Cell<bool>,
}

impl Host for ScriptHost<'_, '_> {
    fn call(&self, vm: &mut Vm<'_>, index: usize) -> lua::Result {
        FUNCTIONS[index].2(self, vm)
    }
}

impl<'c, 'a> ScriptHost<'c, 'a> {
    pub(super) fn new(context: &'c mut Context<'a>, access: Access) -> Self {
        Self {
            context: RefCell::new(context),
            access: Cell::new(access),
            registry: RefCell::new(None),
            failure: Cell::new(None),
            is_in_command: Cell::new(false),
            has_called: Cell::new(false),
        }
    }

    pub(super) fn edition(&self) -> Edition {
        Edition::of(&self.context.borrow())
    }

    pub(super) fn version(&self) -> RespVersion {
        self.context.borrow().version
    }

    /// Whether the run has only set options of `cjson`, which it must have meant for later runs.
    pub(super) fn has_only_set_options(&self, vm: &Vm<'_>) -> bool {
        !self.has_called.get()
            && vm.has_unused_json_options()
            && self.context.borrow().rules.refuses_unused_json_options()
    }

    /// Ends the run with an error that the script cannot catch.
    pub(super) fn fail(&self, error: Error) -> lua::Error {
        self.failure.set(Some(error));
        lua::Error::Host
    }

    /// Charges the memory of the script's reply, which its request holds after the run.
    pub(super) fn charge_reply(&self, bytes: usize) -> lua::Result {
        let context = self.context.borrow();
        if !context.rules.charges_script_replies() {
            return Ok(());
        }
        context
            .charge(bytes as u64)
            .map_err(|error| self.fail(error))
    }

    fn execute(&self, arguments: &[Bytes]) -> Result<Reply> {
        let refusal = || Error::of("ERR This Redis command is not allowed from script");
        let found = find(&self.context.borrow(), arguments);
        let row = match found {
            Some(row) => row,
            None if is_refused(&arguments[0]) || asks_for_help(arguments) => return Err(refusal()),
            None => return Err(Error::of("ERR Unknown Redis command called from script")),
        };
        if !row.takes(arguments.len()) {
            return Err(Error::of(
                "ERR Wrong number of args calling Redis command from script",
            ));
        }
        if row.has(Flag::NoScript) {
            return Err(refusal());
        }
        self.context.borrow_mut().check_in_script(row, arguments)?;
        match self.access.get() {
            Access::ReadOnly if row.has(Flag::Write) || writes_in_redis(row) => {
                return Err(Error::of(
                    "ERR Write commands are not allowed from read-only scripts.",
                ));
            }
            Access::NoGrowth if row.has(Flag::DenyOom) => return Err(Error::out_of_memory()),
            Access::NoGrowth if row.has(Flag::Write) => self.access.set(Access::Full),
            _ => {}
        }
        if let Some(substitute) = row.extras.in_script {
            return substitute(&self.context.borrow(), arguments);
        }
        if row.route == Route::BlockingIfAsked && has_block_option(&arguments[1..]) {
            return Err(Error::new(format!(
                "ERR {} command is not allowed with BLOCK option from scripts",
                row.name
            )));
        }
        let mut context = self.context.borrow_mut();
        if let Some(slots) = context.slots {
            slots.add_call(context.database, row, &context.command_to_check(arguments))?;
        }
        let database = context.database;
        if let Some(calls) = &mut context.script_calls {
            calls.add(database, arguments);
        }
        let reply = context.call(row, arguments);
        context.release_finished();
        let reply = reply?;
        context.effects.has_script_flushed |= row.replaces_database();
        Ok(reply)
    }
}

/// Whether Redis refuses the command in a read-only script, although it changes no key.
fn writes_in_redis(command: &Command) -> bool {
    command.is(Property::WritesInRedis)
        || matches!(command.route, Route::Direct(DirectCommand::Publish(_)))
}

/// The arguments of the running function as a command, or why they are none.
fn command(vm: &Vm<'_>) -> lua::Result<std::result::Result<Vec<Bytes>, &'static str>> {
    let values = vm.arguments();
    let is_slow = |value: &&Value| match value {
        Value::Number(number) => number.fract() != 0.0 || number.abs() > INTEGER_MAX,
        _ => false,
    };
    let slow_count = values.iter().filter(is_slow).count();
    vm.charge(CALL_STEPS + ARGUMENT_STEPS * values.len() + DIGITS_STEPS * slow_count)?;
    let arguments = to_arguments(vm, values);
    Ok(if values.is_empty() {
        Err("Please specify at least one argument for this redis lib call")
    } else if arguments.len() < values.len() {
        Err("Lua redis lib command arguments must be strings or integers")
    } else {
        Ok(arguments)
    })
}

fn call(host: &ScriptHost<'_, '_>, vm: &mut Vm<'_>, raises: bool) -> lua::Result {
    let arguments = command(vm)?.map_err(|problem| Error::new(format!("ERR {problem}")));
    host.is_in_command.set(true);
    host.has_called.set(true);
    let result = caught(arguments.and_then(|arguments| host.execute(&arguments)));
    host.is_in_command.set(false);
    let reply = result.map_err(|error| host.fail(error))?;
    let value = to_value(vm, &reply, host.version())?;
    if raises && matches!(reply, Reply::Error(_)) {
        return Err(lua::Error::Raised(value));
    }
    vm.push(value)
}

/// Raises an error with the code `ERR`.
pub(super) fn raise(vm: &mut Vm<'_>, message: &str) -> lua::Result {
    let table = error_table(vm, format!("ERR {message}").as_bytes())?;
    Err(lua::Error::Raised(table))
}

fn missing_global(_: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    const START: &[u8] = b"Script attempted to access nonexistent global variable '";
    Err(match vm.to_text(vm.argument(2)) {
        Some(name) => vm.error([START, &name, b"'"].concat()),
        None => vm.error("Second argument to luaProtectedTableError must be a string or number"),
    })
}

fn make_reply(vm: &mut Vm<'_>, is_error: bool) -> lua::Result {
    let table = match *vm.arguments() {
        [Value::String(string)] if is_error => {
            let text = vm.text(string).clone();
            error_table(vm, text.strip_prefix(b"-").unwrap_or(&text))
        }
        [status @ Value::String(_)] => record(vm, &[("ok", status)]),
        _ => error_table(vm, b"ERR wrong number or type of arguments"),
    }?;
    vm.push(table)
}

fn sha1_hex(_: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    let [value] = *vm.arguments() else {
        return raise(vm, "wrong number of arguments");
    };
    let text = vm.to_text(value).unwrap_or_default();
    vm.charge(80 + text.len() / 4)?;
    vm.push_string(Digest::of(&text).to_string())
}

/// The number of arguments, and the first one as an integer.
fn first_integer(vm: &Vm<'_>) -> (usize, Option<i64>) {
    let first = vm.to_number(vm.argument(1));
    (vm.arguments().len(), first.map(truncate))
}

fn set_protocol(host: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    host.context.borrow_mut().version = match first_integer(vm) {
        (1, Some(2)) => RespVersion::V2,
        (1, Some(3)) => RespVersion::V3,
        (1, _) => return raise(vm, "RESP version must be 2 or 3."),
        _ => return raise(vm, "redis.setresp() requires one argument."),
    };
    Ok(())
}

/// Every write is replicated, whatever the script asks for.
fn set_replication(_: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    match first_integer(vm) {
        (1, None | Some(0..=3)) => Ok(()),
        (1, _) => raise(
            vm,
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ),
        _ => raise(vm, "redis.set_repl() requires one argument."),
    }
}

/// The rows of the node's commands may differ between replicas, so only a user with all rights is
/// said to have them. Another user gets an error, and below feature version 22 `false`.
fn check_command(host: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    let arguments = match command(vm)? {
        Ok(arguments) => arguments,
        Err(problem) => return raise(vm, problem),
    };
    let rights = host.context.borrow().rights;
    let rights = rights.filter(|rights| !rights.are_all());
    let found = find(&host.context.borrow(), &arguments);
    let refuses_invalid = host.context.borrow().rules.refuses_invalid_acl_checks();
    match found {
        Some(row) if rights.is_some() && row.takes(arguments.len()) => {
            let missing = host.context.borrow().missing_right(row, &arguments);
            vm.push(missing.map_err(|error| host.fail(error))?.is_none())
        }
        Some(_) if rights.is_some() && refuses_invalid => {
            raise(vm, "Wrong number of args for redis.acl_check_cmd()")
        }
        Some(_) => vm.push(rights.is_none()),
        None if is_refused(&arguments[0]) && rights.is_some() && refuses_invalid => raise(
            vm,
            "redis.acl_check_cmd() cannot check a command that scripts cannot call",
        ),
        None if is_refused(&arguments[0]) => vm.push(rights.is_none()),
        None => raise(vm, "Invalid command passed to redis.acl_check_cmd()"),
    }
}

/// Each replica logs the message. That may not depend on the node's log level, so nothing is charged.
fn log(_: &ScriptHost<'_, '_>, vm: &mut Vm<'_>) -> lua::Result {
    match first_integer(vm) {
        (..2, _) => raise(vm, "redis.log() requires two arguments or more."),
        (_, None) => raise(vm, "First argument must be a number (log level)."),
        (_, Some(0 | 1)) => {
            tracing::debug!(text = ?logged_text(vm), "a script logs");
            Ok(())
        }
        (_, Some(2 | 3)) => {
            tracing::info!(text = ?logged_text(vm), "a script logs");
            Ok(())
        }
        _ => raise(vm, "Invalid debug level."),
    }
}

/// The start of the strings and numbers behind the level.
fn logged_text(vm: &Vm<'_>) -> String {
    const BYTES_MAX: usize = 1_024;
    let mut bytes = Vec::new();
    for value in vm.arguments().iter().skip(1).take(BYTES_MAX) {
        match *value {
            Value::String(id) => {
                bytes.extend(
                    vm.text(id)
                        .iter()
                        .take(BYTES_MAX.saturating_sub(bytes.len())),
                );
            }
            // `Vm::to_text` would count steps.
            Value::Number(number) if bytes.len() < BYTES_MAX => {
                bytes.extend(number.to_string().bytes());
            }
            _ => continue,
        }
        bytes.push(b' ');
    }
    String::from_utf8_lossy(bytes.trim_ascii_end()).into_owned()
}
