//! Order and rank of a sorted set as feature versions below 11 write them.
//!
//! Each member has an order row at its position. About one position in 256 also has a *rank counter*
//! of level 0, and one in 65,536 has one of both levels. A counter holds the number of members from
//! its position up to the next counter of its level. A hash chooses the positions, so the counters
//! need no balancing.
//!
//! ```text
//! level 1   (3)      5
//! level 0   (1) 2    3        2          (n) is in the header
//! members    a  b c  d  e  f  g  h
//! ```

use bytes::Bytes;

use super::position::{self, ALL, SCORE_BYTES, after};
use crate::collection::Collection;
use crate::collection::members::{NAME_BYTES_MAX, hash_of};
use crate::context::POINT_DELETES_MAX;
use crate::layout::{put_sized, put_varint, take_count, take_sized};
use crate::{Context, Direction, Error, Result, Row, Span};

pub(super) const ORDER: u8 = 2;
/// The table of each level of counters.
pub(super) const COUNTERS: [u8; LEVEL_COUNT] = [3, 4];
const LEVEL_COUNT: usize = 2;

/// Reading this many members is cheaper than finding a rank through the counters.
pub(super) const WALK_COUNT_MAX: u64 = 256;

const BAD_COUNT: Error = Error::Corrupt("count in a sorted set");

/// The header of the record. Its methods take the collection for the keys of the rows.
///
/// Invariants:
/// - Unless it was emptied, `lowest` and `highest` are positions of members. No scan leaves these
///   bounds, so none passes the tombstones of a set that is trimmed at an end.
/// - On each level, `leading` and the counts of all counters add up to `count`.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) count: u64,
    /// The members before the first counter of each level.
    pub(super) leading: [u64; LEVEL_COUNT],
    pub(super) lowest: Bytes,
    pub(super) highest: Bytes,
}

impl Index {
    /// Writes the counters of a new set. The positions ascend, and there is at least one.
    pub(super) fn build(
        context: &mut Context<'_>,
        set: &Collection,
        positions: &[Bytes],
    ) -> Result<Self> {
        let mut leading = [0; LEVEL_COUNT];
        for position in positions.iter().rev() {
            for (level, count) in leading.iter_mut().enumerate() {
                *count += 1;
                if has_counter(position, level) {
                    put_counter(context, set, level, position, std::mem::take(count))?;
                }
            }
        }
        Ok(Self {
            count: positions.len() as u64,
            leading,
            lowest: positions[0].clone(),
            highest: positions[positions.len() - 1].clone(),
        })
    }

    pub(super) fn decode(header: &[u8], count: u64) -> Result<Self> {
        if count == 0 {
            return Err(BAD_COUNT);
        }
        let header = &mut Bytes::copy_from_slice(header);
        Ok(Self {
            count,
            leading: [take_count(header)?, take_count(header)?],
            lowest: position::checked(take_sized(header)?)?,
            highest: position::checked(take_sized(header)?)?,
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut header = Vec::with_capacity(12 + self.lowest.len() + self.highest.len());
        for count in self.leading {
            put_varint(&mut header, count);
        }
        put_sized(&mut header, &self.lowest);
        put_sized(&mut header, &self.highest);
        header
    }

    /// Positions and values of the order rows in `span`. A first row that is an end of the set comes
    /// from the header, so looking at the head of a queue needs no scan.
    pub(super) fn rows<'a>(
        &self,
        context: &'a Context<'_>,
        set: &'a Collection,
        mut span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Row>> + use<'a> {
        let end = match direction {
            Direction::Forward if span.start == self.highest => &self.highest,
            Direction::Forward => &self.lowest,
            Direction::Reverse => &self.highest,
        };
        let is_known = span.contains(end) && end.len() <= SCORE_BYTES + NAME_BYTES_MAX;
        let first = is_known.then(|| {
            match direction {
                Direction::Forward => span.start = after(end),
                Direction::Reverse => span.end = end.clone(),
            }
            Ok((end.clone(), Bytes::new()))
        });
        first
            .into_iter()
            .chain(self.scan(context, set, ORDER, span, direction))
    }

    /// The number of members below `position`.
    pub(super) fn rank(
        &self,
        context: &Context<'_>,
        set: &Collection,
        position: &Bytes,
    ) -> Result<u64> {
        if *position >= self.highest {
            return Ok(self.count - u64::from(*position == self.highest));
        }
        let (start, rank) = self.descend(context, set, position, self.count - 1)?;
        Ok(rank + self.sum(context, set, ORDER, start..position.clone())?)
    }

    /// The position of the member with a rank below `count`.
    pub(super) fn position_at(
        &self,
        context: &Context<'_>,
        set: &Collection,
        rank: u64,
    ) -> Result<Bytes> {
        let above = self.count - 1 - rank;
        if above < rank.min(WALK_COUNT_MAX) {
            return nth(self.rows(context, set, ALL, Direction::Reverse), above);
        }
        let (start, passed) = self.descend(context, set, &ALL.end, rank)?;
        let rows = self.rows(context, set, start..ALL.end, Direction::Forward);
        nth(rows, rank - passed)
    }

    /// Counts new members, whose order rows are written. The positions ascend.
    pub(super) fn insert(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        positions: &[Bytes],
    ) -> Result<()> {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return Ok(());
        };
        // All members are counted before any gets a counter, because that only splits a count.
        let changes: Vec<_> = positions.iter().map(|position| (position, 1)).collect();
        for level in 0..LEVEL_COUNT {
            self.adjust(context, set, level, &changes)?;
        }
        self.count += positions.len() as u64;
        // The bounds widen before the counters are added, because their scans stay within them.
        self.lowest = first.min(&self.lowest).clone();
        self.highest = last.max(&self.highest).clone();
        for level in 0..LEVEL_COUNT {
            for position in positions
                .iter()
                .filter(|position| has_counter(position, level))
            {
                self.add_counter(context, set, level, position)?;
            }
        }
        Ok(())
    }

    /// Deletes the order rows and counters of members. The positions ascend;
    /// `is_run` says that no other member lies between them.
    pub(super) fn remove(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        positions: &[Bytes],
        is_run: bool,
    ) -> Result<()> {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return Ok(());
        };
        if is_run && positions.len() as u64 > POINT_DELETES_MAX {
            let rows = set.row_key(ORDER, first)..set.row_key(ORDER, &after(last));
            context.delete_span(rows, positions.len() as u64)?;
        } else {
            for position in positions {
                context.delete(set.row_key(ORDER, position))?;
            }
        }
        for level in 0..LEVEL_COUNT {
            // The preceding counter takes over the members of a removed one.
            let mut changes = Vec::new();
            for position in positions {
                let change = take_counter(context, set, level, position)?.cast_signed() - 1;
                match changes.last_mut() {
                    Some((_, sum)) if is_run => *sum += change,
                    _ => changes.push((position, change)),
                }
            }
            self.adjust(context, set, level, &changes)?;
        }
        let removed = positions.len() as u64;
        self.count = self.count.checked_sub(removed).ok_or(BAD_COUNT)?;
        if self.count == 0 {
            return Ok(());
        }
        // The bounds narrow last: the scans above had to reach the removed positions.
        if *first == self.lowest {
            let rest = after(if is_run { last } else { first })..ALL.end;
            self.lowest = nth(self.rows(context, set, rest, Direction::Forward), 0)?;
        }
        if *last == self.highest {
            let rest = ALL.start..if is_run { first } else { last }.clone();
            self.highest = nth(self.rows(context, set, rest, Direction::Reverse), 0)?;
        }
        Ok(())
    }

    /// Adds each change to the counter before its position, with one seek and one write per counter.
    fn adjust(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        level: usize,
        mut changes: &[(&Bytes, i64)],
    ) -> Result<()> {
        while let Some((last, _)) = changes.last() {
            let (counter, count) = self.counter_before(context, set, level, last)?;
            let start = changes.partition_point(|(position, _)| Some(*position) < counter.as_ref());
            let change = changes[start..].iter().map(|(_, change)| change).sum();
            let count = count.checked_add_signed(change).ok_or(BAD_COUNT)?;
            self.set_count(context, set, level, counter, count)?;
            changes = &changes[..start];
        }
        Ok(())
    }

    /// Gives a counted member a counter. The level below must be complete.
    fn add_counter(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        level: usize,
        position: &Bytes,
    ) -> Result<()> {
        let (counter, count) = self.counter_before(context, set, level, position)?;
        let between = counter.clone().unwrap_or(ALL.start)..position.clone();
        let kept = match level.checked_sub(1) {
            _ if *position == self.highest => count.checked_sub(1).ok_or(BAD_COUNT)?,
            None => self.sum(context, set, ORDER, between)?,
            Some(below) if counter.is_some() => self.sum(context, set, COUNTERS[below], between)?,
            Some(below) => {
                self.leading[below] + self.sum(context, set, COUNTERS[below], between)?
            }
        };
        self.set_count(context, set, level, counter, kept)?;
        let own = count.checked_sub(kept).ok_or(BAD_COUNT)?;
        put_counter(context, set, level, position, own)
    }

    /// The last counter below `position` and its count, or else the leading count.
    fn counter_before(
        &self,
        context: &Context<'_>,
        set: &Collection,
        level: usize,
        position: &Bytes,
    ) -> Result<(Option<Bytes>, u64)> {
        if self.leading[level] < self.count {
            let below = ALL.start..position.clone();
            let mut counters = self.scan(context, set, COUNTERS[level], below, Direction::Reverse);
            if let Some(row) = counters.next() {
                let (counter, mut value) = row?;
                return Ok((Some(counter), take_count(&mut value)?));
            }
        }
        Ok((None, self.leading[level]))
    }

    fn set_count(
        &mut self,
        context: &mut Context<'_>,
        set: &Collection,
        level: usize,
        counter: Option<Bytes>,
        count: u64,
    ) -> Result<()> {
        match counter {
            Some(counter) => put_counter(context, set, level, &counter, count)?,
            None => self.leading[level] = count,
        }
        Ok(())
    }

    /// Position and rank of the last counter that is below `end` and has at most `rank_max`, or else of
    /// the lowest member.
    fn descend(
        &self,
        context: &Context<'_>,
        set: &Collection,
        end: &Bytes,
        rank_max: u64,
    ) -> Result<(Bytes, u64)> {
        let (mut start, mut rank) = (self.lowest.clone(), 0);
        for level in (0..LEVEL_COUNT).rev().filter(|_| rank_max > 0) {
            let mut next_rank = rank.max(self.leading[level]);
            let span = start.clone()..end.clone();
            let mut counters = self.scan(context, set, COUNTERS[level], span, Direction::Forward);
            while next_rank <= rank_max
                && let Some(row) = counters.next()
            {
                let (counter, mut value) = row?;
                (start, rank) = (counter, next_rank);
                next_rank += take_count(&mut value)?;
            }
        }
        Ok((start, rank))
    }

    /// The number of members that the rows of a table in `span` stand for.
    fn sum(&self, context: &Context<'_>, set: &Collection, table: u8, span: Span) -> Result<u64> {
        let rows = self.scan(context, set, table, span, Direction::Forward);
        let counts = rows.map(|row| match row? {
            _ if table == ORDER => Ok(1),
            (_, mut value) => take_count(&mut value),
        });
        counts.sum()
    }

    fn scan<'a>(
        &self,
        context: &'a Context<'_>,
        set: &'a Collection,
        table: u8,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Row>> + use<'a> {
        let start = set.row_key(table, (&span.start).max(&self.lowest));
        let end = set.row_key(table, &span.end.min(after(&self.highest)));
        context.scan(start..end, direction).map(|row| {
            let (key, value) = row?;
            Ok((position::checked(set.rest_of(&key))?, value))
        })
    }
}

pub(super) fn has_counter(position: &[u8], level: usize) -> bool {
    const SPACING: [u64; LEVEL_COUNT] = [1 << 8, 1 << 16];
    hash_of(position).is_multiple_of(SPACING[level])
}

fn put_counter(
    context: &mut Context<'_>,
    set: &Collection,
    level: usize,
    position: &[u8],
    count: u64,
) -> Result<()> {
    let mut value = Vec::new();
    put_varint(&mut value, count);
    context.put(set.row_key(COUNTERS[level], position), value.into())
}

/// Deletes a counter and returns its count; 0 if the position has none.
fn take_counter(
    context: &mut Context<'_>,
    set: &Collection,
    level: usize,
    position: &[u8],
) -> Result<u64> {
    if !has_counter(position, level) {
        return Ok(0);
    }
    let key = set.row_key(COUNTERS[level], position);
    let mut value = context.get(&key)?.ok_or(BAD_COUNT)?;
    context.delete(key)?;
    take_count(&mut value)
}

/// The position of a row that must exist.
fn nth(mut rows: impl Iterator<Item = Result<Row>>, index: u64) -> Result<Bytes> {
    for _ in 0..index {
        rows.next().ok_or(BAD_COUNT)??;
    }
    Ok(rows.next().ok_or(BAD_COUNT)??.0)
}
