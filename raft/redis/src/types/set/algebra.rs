//! Unions, intersections and differences of sets. An absent key is an empty set.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;

use super::contents::{fill_distinct, sort_if_intset};
use super::{open, read_all, reply_of};
use crate::arguments::{at_least, is, next_many};
use crate::collection::Collection;
use crate::collection::members::key_of;
use crate::collection::tree::Finger;
use crate::context::ROW_WORK;
use crate::{Context, Error, Kind, Reply, Result};

/// A difference probes a set in pages unless that takes more probes than this for each of its members.
const PROBES_PER_MEMBER_MAX: u64 = 4;

/// How sets or sorted sets are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    Difference,
}

pub(super) fn read(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    operation: Operation,
) -> Result<Reply> {
    let mut names = combine(context, &arguments[1..], operation)?;
    sort_if_intset(&mut names);
    Ok(reply_of(names))
}

pub(super) fn store(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    operation: Operation,
    event: &'static str,
) -> Result<Reply> {
    let names = combine(context, &arguments[2..], operation)?;
    let mut target = Collection::replacing(context, &arguments[1], Kind::Set)?;
    fill_distinct(context, &mut target, &names)?;
    target.save_result(context, event)
}

pub(super) fn sintercard(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let count = at_least(&arguments[1], 1, "ERR numkeys should be greater than 0")?;
    let mut rest = arguments[2..].iter();
    let keys = next_many(&mut rest, count).ok_or(Error::of(
        "ERR Number of keys can't be greater than number of args",
    ))?;
    let mut limit = 0;
    for option in rest.as_slice().chunks(2) {
        limit = match option {
            [word, limit] if is(word, "limit") => {
                at_least(limit, 0, "ERR LIMIT can't be negative")?
            }
            _ => return Err(Error::syntax()),
        };
    }
    let sets = open_all(context, keys)?;
    Ok(Reply::count(intersection(context, sets, limit)?.len()))
}

fn combine(context: &mut Context<'_>, keys: &[Bytes], operation: Operation) -> Result<Vec<Bytes>> {
    let sets = open_all(context, keys)?;
    match operation {
        Operation::Union => union(context, sets),
        Operation::Intersection => intersection(context, sets, 0),
        Operation::Difference => difference(context, sets),
    }
}

fn open_all(context: &mut Context<'_>, keys: &[Bytes]) -> Result<Vec<Collection>> {
    let charged = |key| {
        let set = open(context, key)?;
        context.charge(ROW_WORK * set.inline.count() as u64)?;
        Ok(*set)
    };
    keys.iter().map(charged).collect()
}

/// All large sets have the same order, so the members of one are found leaf by leaf in another.
fn finger<'a>(context: &Context<'_>, set: &'a Collection) -> Option<Finger<'a>> {
    set.whole_tree()
        .filter(|_| context.rules.combines_sets_by_leaves())
        .map(Finger::new)
}

/// Scans the smallest set, and stops after `limit` common members unless that is 0.
fn intersection(
    context: &Context<'_>,
    mut sets: Vec<Collection>,
    limit: u64,
) -> Result<Vec<Bytes>> {
    sets.sort_by_key(|set| set.count);
    let mut names = Vec::new();
    let mut others: Vec<_> = sets[1..]
        .iter()
        .map(|set| (set, finger(context, set)))
        .collect();
    'members: for row in sets[0].members(context) {
        let name = row?.0;
        for (other, finger) in &mut others {
            let is_member = match finger {
                Some(finger) => finger.contains(context, &key_of(&name))?,
                None => other.member(context, &name)?.is_some(),
            };
            if !is_member {
                continue 'members;
            }
        }
        names.push(name);
        if names.len() as u64 == limit {
            break;
        }
    }
    Ok(names)
}

fn union(context: &Context<'_>, sets: Vec<Collection>) -> Result<Vec<Bytes>> {
    // Nothing iterates over it, so no result depends on its seed.
    let (mut seen, mut names) = (HashSet::new(), Vec::new());
    for set in sets {
        context.charge(set.count.saturating_mul(2 * ROW_WORK))?;
        let members = read_all(context, &set)?.into_iter();
        seen.reserve(members.len().saturating_sub(seen.len()));
        names.extend(members.filter(|name| seen.insert(name.clone())));
    }
    Ok(names)
}

/// Scans each set that is small beside what remains of the first, and probes the others.
fn difference(context: &Context<'_>, mut sets: Vec<Collection>) -> Result<Vec<Bytes>> {
    let mut names = read_all(context, &sets.remove(0))?;
    context.charge(2 * ROW_WORK * names.len() as u64)?;
    let mut rest = Vec::new();
    for other in &sets {
        match finger(context, other)
            .filter(|_| other.count >= names.len() as u64 / PROBES_PER_MEMBER_MAX)
        {
            Some(mut finger) => {
                for name in std::mem::take(&mut names) {
                    if !finger.contains(context, &key_of(&name))? {
                        names.push(name);
                    }
                }
            }
            None => rest.push(other),
        }
    }
    if rest.is_empty() {
        return Ok(names);
    }
    let mut remaining: BTreeSet<_> = names.iter().cloned().collect();
    for other in rest {
        if other.count <= remaining.len() as u64 {
            for (name, _) in other.all_members(context)? {
                remaining.remove(&name);
            }
            continue;
        }
        for name in std::mem::take(&mut remaining) {
            if other.member(context, &name)?.is_none() {
                remaining.insert(name);
            }
        }
    }
    names.retain(|name| remaining.contains(name));
    Ok(names)
}
