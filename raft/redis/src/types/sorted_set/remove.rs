//! The commands that remove members: by name, by range, and from an end.

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::bounds::{Bounds, By};
use super::changes::{Change, Changes};
use super::long_names::refuse_cut;
use super::position::ALL;
use super::{Item, LONG_RUN_COUNT, SortedSet, items_reply, pair};
use crate::Direction::{self, Forward, Reverse};
use crate::arguments::{count, is, timeout};
use crate::collection::pop::{Pop, wait};
use crate::{Context, Error, Kind, Reply, Result};

pub(super) fn zrem(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let set = SortedSet::open(context, &arguments[1])?;
    let mut changes = Changes::default();
    for name in &arguments[2..] {
        if let old @ Some(_) = set.score(context, name)? {
            changes.insert(name, Change { old, new: None });
        }
    }
    if !changes.is_empty() {
        set.change(context, &changes.sorted(), "zrem")?;
    }
    Ok(Reply::count(changes.count()))
}

pub(super) fn zmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let popped = run(context, &Pop::parse(&arguments[1..], parse_end)?)?;
    Ok(popped.map_or(Reply::NullArray, nested_reply))
}

pub(super) fn bzmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let pop = Pop::parse(&arguments[2..], parse_end)?;
    let timeout = timeout(&arguments[1])?;
    let popped = run(context, &pop)?;
    Ok(popped.map_or_else(
        || wait(context, pop.keys, Kind::SortedSet, timeout),
        nested_reply,
    ))
}

pub(super) fn remove_range(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    by: By,
    event: &'static str,
) -> Result<Reply> {
    let bounds = Bounds::parse(by, &arguments[2], &arguments[3])?;
    let set = SortedSet::open(context, &arguments[1])?;
    let (span, limit) = bounds.locate(context, &set, Forward)?;
    let count = set.count();
    if limit >= count && set.is_cleared_by(&span) {
        set.clear(context, event)?;
        return Ok(Reply::count(count));
    }
    let mut items = set.read(context, span.clone(), Forward, limit.min(LONG_RUN_COUNT))?;
    if items.len() as u64 == LONG_RUN_COUNT {
        let start = set.rank(context, &span.start)?;
        let end = set.rank(context, &span.end)?;
        let removed = end.saturating_sub(start).min(limit);
        if by == By::Rank {
            refuse_cut(context, &set, start)?;
            refuse_cut(context, &set, start + removed)?;
        }
        if set.should_detach(removed) {
            set.detach(context, start..start + removed, event)?;
            return Ok(Reply::count(removed));
        }
        if let Some(kept) = set.few_outside(context, start..start + removed)? {
            set.replace(context, &kept, event)?;
            return Ok(Reply::count(removed));
        }
        set.require_removals(context, removed)?;
        items = set.read(context, span, Forward, limit)?;
    }
    set.remove_read(context, &mut items, event)?;
    Ok(Reply::count(items.len()))
}

pub(super) fn pop_one_key(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    direction: Direction,
) -> Result<Reply> {
    let given = match &arguments[2..] {
        [] => None,
        [text] => Some(count(text)?),
        _ => return Err(Error::syntax()),
    };
    let pop = Pop::new(&arguments[1..2], direction, given.unwrap_or(1));
    let (_, items) = run(context, &pop)?.unwrap_or_default();
    Ok(match given {
        Some(_) => items_reply(context, items, true),
        None => Reply::Array(items.into_iter().flat_map(pair).collect()),
    })
}

pub(super) fn pop_or_block(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    direction: Direction,
) -> Result<Reply> {
    let last = arguments.len() - 1;
    let (keys, timeout) = (&arguments[1..last], timeout(&arguments[last])?);
    let Some((key, items)) = run(context, &Pop::new(keys, direction, 1))? else {
        return Ok(wait(context, keys, Kind::SortedSet, timeout));
    };
    let popped = items.into_iter().flat_map(pair);
    Ok(Reply::Array(
        [Reply::Bulk(key)].into_iter().chain(popped).collect(),
    ))
}

/// The reply of ZMPOP, whose pairs are nested in RESP2 too.
fn nested_reply((key, items): Popped) -> Reply {
    Reply::Array(vec![
        Reply::Bulk(key),
        Reply::pairs(items.into_iter().map(pair), RespVersion::V3),
    ])
}

/// A key and the members that were removed from it.
type Popped = (Bytes, Vec<Item>);

fn parse_end(argument: &[u8]) -> Result<Direction> {
    match argument {
        _ if is(argument, "min") => Ok(Forward),
        _ if is(argument, "max") => Ok(Reverse),
        _ => Err(Error::syntax()),
    }
}

fn run(context: &mut Context<'_>, pop: &Pop<'_, Direction>) -> Result<Option<Popped>> {
    let event = match pop.end {
        Forward => "zpopmin",
        Reverse => "zpopmax",
    };
    for key in pop.keys {
        let set = SortedSet::open(context, key)?;
        if set.count() > 0 {
            set.require_reads(context, pop.count)?;
            if pop.count < set.count() {
                set.require_removals(context, pop.count)?;
            }
            let mut items = set.read(context, ALL, pop.end, pop.count)?;
            set.remove_read(context, &mut items, event)?;
            return Ok(Some((key.clone(), items)));
        }
    }
    Ok(None)
}
