//! KELP.ONCE: a write and its reply under an id, so that a repetition only returns the reply.
//!
//! Replies are filed by period of the replicated clock. A lookup reads the current period and the one
//! before, and one range delete removes all older ones (docs/adr/0055).

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::arguments::{is, shown};
use crate::command::{Command, Property};
use crate::context::caught;
use crate::layout::{Global, join};
use crate::route::Route;
use crate::table::{Flag, Handler};
use crate::types::stream::has_block_option;
use crate::{Context, Direction, Error, Reply, Result, Span, Store};

/// A reply is kept for at least one period. That outlasts the retries of Redis clients, and a restart.
pub const PERIOD_MILLIS: u64 = 10 * 60_000;

/// Enough for a UUID with a long prefix.
const ID_BYTES_MAX: usize = 256;

/// The position of the wrapped command.
const WRAPPED: usize = 2;

/// The command that a call wraps, with its arguments. The arity of the call was checked.
pub fn wrapped(arguments: &[Bytes]) -> Result<(&'static Command, &[Bytes])> {
    if !(1..=ID_BYTES_MAX).contains(&arguments[1].len()) {
        return Err(Error::new(format!(
            "ERR an id has 1 to {ID_BYTES_MAX} bytes"
        )));
    }
    let arguments = &arguments[WRAPPED..];
    let command = Command::resolve(arguments)?;
    let blocks = match command.route {
        Route::BlockingIfAsked => has_block_option(&arguments[1..]),
        _ => command.has(Flag::Blocking),
    };
    let is_data = matches!(command.handler, Handler::Data(_));
    if !is_data || !command.may_write() || blocks || command.is(Property::WrapsCommand) {
        return Err(Error::new(format!(
            "ERR KELP.ONCE takes a write or a script that does not block, not '{}'",
            shown(&arguments[0])
        )));
    }
    Ok((command, arguments))
}

/// Whether `kelp.forget` would delete replies when the replicated clock shows `clock`.
pub fn has_old_replies(store: &dyn Store, clock: u64) -> Result<bool> {
    let first = store.scan(old_replies(clock), Direction::Forward).next();
    Ok(first.transpose()?.is_some())
}

/// The positions of the keys of the wrapped command.
pub(super) fn keys(arguments: &[Bytes]) -> Vec<usize> {
    let is_whole = arguments.len() > WRAPPED;
    let Some(Ok((command, wrapped))) = is_whole.then(|| wrapped(arguments)) else {
        return Vec::new();
    };
    let keys = command.keys_of(wrapped).into_iter();
    keys.filter_map(|key| arguments.element_offset(key))
        .collect()
}

pub(super) fn execute(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    context.check_known(&arguments[WRAPPED..])?;
    let (command, wrapped) = wrapped(arguments)?;
    let (user, database) = (context.user_id.to_be_bytes(), [context.database]);
    let key = |period: u64| {
        Global::Once.key(&[&period.to_be_bytes()[..], &user, &database, &arguments[1]].concat())
    };
    let (period, fingerprint) = (
        context.environment.clock / PERIOD_MILLIS,
        fingerprint(wrapped),
    );
    // A view does not know the user, and sends the command to the log.
    if context.environment.is_replicated {
        for period in period.saturating_sub(1)..=period {
            if let Some(row) = context.get(&key(period))? {
                return kept_reply(row, fingerprint);
            }
        }
    }
    if context.is_full && command.has(Flag::DenyOom) {
        return Err(Error::out_of_memory());
    }
    let had_changed_data = std::mem::take(&mut context.effects.has_changed_data);
    let reply = caught(context.call(command, wrapped))?;
    let is_postponed = !context.effects.has_changed_data && asks_for_repetition(&reply);
    context.effects.has_changed_data |= had_changed_data;
    if !is_postponed {
        let row = join(&[&fingerprint.to_be_bytes(), &reply.encode(context.version)]);
        context.put(key(period), row)?;
    }
    Ok(reply)
}

/// `kelp.forget`, which the leader sends.
pub(super) fn forget(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    context.delete_span(old_replies(context.environment.clock), u64::MAX)?;
    Ok(Reply::ok())
}

fn old_replies(clock: u64) -> Span {
    let first_kept = (clock / PERIOD_MILLIS).saturating_sub(1);
    Global::Once.key(&[])..Global::Once.key(&first_kept.to_be_bytes())
}

fn fingerprint(command: &[Bytes]) -> u64 {
    let name = xxh3_64_with_seed(&command[0].to_ascii_lowercase(), 0);
    let arguments = command[1..].iter();
    arguments.fold(name, |hash, argument| xxh3_64_with_seed(argument, hash))
}

fn kept_reply(mut row: Bytes, fingerprint: u64) -> Result<Reply> {
    if row.try_get_u64()? != fingerprint {
        return Err(Error::of(
            "ERR this id was used for another command; not executed",
        ));
    }
    Reply::decode(&mut row).ok_or(Error::Corrupt("reply of kelp.once"))
}

/// Whether the client is meant to load a script or to free memory, and then send the command again.
fn asks_for_repetition(reply: &Reply) -> bool {
    let Reply::Error(text) = reply else {
        return false;
    };
    let code = text.split(|byte| *byte == b' ').next().unwrap_or_default();
    is(code, "noscript") || is(code, "oom")
}
