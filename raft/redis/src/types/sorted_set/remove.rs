//! The commands that remove members: by name, by range, and from an end.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::bounds::{Bounds, By};
use super::layout::Change;
use super::position::ALL;
use super::{Item, SortedSet, items_reply, pair};
use crate::Direction::{self, Forward, Reverse};
use crate::arguments::{at_least, count, is, next, timeout};
use crate::{Blocked, Context, Error, Kind, Reply, Result};

/// A range of this many members is counted before it is removed. The two ranks then add little work.
const LONG_RANGE_COUNT: u64 = 4_096;

pub(super) fn zrem(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let set = SortedSet::open(context, &arguments[1])?;
    let mut changes = BTreeMap::new();
    for name in &arguments[2..] {
        if let old @ Some(_) = set.score(context, name)? {
            changes.insert(name, Change { old, new: None });
        }
    }
    if !changes.is_empty() {
        set.change(context, &changes, "zrem")?;
    }
    Ok(Reply::count(changes.len()))
}

pub(super) fn zmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let popped = Pop::parse(&arguments[1..])?.run(context)?;
    Ok(popped.map_or(Reply::NullArray, nested_reply))
}

pub(super) fn bzmpop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let pop = Pop::parse(&arguments[2..])?;
    let popped = pop.run_or_block(context, timeout(&arguments[1])?)?;
    Ok(popped.map_or(Reply::NullArray, nested_reply))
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
    let mut items = set.read(context, span.clone(), Forward, limit.min(LONG_RANGE_COUNT))?;
    if items.len() as u64 == LONG_RANGE_COUNT {
        let start = set.rank(context, &span.start)?;
        let end = set.rank(context, &span.end)?;
        let removed = end.saturating_sub(start).min(limit);
        if let Some(kept) = set.few_outside(context, start..start + removed)? {
            set.replace(context, kept, event)?;
            return Ok(Reply::count(removed));
        }
        set.require_removals(context, removed)?;
        items = set.read(context, span, Forward, limit)?;
    }
    set.remove_run(context, &items, event)?;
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
    let pop = Pop {
        keys: &arguments[1..2],
        direction,
        count: given.unwrap_or(1),
    };
    let (_, items) = pop.run(context)?.unwrap_or_default();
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
    let pop = Pop {
        keys: &arguments[1..last],
        direction,
        count: 1,
    };
    let Some((key, items)) = pop.run_or_block(context, timeout(&arguments[last])?)? else {
        return Ok(Reply::NullArray);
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

/// Takes members from the first of the keys that exists.
struct Pop<'a> {
    keys: &'a [Bytes],
    direction: Direction,
    count: u64,
}

impl<'a> Pop<'a> {
    /// Reads `numkeys key... MIN|MAX [COUNT count]`.
    fn parse(arguments: &'a [Bytes]) -> Result<Self> {
        let key_count = at_least(&arguments[0], 1, "ERR numkeys should be greater than 0")?;
        let parts = usize::try_from(key_count)
            .ok()
            .and_then(|count| arguments[1..].split_at_checked(count));
        let (keys, direction, mut rest) = match parts {
            Some((keys, [end, rest @ ..])) if is(end, "min") => (keys, Forward, rest.iter()),
            Some((keys, [end, rest @ ..])) if is(end, "max") => (keys, Reverse, rest.iter()),
            _ => return Err(Error::syntax()),
        };
        let mut count = None;
        while let Some(option) = rest.next() {
            if count.is_some() || !is(option, "count") {
                return Err(Error::syntax());
            }
            count = Some(at_least(
                next(&mut rest)?,
                1,
                "ERR count should be greater than 0",
            )?);
        }
        Ok(Self {
            keys,
            direction,
            count: count.unwrap_or(1),
        })
    }

    fn run(&self, context: &mut Context<'_>) -> Result<Option<Popped>> {
        let event = match self.direction {
            Forward => "zpopmin",
            Reverse => "zpopmax",
        };
        for key in self.keys {
            let set = SortedSet::open(context, key)?;
            if set.count() > 0 {
                set.require_reads(context, self.count)?;
                if self.count < set.count() {
                    set.require_removals(context, self.count)?;
                }
                let items = set.read(context, ALL, self.direction, self.count)?;
                set.remove_run(context, &items, event)?;
                return Ok(Some((key.clone(), items)));
            }
        }
        Ok(None)
    }

    fn run_or_block(
        &self,
        context: &mut Context<'_>,
        timeout: Option<Duration>,
    ) -> Result<Option<Popped>> {
        let popped = self.run(context)?;
        if popped.is_none() {
            context.block(Blocked {
                keys: self.keys.to_vec(),
                kind: Kind::SortedSet,
                wakes_on_removal: false,
                timeout,
                retry: None,
            });
        }
        Ok(popped)
    }
}
