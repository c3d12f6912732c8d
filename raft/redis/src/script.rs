//! Lua scripts and functions. A script is one command of the log, and every replica runs it.
//!
//! An error of the script keeps its earlier writes, as in Redis. An exceeded limit takes them back.

mod api;
mod cache;
mod calls;
mod convert;
mod engine;
mod functions;
mod header;
pub(crate) mod info;
mod libraries;
mod register;
mod result;
mod sources;
#[cfg(test)]
mod tests;
mod visible;

use bytes::Bytes;

use crate::arguments::{integer, is, shown};
use crate::command::Command;
use crate::route::DirectCommand;
use crate::table::{commands, help};
use crate::{Context, Environment, Error, Overlay, Reply, Result, Rules, Store};
use api::Access;
use cache::Digest;
pub(crate) use cache::RecentPrograms;
pub(crate) use calls::CallLog;
pub use calls::ScriptCalls;
use engine::Invocation;
pub(crate) use functions::put_libraries;
pub use functions::reply_if_in_effect;
use header::Flags;
use sources::Retention;

// Scripts and functions are shared, and run with the rights of the user who calls them. So a change
// of them needs write access to all keys.
commands! {
    Scripting:
    "eval" -3 [NoScript MayWrite] Counted(2): ReadWrite, ViewThenLog => eval(Access::Full), "2.6.0"
        "Runs a Lua script atomically." { declares_no_writes: source_forbids_writes };
    "eval_ro" -3 [NoScript ReadOnly MayWrite] Counted(2): Read, ViewThenLog => eval(Access::ReadOnly), "7.0.0"
        "Runs a Lua script that may not write.";
    "evalsha" -3 [NoScript MayWrite] Counted(2): ReadWrite, ViewThenLog => eval_stored(Access::Full), "2.6.0"
        "Runs a stored script." { declares_no_writes: stored_forbids_writes };
    "evalsha_ro" -3 [NoScript ReadOnly MayWrite] Counted(2): Read, ViewThenLog => eval_stored(Access::ReadOnly), "7.0.0"
        "Runs a stored script that may not write.";
    "fcall" -3 [NoScript MayWrite] Counted(2): ReadWrite, ViewThenLog => functions::call(Access::Full), "7.0.0"
        "Runs a function atomically." { declares_no_writes: functions::forbids_writes };
    "fcall_ro" -3 [NoScript ReadOnly MayWrite] Counted(2): Read, ViewThenLog => functions::call(Access::ReadOnly), "7.0.0"
        "Runs a function that has the flag no-writes.";
    "function" -2 [] NoKey, Container, "7.0.0"
        "Manages libraries of functions.";
    "function|delete" 3 [Write NoScript] NoKey: All Write, Direct(DirectCommand::ChangeLibraries) => functions::delete, "7.0.0"
        "Removes a library.";
    "function|dump" 2 [NoScript] NoKey, View => functions::dump, "7.0.0"
        "Returns all libraries as a payload for FUNCTION RESTORE.";
    "function|flush" -2 [Write NoScript] NoKey: All Write, Log => functions::flush, "7.0.0"
        "Removes all libraries.";
    "function|help" 2 [Loading; DescribesTable] NoKey, View => help, "7.0.0"
        "Lists the subcommands.";
    "function|kill" 2 [NoScript] NoKey, View => kill, "7.0.0"
        "Returns NOTBUSY, because the step limit ends a long function.";
    "function|list" -2 [NoScript] NoKey, View => functions::list, "7.0.0"
        "Describes the libraries.";
    "function|load" -3 [Write DenyOom NoScript] NoKey: All Write, Direct(DirectCommand::ChangeLibraries) => functions::load, "7.0.0"
        "Stores a library.";
    "function|restore" -3 [Write DenyOom NoScript] NoKey: All Write, Direct(DirectCommand::ChangeLibraries) => functions::restore, "7.0.0"
        "Stores the libraries of a payload.";
    "function|stats" 2 [NoScript] NoKey, View => functions::stats, "7.0.0"
        "Counts libraries and functions.";
    "script" -2 [] NoKey, Container, "2.6.0"
        "Manages stored scripts." { declares_no_writes: |_, _| true };
    "script|debug" 3 [NoScript] NoKey, View => debug, "3.2.0"
        "Accepts only NO, because there is no debugger.";
    "script|exists" -3 [NoScript] NoKey, View => exists, "2.6.0"
        "Returns whether scripts are stored.";
    "script|flush" -2 [NoScript MayWrite] NoKey: All Write, ViewThenLog => flush, "2.6.0"
        "Removes all stored scripts.";
    "script|help" 2 [Loading; DescribesTable] NoKey, View => help, "5.0.0"
        "Lists the subcommands.";
    "script|kill" 2 [NoScript] NoKey, View => kill, "2.6.0"
        "Returns NOTBUSY, because the step limit ends a long script.";
    "script|load" 3 [NoScript MayWrite] NoKey, ViewThenLog => load, "2.6.0"
        "Stores a script until SCRIPT FLUSH, and returns its SHA-1.";
    "script|show" 3 [NoScript] NoKey, View => show, "8.0.0"
        "Returns the source of a stored script." { rule: Rules::has_script_show };
}

/// Whether the command is SCRIPT, or calls a script or function with the flag `no-writes`.
pub fn declares_no_writes(store: &dyn Store, command: &[Bytes]) -> bool {
    let mut overlay = Overlay::default();
    let context = Context::new(store, &mut overlay, Environment::new(1, 1), 0);
    let row = command.first().and_then(|name| Command::find(name));
    let declares = row.and_then(|row| row.extras.declares_no_writes);
    declares.is_some_and(|declares| declares(&context, command))
}

/// The name by which EVALSHA calls a script.
pub fn script_name(source: &[u8]) -> String {
    Digest::of(source).to_string()
}

fn source_forbids_writes(_: &Context<'_>, arguments: &[Bytes]) -> bool {
    let flags = || header::script_flags(arguments.get(1)?).ok()?;
    flags().is_some_and(Flags::forbids_writes)
}

fn stored_forbids_writes(context: &Context<'_>, arguments: &[Bytes]) -> bool {
    let digest = arguments.get(1).and_then(|text| Digest::parse(text));
    let flags = digest.and_then(|digest| sources::find(context, digest).ok()??.flags);
    flags.is_some_and(Flags::forbids_writes)
}

fn eval(context: &mut Context<'_>, arguments: &[Bytes], access: Access) -> Result<Reply> {
    let invocation = Invocation::new(arguments, integer(&arguments[2])?, access)?;
    let program = sources::store(context, &arguments[1], Retention::Recent)?;
    engine::run_script(context, &program, &invocation)
}

fn eval_stored(context: &mut Context<'_>, arguments: &[Bytes], access: Access) -> Result<Reply> {
    let unknown = || Error::of("NOSCRIPT No matching script. Please use EVAL.");
    let digest = Digest::parse(&arguments[1]).ok_or_else(unknown)?;
    let invocation = Invocation::new(arguments, integer(&arguments[2])?, access)?;
    let program = sources::find(context, digest)?.ok_or_else(unknown)?;
    engine::run_script(context, &program, &invocation)
}

fn load(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let program = sources::store(context, &arguments[2], Retention::UntilFlush)?;
    Ok(Reply::bulk(program.digest.to_string()))
}

fn exists(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let replies = arguments[2..].iter().map(|text| match Digest::parse(text) {
        Some(digest) => sources::contains(context, digest).map(Reply::count),
        None => Ok(Reply::Integer(0)),
    });
    Reply::try_array(replies)
}

fn show(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let source = Digest::parse(&arguments[2]).map(|digest| sources::source(context, digest));
    let source = source.transpose()?.flatten();
    source
        .map(Reply::Bulk)
        .ok_or(Error::of("NOSCRIPT No matching script."))
}

fn flush(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if !is_flush_mode(&arguments[2..]) {
        return Err(Error::of("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    sources::clear(context).map(|()| Reply::ok())
}

fn kill(_: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    Err(Error::of("NOTBUSY No scripts in execution right now."))
}

fn debug(_: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    if is(&arguments[2], "no") {
        return Ok(Reply::ok());
    }
    Err(Error::new(format!(
        "ERR SCRIPT DEBUG {} is not supported",
        shown(&arguments[2])
    )))
}

fn is_flush_mode(options: &[Bytes]) -> bool {
    options.len() <= 1
        && options
            .iter()
            .all(|mode| is(mode, "sync") || is(mode, "async"))
}
