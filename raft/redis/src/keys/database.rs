//! Commands that count, empty or exchange whole databases.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::listing::{listed_keys, records};
use super::object;
use crate::arguments::{database, is};
use crate::collection::copy::Image;
use crate::context::WRITE_WORK;
use crate::layout::{ELEMENT, RECORD, join, prefix_span};
use crate::number::parse_integer;
use crate::route::DirectCommand;
use crate::table::commands;
use crate::{Context, DATABASE_COUNT, Direction, Ending, Error, Event, Reply, Result};

/// Up to this many keys are flushed one by one: watchers see each, and range tombstones stay few.
const LISTED_COUNT_MAX: u64 = 1_000;
/// The most bytes that a flush reads to list its keys, so that it is never over the budget.
const LISTED_BYTES_MAX: usize = 32 << 20;

commands! {
    Server:
    "dbsize" 1 [ReadOnly; PassesValues] NoKey, Direct(DirectCommand::DatabaseSize) => dbsize, "1.0.0"
        "Counts the keys of the database." { forbidden_with: &["keyspace"] };
    "flushall" -1 [Write Dangerous; ClearsAllDatabases] NoKey: All Write, Log => flushall, "1.0.0"
        "Empties all databases." { forbidden_with: &["keyspace"] };
    "flushdb" -1 [Write Dangerous; ClearsDatabase] NoKey: All Write, Log => flushdb, "1.0.0"
        "Empties the database." { forbidden_with: &["keyspace"] };
    "memory|usage" -3 [ReadOnly; NeverTouches] Range(2, 2, 1): Read, View => object::usage, "4.0.0"
        "Estimates the stored bytes of a key.";
    "swapdb" 3 [Write Dangerous; SwapsDatabases CollectsReads] NoKey: All ReadWrite, Log => swapdb, "4.0.0"
        "Exchanges the keys of two databases." { forbidden_with: &["keyspace"] };
}

fn dbsize(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    listed_keys(context, &[])?
        .try_fold(0, |count, key| key.map(|_| count + 1))
        .map(Reply::Integer)
}

fn flushall(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    flush(context, arguments, 0..=DATABASE_COUNT - 1)
}

fn flushdb(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    flush(context, arguments, context.database..=context.database)
}

fn flush(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    databases: RangeInclusive<u8>,
) -> Result<Reply> {
    match arguments {
        [_] => {}
        [_, mode] if is(mode, "sync") || is(mode, "async") => {}
        _ => return Err(Error::syntax()),
    }
    let (first, last) = databases.into_inner();
    let span = |table| join(&[&[table, first]])..prefix_span(join(&[&[table, last]])).end;
    let listed = context.keys_if_few(span(RECORD), LISTED_COUNT_MAX, LISTED_BYTES_MAX)?;
    context.emit(Event::Flushed {
        lists_keys: listed.is_some(),
    })?;
    for database in first..=last {
        context.note_ending(Ending::Cleared {
            database,
            first: Bytes::new(),
            end: Bytes::new(),
        });
    }
    if let Some(keys) = listed {
        keys.into_iter().try_for_each(|key| context.delete(key))?;
        context.delete_span(span(ELEMENT), 0)?;
    } else {
        context.delete_span(span(RECORD), u64::MAX)?;
        context.delete_span(span(ELEMENT), u64::MAX)?;
    }
    Ok(Reply::ok())
}

fn swapdb(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    for (argument, ordinal) in arguments[1..].iter().zip(["first", "second"]) {
        if parse_integer(argument).is_none_or(|number| i32::try_from(number).is_err()) {
            return Err(Error::new(format!("ERR invalid {ordinal} DB index")));
        }
    }
    let (first, second) = (database(&arguments[1])?, database(&arguments[2])?);
    if first == second {
        return Ok(Reply::ok());
    }
    let moves = [
        (second, context.in_database(first, drain_database)?),
        (first, context.in_database(second, drain_database)?),
    ];
    context.note_ending(Ending::Swapped(first, second));
    // The default settings send no notifications: the keys are not new.
    let settings = std::mem::take(&mut context.environment.settings);
    let result = moves.into_iter().try_for_each(|(database, images)| {
        context.in_database(database, |context| {
            images
                .into_iter()
                .try_for_each(|(key, image)| image.write(context, &key))
        })
    });
    context.environment.settings = settings;
    result.map(|()| Reply::ok())
}

/// Removes all keys of the current database, and returns those that have not expired.
fn drain_database(context: &mut Context<'_>) -> Result<Vec<(Bytes, Image)>> {
    let mut keys = Vec::new();
    for row in context.scan(records(context, &[]), Direction::Forward) {
        keys.push(row?.0.slice(2..));
        context.require(keys.len() as u64, WRITE_WORK)?;
    }
    let mut images = Vec::new();
    for key in keys {
        if let Some(value) = context.lookup_stored(&key)? {
            let image = Image::read(context, &key, value.clone())?;
            context.discard_rows(&key, &value)?;
            context.remove_record(&key)?;
            images.push((key, image));
        }
    }
    Ok(images)
}
