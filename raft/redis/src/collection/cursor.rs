//! The options and pages of HSCAN, SSCAN and ZSCAN.
//!
//! A cursor is the start of the next member's hash, so it is valid on every node and never expires.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;

use super::Collection;
use super::members::{HASH_END, hash_of};
use crate::arguments::{integer, is, keyword, next};
use crate::{Context, Error, Glob, Kind, Reply, Result, Row};

/// The members that a page visits without COUNT, as in Redis.
const COUNT_DEFAULT: u64 = 10;
/// A page ends after this many members or bytes, so that any COUNT stays within the budget.
const PAGE_COUNT_MAX: u64 = 100_000;
const PAGE_BYTES_MAX: usize = 8 << 20;
/// From feature version 9 on, a cursor lacks so many low bits of the hash. Lua's `tostring` keeps
/// only 14 digits.
const DROPPED_BITS: u32 = 16;
/// Each page of a sorted set within these limits reads its whole tree. That takes about twice as long
/// as the rows of the page without tombstones. In a larger set, more members share the tombstones.
const TREE_PAGES_MAX: u64 = 32;
const TREE_COUNT_MAX: u64 = 2_048;
const TREE_BYTES_MAX: usize = 128 << 10;

/// Runs a scan command. `show` turns a stored value into the text that follows its name, if any.
pub(crate) fn scan(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    kind: Kind,
    show: impl Fn(Bytes) -> Result<Option<Bytes>>,
) -> Result<Reply> {
    let cursor = parse_cursor(&arguments[2])?;
    let reply = |cursor: u64, items| {
        Reply::Array(vec![Reply::bulk(cursor.to_string()), Reply::bulks(items)])
    };
    let Some(collection) = Collection::open(context, &arguments[1], kind)? else {
        return Ok(reply(0, Vec::new()));
    };
    let (mut count, mut pattern, mut has_values) = (COUNT_DEFAULT, None, true);
    let mut rest = arguments[3..].iter();
    while let Some(word) = rest.next() {
        match &keyword(word)[..] {
            b"count" => match integer(next(&mut rest)?)? {
                number @ 1.. => count = number.unsigned_abs().min(PAGE_COUNT_MAX),
                _ => return Err(Error::syntax()),
            },
            b"match" => pattern = Some(next(&mut rest)?),
            b"novalues" if kind == Kind::Hash => has_values = false,
            b"noscores" if kind == Kind::SortedSet && context.rules.has_noscores() => {
                has_values = false;
            }
            _ => return Err(Error::syntax()),
        }
    }
    let pattern = pattern
        .filter(|text| *text != "*")
        .map(|text| Glob::new(text));
    let (cursor, rows) = match page_from_tree(context, &collection, cursor, count)? {
        Some(page) => page,
        None => page(context, &collection, cursor, count)?,
    };
    let mut items = Vec::new();
    for (name, value) in rows {
        if pattern
            .as_ref()
            .map_or(Ok(true), |pattern| pattern.matches_in(context, &name))?
        {
            items.push(name);
            if has_values {
                items.extend(show(value)?);
            }
        }
    }
    Ok(reply(cursor, items))
}

/// Whether a ZSCAN has the option NOSCORES. Each other option has one value.
pub(crate) fn omits_scores(arguments: &[Bytes]) -> bool {
    let mut options = arguments[3..].iter().step_by(2);
    options.any(|word| is(word, "noscores"))
}

/// Like `page`, for a sorted set of a few pages. It reads all members from the tree, because the rows
/// of the names lie among the tombstones of all that the set once had.
fn page_from_tree(
    context: &Context<'_>,
    set: &Collection,
    cursor: u64,
    count: u64,
) -> Result<Option<(u64, Vec<Row>)>> {
    let is_whole =
        cursor == 0 && set.count <= count.max(context.environment.inline_count_max as u64);
    let is_small = set.count <= TREE_COUNT_MAX.min(TREE_PAGES_MAX.saturating_mul(count))
        && context.rules.scans_small_trees();
    if set.kind != Kind::SortedSet
        || !(is_whole || is_small)
        || set.whole_tree().is_none()
        || !context.rules.scans_whole_trees()
    {
        return Ok(None);
    }
    let bytes_max = if is_whole {
        PAGE_BYTES_MAX
    } else {
        TREE_BYTES_MAX
    };
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for row in set.members(context) {
        let row = row?;
        bytes += row.0.len() + row.1.len();
        if bytes > bytes_max {
            return Ok(None);
        }
        rows.push(row);
    }
    if is_whole {
        return Ok(Some((0, rows)));
    }
    let start = start_of(cursor, DROPPED_BITS);
    let hashes = rows
        .iter()
        .enumerate()
        .map(|(at, row)| Reverse((hash_of(&row.0), at)));
    let mut rest: BinaryHeap<_> = hashes.filter(|Reverse((hash, _))| *hash >= start).collect();
    let (mut page, mut last) = (Vec::new(), 0);
    while let Some(Reverse((hash, at))) = rest.pop() {
        let position = hash >> DROPPED_BITS;
        if page.len() as u64 >= count && position != last {
            return Ok(Some((position, page)));
        }
        last = position;
        page.push(std::mem::take(&mut rows[at]));
    }
    Ok(Some((0, page)))
}

/// A larger cursor than `dropped` allows is a whole hash, of a scan that began at an earlier feature version.
fn start_of(cursor: u64, dropped: u32) -> u64 {
    if cursor < HASH_END >> dropped {
        cursor << dropped
    } else {
        cursor
    }
}

/// The next cursor and the members before it. Members with equal cursors share a page.
pub(crate) fn page(
    context: &Context<'_>,
    collection: &Collection,
    cursor: u64,
    count: u64,
) -> Result<(u64, Vec<Row>)> {
    if collection.is_inline() {
        return Ok((0, collection.inline.rows().collect()));
    }
    let (mut rows, mut bytes, mut last) = (Vec::new(), 0, 0);
    let dropped = DROPPED_BITS * u32::from(context.rules.has_short_cursors());
    let start = start_of(cursor, dropped);
    for (visited, row) in (0..).zip(collection.members_within(context, start..HASH_END)) {
        let row = row?;
        let position = hash_of(&row.0) >> dropped;
        if (visited >= count || bytes >= PAGE_BYTES_MAX) && position != last {
            return Ok((position, rows));
        }
        last = position;
        bytes += collection.key.len() + row.0.len() + row.1.len();
        if collection.is_live(context, &row)? {
            rows.push(row);
        }
    }
    Ok((0, rows))
}

/// Accepts what `strtoul` accepts: an empty text is 0, and a negative number wraps.
pub(crate) fn parse_cursor(text: &[u8]) -> Result<u64> {
    let unsigned = |digits| str::from_utf8(digits).ok()?.parse::<u64>().ok();
    let cursor = match text {
        [] => Some(0),
        [b'-', b'0'..=b'9', ..] => unsigned(&text[1..]).map(u64::wrapping_neg),
        _ => unsigned(text),
    };
    cursor.ok_or(Error::of("ERR invalid cursor"))
}
