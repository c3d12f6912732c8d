//! Changes the members of a set, and tracks the encoding and order that Redis would have.

use bytes::Bytes;

use crate::collection::inline::Element;
use crate::collection::members::MEMBERS;
use crate::collection::{Collection, sample};
use crate::context::{ROW_WORK, WRITE_WORK};
use crate::layout::{put_varint, take_varint};
use crate::number::parse_integer;
use crate::{Context, Result};

/// The values of a set's flags. They only grow.
pub(super) const INTSET: u8 = 0;
pub(super) const LISTPACK: u8 = 1;
const HASHTABLE: u8 = 2;

/// The default thresholds of Redis' encodings.
const INTSET_COUNT_MAX: u64 = 512;
const LISTPACK_COUNT_MAX: u64 = 128;
const LISTPACK_NAME_BYTES_MAX: usize = 64;

/// A set is rewritten after this many removals per remaining member, which adds few writes.
const REWRITE_REMOVALS_PER_MEMBER: u64 = 16;
/// Fewer tombstones than this are cheaper to pass than a range tombstone is to keep.
const REWRITE_REMOVALS_MIN: u64 = 1_024;
/// These two keep a rewrite within a few milliseconds.
const REWRITE_COUNT_MAX: u64 = 4_096;
const REWRITE_BYTES_MAX: usize = 1 << 20;

/// All members, in the order of SMEMBERS.
pub(crate) fn read_all(context: &Context<'_>, set: &Collection) -> Result<Vec<Bytes>> {
    let rows = set.all_members(context)?;
    let mut names: Vec<_> = rows.into_iter().map(|row| row.0).collect();
    if set.flags == INTSET && !set.is_inline() {
        sort_if_intset(&mut names);
    }
    Ok(names)
}

/// Adds members, which may repeat. The caller saves.
pub(crate) fn fill(
    context: &mut Context<'_>,
    set: &mut Collection,
    names: Vec<Bytes>,
) -> Result<()> {
    set.announced_count = names.len();
    names
        .into_iter()
        .try_for_each(|name| add(context, set, &name).map(drop))
}

/// Adds distinct members to an empty set. The caller saves.
pub(super) fn fill_distinct(
    context: &mut Context<'_>,
    set: &mut Collection,
    names: &[Bytes],
) -> Result<()> {
    let count = names.len() as u64;
    let is_paged = count > LISTPACK_COUNT_MAX && count <= context.paged_count_max_of(set.kind);
    if !is_paged || !context.rules.combines_sets_by_leaves() {
        return names
            .iter()
            .try_for_each(|name| add_absent(context, set, name));
    }
    context.charge(
        names
            .iter()
            .map(|name| 4 * ROW_WORK + name.len() as u64)
            .sum(),
    )?;
    set.flags = if is_intset(names) { INTSET } else { HASHTABLE };
    set.write_as_pages(context, names)
}

fn is_intset(names: &[Bytes]) -> bool {
    names.len() as u64 <= INTSET_COUNT_MAX && names.iter().all(|name| parse_integer(name).is_some())
}

/// Sorts members that Redis would keep in ascending order.
pub(super) fn sort_if_intset(names: &mut [Bytes]) {
    if is_intset(names) {
        names.sort_by_cached_key(|name| parse_integer(name));
    }
}

/// Returns whether the member is new.
pub(super) fn add(context: &mut Context<'_>, set: &mut Collection, name: &Bytes) -> Result<bool> {
    let is_new = set.member(context, name)?.is_none();
    if is_new {
        add_absent(context, set, name)?;
    }
    Ok(is_new)
}

/// Adds a member that the set does not have.
pub(crate) fn add_absent(
    context: &mut Context<'_>,
    set: &mut Collection,
    name: &Bytes,
) -> Result<()> {
    set.write_member(context, name, Bytes::new(), true)?;
    let number = parse_integer(name);
    if set.flags == INTSET && number.is_some() && set.count <= INTSET_COUNT_MAX {
        if let Some(last) = set.inline.count().checked_sub(1) {
            let is_lower = |element: &Element<'_>| parse_integer(element.0) < number;
            let index = set.inline.range(0..last).take_while(is_lower).count();
            if index < last {
                set.inline.remove(last);
                set.inline.insert(index, (name, &[]));
            }
        }
    } else if set.count <= LISTPACK_COUNT_MAX && name.len() <= LISTPACK_NAME_BYTES_MAX {
        set.flags = set.flags.max(LISTPACK);
    } else {
        set.flags = HASHTABLE;
    }
    Ok(())
}

/// Returns whether the member existed.
pub(super) fn remove(context: &mut Context<'_>, set: &mut Collection, name: &[u8]) -> Result<bool> {
    let exists = set.member(context, name)?.is_some();
    if exists {
        set.remove_member(context, name)?;
    }
    Ok(exists)
}

/// Removes up to `count` random members and returns them.
pub(super) fn pop(
    context: &mut Context<'_>,
    set: &mut Collection,
    count: u64,
) -> Result<Vec<Bytes>> {
    if !set.is_inline() && count < set.count {
        let removals = count.saturating_mul(WRITE_WORK);
        let choices = sample::distinct_work_min(set, count);
        context.require(1, removals.saturating_add(choices))?;
    }
    let rows = sample::distinct(context, set, count)?;
    if count >= set.count && set.count >= REWRITE_REMOVALS_MIN {
        if set.tree().is_some() {
            set.clear(context)?;
        } else {
            context.delete_span(set.span(MEMBERS), set.count)?;
            set.count = 0;
        }
    } else {
        for (name, _) in &rows {
            set.remove_member(context, name)?;
        }
    }
    Ok(rows.into_iter().map(|(name, _)| name).collect())
}

/// Saves a set that lost `removed` members, if any. Without pages, its header counts the removals.
pub(super) fn save_after_removal(
    context: &mut Context<'_>,
    set: &mut Collection,
    mut removed: u64,
    event: &'static str,
) -> Result<()> {
    if removed == 0 {
        return Ok(());
    }
    if context.rules.has_pages() {
        set.header.set(&[]);
    } else if !set.is_inline() && set.count > 0 {
        if !set.header.is_empty() {
            removed = removed.saturating_add(take_varint(&mut &set.header[..])?);
        }
        if set.count <= REWRITE_COUNT_MAX
            && removed >= REWRITE_REMOVALS_MIN.max(set.count * REWRITE_REMOVALS_PER_MEMBER)
        {
            rewrite(context, set)?;
            removed = 0;
        }
        let mut header = Vec::new();
        put_varint(&mut header, removed);
        set.header.set(&header);
    }
    set.save(context, Some(event))
}

/// Moves the rows to a new id, unless they are large. Without this, each of the last pops of a
/// large set would pass nearly all of its tombstones.
fn rewrite(context: &mut Context<'_>, set: &mut Collection) -> Result<()> {
    let (mut names, mut bytes) = (Vec::new(), 0);
    for row in set.members(context) {
        let name = row?.0;
        bytes += set.key.len() + name.len();
        if bytes > REWRITE_BYTES_MAX {
            return Ok(());
        }
        names.push(name);
    }
    context.delete_span(set.span(MEMBERS), set.count)?;
    set.move_to_rows(context);
    names
        .iter()
        .try_for_each(|name| set.put_member_row(context, name, Bytes::new()))
}
