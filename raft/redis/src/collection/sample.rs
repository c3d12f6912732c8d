//! Random members, for SPOP, SRANDMEMBER, HRANDFIELD and ZRANDMEMBER.
//!
//! A tree that has all members gives the one with a random rank. Among rows, taking the member after a random hash would favour those behind large gaps. A draw therefore
//! chooses a window of hashes and a slot in it, and is repeated if that slot is empty. Each member
//! lies in equally many windows. The window also bounds the tombstones that a draw passes.
//! Many members are drawn with fewer scans, by taking every fourth member of each window.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Collection;
use super::members::{BAD_COUNT, HASH_END};
use crate::arguments::{is, negatable};
use crate::context::{ROW_WORK, SEEK_WORK};
use crate::{Context, Direction, Error, Kind, Reply, Result, Row, Rows};

/// The mean number of members in a window.
const WINDOW_MEMBERS: u64 = 8;
/// Half of the tries succeed, and fewer than 0.4 % of the windows hold more members than this.
const WINDOW_SLOTS: u64 = 16;
/// So many tries fail only if the hashes are clustered, as after removals in the order of a scan.
const TRIES_MAX: u32 = 128;
/// The draw is then among this many first members, which bounds its cost.
const CLUSTER_MEMBERS_MAX: u64 = 4_096;
/// A draw costs about as much as scanning this many rows.
const ROWS_PER_DRAW: u64 = 32;

/// From this count on, a window gives several members. In a smaller sample it would show that
/// neighbours come together.
const SHARED_WINDOWS_COUNT_MIN: u64 = 16;
/// One of so many members of such a window is taken. More would leave gaps after SPOP, which make
/// later draws less fair.
const WINDOW_STRIDE: u64 = 4;

/// Runs `COMMAND key [count [option]]`. With the option, `show` makes the reply for a stored value.
pub(crate) fn command(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    kind: Kind,
    option: &str,
    show: impl Fn(Bytes) -> Result<Reply>,
) -> Result<Reply> {
    let count = arguments.get(2).map(|count| negatable(count)).transpose()?;
    let signed = count.unwrap_or(1);
    let has_values = match arguments.get(3..).unwrap_or_default() {
        [] => false,
        [word] if is(word, option) => true,
        _ => return Err(Error::syntax()),
    };
    if has_values && signed.abs() > i64::MAX / 2 {
        return Err(Error::of("ERR value is out of range"));
    }
    let mut rows = match Collection::open(context, &arguments[1], kind)? {
        Some(collection) if signed < 0 => repeating(context, &collection, signed.unsigned_abs())?,
        Some(collection) => distinct(context, &collection, signed.unsigned_abs())?,
        None => Vec::new(),
    };
    if count.is_none() {
        return Ok(Reply::optional(rows.pop().map(|row| row.0)));
    }
    if !has_values {
        return Ok(Reply::bulks(rows.into_iter().map(|row| row.0)));
    }
    let pairs = rows.into_iter().map(|(name, value)| {
        context.charge(2 * ROW_WORK + value.len() as u64)?;
        Ok([Reply::Bulk(name), show(value)?])
    });
    let pairs = pairs.collect::<Result<Vec<_>>>()?;
    Ok(Reply::pairs(pairs, context.version))
}

/// `count` different members, or all in their usual order if there are no more than that.
pub(crate) fn distinct(
    context: &Context<'_>,
    collection: &Collection,
    count: u64,
) -> Result<Vec<Row>> {
    if prefers_draws(collection, count) {
        context.require(count, SEEK_WORK)?;
        let (mut seen, mut rows) = (BTreeSet::new(), Vec::new());
        let mut pool = draw_pool(context, collection, count)?;
        // Few draws repeat a member, unless the hashes are clustered or most fields have expired.
        for _ in 0..2 * count + u64::from(TRIES_MAX) {
            if rows.len() as u64 == count {
                return Ok(rows);
            }
            let row = draw(context, collection, &mut pool)?;
            if collection.is_live(context, &row)? && seen.insert(row.0.clone()) {
                rows.push(row);
            }
        }
    }
    let mut rows = collection.all_members(context)?;
    if count >= rows.len() as u64 {
        return Ok(rows);
    }
    (0..count)
        .map(|_| Ok(rows.swap_remove(random_index(context, &rows)?)))
        .collect()
}

/// The least work of `distinct` for a collection in rows.
pub(crate) fn distinct_work_min(collection: &Collection, count: u64) -> u64 {
    if prefers_draws(collection, count) {
        count.saturating_mul(SEEK_WORK)
    } else {
        collection.count.saturating_mul(2 * ROW_WORK)
    }
}

/// `count` independent choices.
fn repeating(context: &Context<'_>, collection: &Collection, count: u64) -> Result<Vec<Row>> {
    context.charge(count.saturating_mul(2 * ROW_WORK))?;
    if prefers_draws(collection, count) {
        context.require(count, SEEK_WORK)?;
        let (mut rows, mut pool) = (Vec::new(), draw_pool(context, collection, count)?);
        for _ in 0..2 * count + u64::from(TRIES_MAX) {
            if rows.len() as u64 == count {
                return Ok(rows);
            }
            let row = draw(context, collection, &mut pool)?;
            if collection.is_live(context, &row)? {
                rows.push(row);
            }
        }
    }
    let rows = collection.all_members(context)?;
    let choose = |_| {
        let row = &rows[random_index(context, &rows)?];
        context.charge(row.0.len() as u64)?;
        Ok(row.clone())
    };
    (0..count).map(choose).collect()
}

fn prefers_draws(collection: &Collection, count: u64) -> bool {
    !collection.is_inline() && count.saturating_mul(ROWS_PER_DRAW) < collection.count
}

/// About `count` random members, which may repeat, or none if single draws are better.
fn draw_pool(context: &Context<'_>, collection: &Collection, count: u64) -> Result<Vec<Row>> {
    let mut pool = Vec::new();
    if count < SHARED_WINDOWS_COUNT_MIN
        || collection.whole_tree().is_some()
        || !context.rules.shares_sample_windows()
    {
        return Ok(pool);
    }
    for _ in 0..count * WINDOW_STRIDE / WINDOW_MEMBERS {
        let offset = context.random() % WINDOW_STRIDE;
        for (slot, row) in (0..2 * WINDOW_SLOTS).zip(random_window(context, collection)) {
            let row = row?;
            if slot % WINDOW_STRIDE == offset {
                pool.push(row);
            }
        }
    }
    Ok(pool)
}

fn draw(context: &Context<'_>, collection: &Collection, pool: &mut Vec<Row>) -> Result<Row> {
    if !pool.is_empty() {
        return Ok(pool.swap_remove(random_index(context, pool)?));
    }
    if let Some(tree) = collection.whole_tree() {
        let rank = context
            .random()
            .checked_rem(tree.count())
            .ok_or(BAD_COUNT)?;
        let mut cursor = tree.cursor_at(context, rank, Direction::Forward)?;
        let (name, value) = collection.member_of(context, &cursor.pass_existing()?)?;
        // Each draw would otherwise keep a page in memory.
        return Ok((
            Bytes::copy_from_slice(&name),
            Bytes::copy_from_slice(&value),
        ));
    }
    for _ in 0..TRIES_MAX {
        let window = random_window(context, collection);
        if let Some(row) = row_at(window, context.random() % WINDOW_SLOTS)? {
            return Ok(row);
        }
    }
    let index = context.random() % collection.count.min(CLUSTER_MEMBERS_MAX);
    row_at(collection.members(context), index)?.ok_or(BAD_COUNT)
}

fn random_window<'a>(context: &'a Context<'a>, collection: &'a Collection) -> Rows<'a> {
    let width = (HASH_END * WINDOW_MEMBERS).div_ceil(collection.count);
    let end = context.random() % (HASH_END + width);
    collection.members_within(context, end.saturating_sub(width)..end)
}

fn row_at(rows: Rows<'_>, index: u64) -> Result<Option<Row>> {
    let found = rows.zip(0..).find(|(row, at)| row.is_err() || *at == index);
    found.map(|(row, _)| row).transpose()
}

fn random_index(context: &Context<'_>, rows: &[Row]) -> Result<usize> {
    let index = context.random().checked_rem(rows.len() as u64);
    index
        .and_then(|index| usize::try_from(index).ok())
        .ok_or(BAD_COUNT)
}
