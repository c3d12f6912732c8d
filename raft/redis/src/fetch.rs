//! Reads the rows that a request is likely to need, so that they are cached when it is executed.
//!
//! These are the records of its keys, the members that it names and the ends of the lists that it
//! pops. Only a script is executed, because nothing else shows which keys it reads.

use bytes::Bytes;

use crate::arguments::is;
use crate::collection::Collection;
use crate::command::{Command, Group};
use crate::context::caught;
use crate::layout::StackKey;
use crate::number::parse_float;
use crate::route::Route;
use crate::table::Keys;
use crate::types::{list, sorted_set};
use crate::{Context, Kind, Outcome, Reply, Request, Result, Value};

impl Context<'_> {
    /// Fetches for `request`. The caller must drop the overlay; of the outcome only the work counts.
    pub fn fetch(self, request: &Request) -> Result<Outcome> {
        self.run(|context| {
            (context.version, context.is_nested) = (request.version, request.is_transaction);
            for watch in &request.watches {
                context.get(&StackKey::of_record(watch.database, &watch.key))?;
            }
            for arguments in &request.commands {
                if let Ok(command) = Command::resolve_any(arguments) {
                    fetch_command(context, command, arguments)?;
                }
            }
            Ok(Reply::Null)
        })
    }
}

fn fetch_command(context: &mut Context<'_>, command: &Command, arguments: &[Bytes]) -> Result<()> {
    let is_script = command.group == Group::Scripting && matches!(command.keys, Keys::Counted(_));
    if is_script {
        return caught(context.call(command, arguments)).map(drop);
    }
    if let Some(database) = command.selected_database(arguments) {
        context.database = database;
    }
    for key in command.keys_of(arguments) {
        if let Some(collection) = open_if_large(context, key)? {
            fetch_elements(context, collection, command, arguments)?;
        }
    }
    Ok(())
}

/// Reads a record, and returns its collection if that has elements outside the record. Unlike a
/// lookup, it removes nothing that has expired.
fn open_if_large(context: &Context<'_>, key: &Bytes) -> Result<Option<Collection>> {
    let Some(record) = context.get(&StackKey::of_record(context.database, key))? else {
        return Ok(None);
    };
    let kind = record.first().and_then(|number| Kind::from_number(*number));
    if matches!(kind, None | Some(Kind::String)) {
        return Ok(None);
    }
    let value = Value::decode(record)?;
    if Collection::rows_of(context.database, key, &value)?.is_none() {
        return Ok(None);
    }
    Collection::decode(context, key, value).map(Some)
}

fn fetch_elements(
    context: &Context<'_>,
    collection: Collection,
    command: &Command,
    arguments: &[Bytes],
) -> Result<()> {
    match (collection.kind, command.route) {
        (Kind::SortedSet, _) if matches!(command.name, "zadd" | "zincrby" | "zrem") => {
            let (names, step) = named_members(command.name, arguments);
            let first = arguments.len() - names.len();
            (first..arguments.len()).step_by(step).try_for_each(|at| {
                let new = parse_float(&arguments[at - 1]).filter(|_| command.name == "zadd");
                sorted_set::fetch_pages(context, &collection, &arguments[at], new)
            })
        }
        (Kind::Hash | Kind::Set | Kind::SortedSet, _) => {
            let (names, step) = named_members(command.name, arguments);
            let mut names = names.iter().step_by(step);
            names.try_for_each(|name| collection.member(context, name).map(drop))
        }
        (Kind::List, Route::Pop(pop) | Route::Blocking(pop)) => {
            list::fetch_ends(context, collection, pop)
        }
        _ => Ok(()),
    }
}

/// The arguments from the first member on, and the distance between members. The arity was checked.
fn named_members<'a>(name: &str, arguments: &'a [Bytes]) -> (&'a [Bytes], usize) {
    let rest = arguments.get(2..).unwrap_or_default();
    let from = |first: usize| rest.get(first..).unwrap_or_default();
    // A member ends each group of arguments. An option that is taken for one costs only a read.
    let ending_groups = |step: usize| (from(rest.len() % step + step - 1), step);
    let after_fields = || rest.iter().position(|word| is(word, "fields"));
    let after_fields = || after_fields().map_or(&[][..], |at| from(at + 2));
    match name {
        "hdel" | "hexists" | "hget" | "hmget" | "hstrlen" | "sadd" | "sismember" | "smismember"
        | "srem" | "zmscore" | "zrem" | "zscore" => (rest, 1),
        "hincrby" | "hincrbyfloat" | "hmset" | "hset" | "hsetnx" => (rest, 2),
        "smove" | "zadd" | "zincrby" => ending_groups(2),
        "geoadd" => ending_groups(3),
        "hexpire" | "hexpireat" | "hgetdel" | "hgetex" | "hpersist" | "hpexpire" | "hpexpireat" => {
            (after_fields(), 1)
        }
        "hsetex" => (after_fields(), 2),
        _ => (&[], 1),
    }
}

#[cfg(test)]
mod tests;
