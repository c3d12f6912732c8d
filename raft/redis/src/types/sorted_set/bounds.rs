//! Reads the bounds of a range of ranks, scores or names, and turns them into positions.

use bytes::Bytes;

use super::SortedSet;
use super::long_names::locate_bound;
use super::position::{ALL, NONE, SCORE_BYTES, after, after_score, before_score};
use crate::arguments::{index_range, integer};
use crate::collection::members::{NAME_BYTES_MAX, short_name};
use crate::layout::join;
use crate::number::parse_float_lenient;
use crate::{Context, Direction, Error, Result, Span};

/// What the bounds of a range are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Name,
}

/// A range as the client gave it.
pub(super) enum Bounds {
    /// Inclusive, and counted in the direction of the read.
    Ranks(i64, i64),
    Scores(Span),
    /// Half-open.
    Names(NameBound, NameBound),
}

/// A place among the names.
pub(super) enum NameBound {
    Before(Bytes),
    After(Bytes),
    End,
}

impl Bounds {
    pub(super) fn parse(by: By, low: &Bytes, high: &Bytes) -> Result<Self> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(low)?, integer(high)?),
            By::Score => Self::Scores(score_bound(low, false)?..score_bound(high, true)?),
            By::Name => Self::Names(name_bound(low, false)?, name_bound(high, true)?),
        })
    }

    /// The positions to read in `direction`, and how many members to take there at most.
    pub(super) fn locate(
        self,
        context: &Context<'_>,
        set: &SortedSet,
        direction: Direction,
    ) -> Result<(Span, u64)> {
        let span = match self {
            _ if set.count() == 0 => NONE,
            Self::Scores(span) => span,
            Self::Names(low, high) => low.locate(context, set)?..high.locate(context, set)?,
            Self::Ranks(start, stop) => {
                let ranks = index_range(start, stop, set.count());
                let span = skip(context, set, ALL, direction, ranks.start)?;
                return Ok((span, ranks.end - ranks.start));
            }
        };
        Ok((span, u64::MAX))
    }
}

/// What remains of `span` without its first `count` members in `direction`. They are not read.
pub(super) fn skip(
    context: &Context<'_>,
    set: &SortedSet,
    span: Span,
    direction: Direction,
    count: u64,
) -> Result<Span> {
    Ok(match direction {
        _ if count == 0 => span,
        Direction::Forward => {
            let rank = set.rank(context, &span.start)?.saturating_add(count);
            set.position_at(context, rank)?..span.end
        }
        Direction::Reverse => {
            let rank = set.rank(context, &span.end)?.saturating_sub(count);
            span.start..set.position_at(context, rank)?
        }
    })
}

impl NameBound {
    fn locate(&self, context: &Context<'_>, set: &SortedSet) -> Result<Bytes> {
        let (name, end): (_, &[u8]) = match self {
            Self::End => return Ok(ALL.end),
            Self::Before(name) if name.is_empty() => return Ok(ALL.start),
            Self::Before(name) => (name, &[]),
            Self::After(name) => (name, &[0]),
        };
        if name.len() <= NAME_BYTES_MAX || !context.rules.compares_long_bounds() {
            return locate_name(context, set, &join(&[&short_name(name), end]));
        }
        let first = locate_name(context, set, &after(&name[..NAME_BYTES_MAX]))?;
        locate_bound(context, set, first, &join(&[name, end]))
    }
}

/// The position where short names reach `name`. As in Redis, names must ascend with the scores.
fn locate_name(context: &Context<'_>, set: &SortedSet, name: &[u8]) -> Result<Bytes> {
    let score = set.position_at(context, 0)?.slice(..SCORE_BYTES);
    let highest = set.position_at(context, set.count() - 1)?;
    if highest.starts_with(&score) {
        return Ok(join(&[&score, name]));
    }
    let (mut low, mut high) = (0, set.count());
    while low < high {
        let middle = u64::midpoint(low, high);
        if set.position_at(context, middle)?[SCORE_BYTES..] < *name {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    set.position_at(context, low)
}

fn score_bound(text: &[u8], is_high: bool) -> Result<Bytes> {
    let exclusive = text.strip_prefix(b"(");
    let score = parse_float_lenient(exclusive.unwrap_or(text))
        .ok_or(Error::of("ERR min or max is not a float"))?;
    Ok(if exclusive.is_some() == is_high {
        before_score(score)
    } else {
        after_score(score)
    })
}

fn name_bound(text: &Bytes, is_high: bool) -> Result<NameBound> {
    match (&text[..], is_high) {
        (b"-", _) => Ok(NameBound::Before(Bytes::new())),
        (b"+", _) => Ok(NameBound::End),
        ([b'[', ..], false) | ([b'(', ..], true) => Ok(NameBound::Before(text.slice(1..))),
        ([b'[' | b'(', ..], _) => Ok(NameBound::After(text.slice(1..))),
        _ => Err(Error::of("ERR min or max not valid string range item")),
    }
}
