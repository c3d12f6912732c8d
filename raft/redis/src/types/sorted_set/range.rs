//! The commands that read, count or store a range.

use bytes::Bytes;

use super::bounds::{Bounds, By, skip};
use super::index::WALK_COUNT_MAX;
use super::long_names::Ties;
use super::part::{PART_COST_MAX, Part, cost_of};
use super::{Item, SortedSet, items_reply, store};
use crate::Direction::{self, Forward, Reverse};
use crate::arguments::{index_range, integer, keyword, next};
use crate::{Context, Error, Reply, Result};

pub(super) fn zrange(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    range(context, arguments, None)
}

/// The older forms of ZRANGE, whose names choose the bounds and the direction.
pub(super) fn range_by(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    by: By,
    direction: Direction,
) -> Result<Reply> {
    range(context, arguments, Some((by, direction)))
}

pub(super) fn zrangestore(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let query = Query::parse(&arguments[3..], None, true)?;
    let set = SortedSet::open(context, &arguments[2])?;
    let items = query.run(context, &set)?;
    store(context, &arguments[1], items, "zrangestore")
}

/// The part of a ZRANGESTORE that follows its first `from` members.
pub(crate) fn range_part(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    from: u64,
) -> Result<Part> {
    let query = Query::parse(&arguments[3..], None, true)?;
    let set = SortedSet::open(context, &arguments[2])?;
    let (span, count) = query.bounds.locate(context, &set, query.direction)?;
    let skipped = query.offset.saturating_add(from);
    let span = skip(context, &set, span, query.direction, skipped)?;
    let (mut items, mut cost, mut ties) = (Vec::new(), 0, Ties::default());
    for (at, item) in (from..count.min(query.limit)).zip(set.items(context, span, query.direction))
    {
        let mut item = item?;
        if cost >= PART_COST_MAX {
            let next = Some(at);
            return Ok(Part { items, next });
        }
        ties.correct(context, &set, &mut item)?;
        cost += cost_of(&item.0, arguments[1].len().max(arguments[2].len()));
        items.push(item);
    }
    Ok(Part { items, next: None })
}

fn range(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: Option<(By, Direction)>,
) -> Result<Reply> {
    let query = Query::parse(&arguments[2..], form, false)?;
    let with_scores = query.with_scores;
    let set = SortedSet::open(context, &arguments[1])?;
    if let (Bounds::Ranks(start, stop), false) = (&query.bounds, with_scores)
        && let ranks = index_range(*start, *stop, set.count())
        && let Some(reply) = set.reply_if_paged(context, ranks, query.direction)?
    {
        return Ok(reply);
    }
    let items = query.run(context, &set)?;
    Ok(items_reply(context, items, with_scores))
}

pub(super) fn count(context: &mut Context<'_>, arguments: &[Bytes], by: By) -> Result<Reply> {
    let bounds = Bounds::parse(by, &arguments[2], &arguments[3])?;
    let set = SortedSet::open(context, &arguments[1])?;
    let (span, _) = bounds.locate(context, &set, Forward)?;
    let below = set.rank(context, &span.start)?;
    let up_to_end = set.rank(context, &span.end)?;
    Ok(Reply::count(up_to_end.saturating_sub(below)))
}

struct Query {
    bounds: Bounds,
    direction: Direction,
    offset: u64,
    limit: u64,
    with_scores: bool,
}

impl Query {
    /// Reads two bounds and the options. `form` is what the command's name has already chosen.
    fn parse(arguments: &[Bytes], form: Option<(By, Direction)>, is_stored: bool) -> Result<Self> {
        let (mut by, mut direction) = form.unzip();
        let (mut offset, mut limit, mut with_scores) = (0, -1, false);
        let mut rest = arguments[2..].iter();
        while let Some(option) = rest.next() {
            match &keyword(option)[..] {
                b"withscores" if !is_stored => with_scores = true,
                b"limit" if rest.len() >= 2 => {
                    offset = integer(next(&mut rest)?)?;
                    limit = integer(next(&mut rest)?)?;
                }
                b"rev" if direction.is_none() => direction = Some(Reverse),
                b"byscore" if by.is_none() => by = Some(By::Score),
                b"bylex" if by.is_none() => by = Some(By::Name),
                _ => return Err(Error::syntax()),
            }
        }
        let (by, direction) = (by.unwrap_or(By::Rank), direction.unwrap_or(Forward));
        let (mut low, mut high) = (&arguments[0], &arguments[1]);
        match by {
            By::Rank if limit != -1 => {
                return Err(Error::of(
                    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
                ));
            }
            By::Name if with_scores => {
                return Err(Error::of(
                    "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
                ));
            }
            By::Rank => offset = 0,
            _ if direction == Reverse => (low, high) = (high, low),
            _ => {}
        }
        // A negative offset skips all members, and a negative limit takes all.
        let [offset, limit] = [offset, limit].map(i64::cast_unsigned);
        Ok(Self {
            bounds: Bounds::parse(by, low, high)?,
            direction,
            offset,
            limit,
            with_scores,
        })
    }

    fn run(self, context: &Context<'_>, set: &SortedSet) -> Result<Vec<Item>> {
        let mut items = self.read_stored(context, set)?;
        Ties::correct_all(context, set, &mut items)?;
        Ok(items)
    }

    fn read_stored(self, context: &Context<'_>, set: &SortedSet) -> Result<Vec<Item>> {
        if let Bounds::Ranks(start, stop) = self.bounds
            && let ranks = index_range(start, stop, set.count())
            && let Some(items) = set.read_ranks_if_paged(context, ranks, self.direction)?
        {
            return Ok(items);
        }
        let is_count_exact = matches!(self.bounds, Bounds::Ranks(..));
        let (span, count) = self.bounds.locate(context, set, self.direction)?;
        if is_count_exact {
            set.require_reads(context, count)?;
        }
        let walked = if self.offset <= WALK_COUNT_MAX {
            self.offset
        } else {
            0
        };
        let span = skip(context, set, span, self.direction, self.offset - walked)?;
        let mut items = set.items(context, span, self.direction).fuse();
        for _ in 0..walked {
            items.next().transpose()?;
        }
        (0..count.min(self.limit))
            .zip(items)
            .map(|(_, item)| item)
            .collect()
    }
}
