//! KEYS, SCAN and RANDOMKEY: the commands that find keys.
//!
//! This SCAN serves scripts and transactions. Its cursors must mean the same on all replicas, so
//! their positions are rows of the state.

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use crate::acl::ReadFilter;
use crate::arguments::{integer, is, keyword, next};
use crate::cluster::slot_of;
use crate::collection::cursor::parse_cursor;
use crate::layout::{Global, join, prefix_span, record_key};
use crate::stored::Stored;
use crate::{Context, Direction, Error, Glob, Reply, Result, Row, Span, Store};

/// The default COUNT, as in Redis.
const PAGE_COUNT: u64 = 10;
/// A page ends at this many bytes of records, so that large values do not exhaust the budget.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// Longer keys use only 256 of the 65,536 slots, which bounds the cursor table to about 25 MiB.
const SHORT_KEY_BYTES_MAX: usize = 256;
/// RANDOMKEY chooses among this many neighbouring keys, which evens out their chances.
const CANDIDATE_COUNT: usize = 8;

/// The size of the cursors of scripts and transactions. Lua's `tostring` keeps all their digits.
pub const STORED_CURSOR_BITS: u32 = 45;
/// Their size without `Rules::has_short_cursors`.
const LONG_CURSOR_BITS: u32 = 48;

/// The last user key that was visited before a script or transaction received `cursor`.
///
/// `None` if the cursor is unknown, or its slot was used again.
pub fn stored_cursor(store: &dyn Store, database: u8, cursor: u64) -> Result<Option<Bytes>> {
    position_in(store.get(&slot_key(cursor))?, database, cursor)
}

pub(super) fn keys(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (pattern, mut found) = (Glob::new(&arguments[1]), Vec::new());
    for key in listed_keys(context, pattern.prefix())? {
        let key = key?;
        if pattern.matches_in(context, &key)? {
            found.push(key);
        }
    }
    Ok(Reply::bulks(found))
}

pub(super) fn scan(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let cursor = parse_cursor(&arguments[1])?;
    let (mut pattern, mut count, mut kind) = (Glob::new(b"*"), PAGE_COUNT, None);
    let mut rest = arguments[2..].iter();
    while let Some(word) = rest.next() {
        match (&keyword(word)[..], next(&mut rest)?) {
            (b"match", text) => pattern = Glob::new(text),
            (b"type", name) => kind = Some(name),
            (b"count", number) if integer(number)? > 0 => count = integer(number)?.unsigned_abs(),
            _ => return Err(Error::syntax()),
        }
    }
    let is_listed = slot_filter(context)?;
    let (database, mut span) = (context.database, records(context, pattern.prefix()));
    if let Some(last) = position_in(context.get(&slot_key(cursor))?, database, cursor)? {
        span.start = span.start.max(join(&[&record_key(database, &last), &[0]]));
    }
    let (mut found, mut bytes, mut last, mut has_more) = (Vec::new(), 0, Bytes::new(), false);
    for (visited, row) in (0..).zip(readable_rows(context, span)) {
        let row = row?;
        if context.environment.is_replicated && (visited == count || bytes >= PAGE_BYTES_MAX) {
            has_more = true;
            break;
        }
        bytes += row.0.len() + row.1.len();
        last = row.0.clone();
        if let Some((key, value)) = if_live(context, row)?
            && is_listed(&key)
            && kind.is_none_or(|name| is(name, value.kind.name()))
            && pattern.matches_in(context, &key)?
        {
            found.push(key);
        }
    }
    let cursor = if has_more {
        store_cursor(context, &last[1..])?
    } else {
        0
    };
    Ok(Reply::Array(vec![
        Reply::bulk(cursor.to_string()),
        Reply::bulks(found),
    ]))
}

/// Splits the range of keys where its ends differ and keeps a random part, until one key is left.
/// Both parts hold a key, so this takes at most log2(keys) seeks on average.
pub(super) fn randomkey(context: &mut Context<'_>, _: &[Bytes]) -> Result<Reply> {
    let all = records(context, &[]);
    let mut parts = Vec::new();
    for part in readable_parts(context, all.clone()).0 {
        let first = context.first(part.clone(), Direction::Forward)?;
        parts.extend(first.map(|(first, _)| first..part.end));
    }
    let Span {
        start: mut low,
        end,
    } = match parts.len() {
        0 => return Ok(Reply::Null),
        1 => parts.swap_remove(0),
        _ => parts
            .into_iter()
            .max_by_key(|_| context.random())
            .expect("there are several"),
    };
    let seek = |span, direction| {
        let row = context.first(span, direction)?;
        row.map(|row| row.0).ok_or(Error::Corrupt("key order"))
    };
    let mut high = seek(low.clone()..end.clone(), Direction::Reverse)?;
    while low < high {
        let pairs = low.iter().zip(&high);
        let shared = pairs.take_while(|(low, high)| low == high).count();
        let middle = low
            .get(shared)
            .map_or(high[shared], |byte| byte.midpoint(high[shared]) + 1);
        let pivot = join(&[&high[..shared], &[middle]]);
        if context.random() & 1 == 0 {
            high = seek(low.clone()..pivot, Direction::Reverse)?;
        } else {
            low = seek(pivot..end.clone(), Direction::Forward)?;
        }
    }
    let neighbours = live_keys(context, low..all.end).chain(live_keys(context, all.start..high));
    let candidates = neighbours
        .take(CANDIDATE_COUNT)
        .collect::<Result<Vec<_>>>()?;
    Ok(Reply::optional(
        candidates.into_iter().max_by_key(|_| context.random()),
    ))
}

/// The records in the current database whose user keys start with `prefix`.
pub(super) fn records(context: &Context<'_>, prefix: &[u8]) -> Span {
    prefix_span(record_key(context.database, prefix))
}

/// The live keys with a prefix that KEYS and DBSIZE cover.
pub(super) fn listed_keys<'a>(
    context: &'a Context<'_>,
    prefix: &'a [u8],
) -> Result<impl Iterator<Item = Result<Bytes>> + 'a> {
    let is_listed = slot_filter(context)?;
    let keys = live_keys(context, records(context, prefix));
    Ok(keys.filter(move |key| !key.as_ref().is_ok_and(|key| !is_listed(key))))
}

/// Says whether a key is in the slots that the request lists.
fn slot_filter(context: &Context<'_>) -> Result<impl Fn(&[u8]) -> bool + use<>> {
    let slots = context.listed_slots.clone();
    let slots = slots.map(|slots| usize::from(slots.start)..usize::from(slots.end));
    if slots.as_ref().is_some_and(std::ops::Range::is_empty) {
        return Err(Error::of(
            "CLUSTERDOWN the nodes do not agree about the slots yet, so this one cannot list its keys",
        ));
    }
    Ok(move |key: &[u8]| slots.as_ref().is_none_or(|own| own.contains(&slot_of(key))))
}

/// The user keys in a span of records that have not expired, and that the user may read.
fn live_keys<'a>(context: &'a Context<'_>, span: Span) -> impl Iterator<Item = Result<Bytes>> + 'a {
    readable_rows(context, span)
        .map(|row| Ok(if_live(context, row?)?.map(|(key, _)| key)))
        .filter_map(Result::transpose)
}

fn readable_rows<'a>(
    context: &'a Context<'_>,
    span: Span,
) -> impl Iterator<Item = Result<Row>> + 'a {
    let (parts, filter) = readable_parts(context, span);
    let rows = parts
        .into_iter()
        .flat_map(|part| context.scan(part, Direction::Forward));
    let if_readable = move |row: Row| {
        let key = &row.0[2..];
        context.charge(filter.work(key))?;
        Ok(filter.passes(key).then_some(row))
    };
    rows.filter_map(move |row| row.and_then(&if_readable).transpose())
}

/// The parts of a span of records in which the user may read keys, in order, and the filter for
/// those. Other keys leave no trace in a cursor, and cost work only within the prefix of a glob.
fn readable_parts(context: &Context<'_>, span: Span) -> (Vec<Span>, ReadFilter) {
    let Some(rights) = context
        .rights
        .filter(|rights| !rights.read_all_keys_in(context.database))
    else {
        return (vec![span], ReadFilter::default());
    };
    let key = |key: Bytes| record_key(context.database, &key);
    let readable = rights.readable_keys(context.database);
    let parts = readable.ranges.into_iter().map(|(start, end)| {
        let end = end.map_or_else(|| span.end.clone(), key);
        key(start).max(span.start.clone())..end.min(span.end.clone())
    });
    let parts = parts.filter(|part| part.start < part.end);
    (parts.collect(), readable.filter)
}

fn if_live(context: &Context<'_>, (key, record): Row) -> Result<Option<(Bytes, Stored)>> {
    let value = Stored::decode(record)?;
    let is_shown =
        context.serves(context.database, &key[2..]) && !context.has_expired(value.deadline);
    Ok(is_shown.then(|| (key.slice(2..), value)))
}

/// Stores a position, which is a database and a user key, and returns its cursor.
fn store_cursor(context: &mut Context<'_>, position: &[u8]) -> Result<u64> {
    let unused_bits = if position[1..].len() > SHORT_KEY_BYTES_MAX {
        0xFF00
    } else {
        0
    };
    let bits = if context.rules.has_short_cursors() {
        STORED_CURSOR_BITS
    } else {
        LONG_CURSOR_BITS
    };
    let cursor = ((xxh3_64(position) >> (u64::BITS - bits)) & !unused_bits).max(1);
    context.put(slot_key(cursor), join(&[&cursor.to_be_bytes(), position]))?;
    Ok(cursor)
}

fn slot_key(cursor: u64) -> Bytes {
    Global::Cursor.key(&cursor.to_be_bytes()[6..])
}

fn position_in(slot: Option<Bytes>, database: u8, cursor: u64) -> Result<Option<Bytes>> {
    let Some(mut slot) = slot else {
        return Ok(None);
    };
    Ok(((slot.try_get_u64()?, slot.try_get_u8()?) == (cursor, database)).then_some(slot))
}
