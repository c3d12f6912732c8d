//! The elements of a list in rows. Each is a row whose key is its *position*.
//!
//! Positions ascend from head to tail. They are consecutive except for the holes that LREM leaves.

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::sequence::{End, List, Occurrence};
use crate::context::{POINT_DELETES_MAX, ROW_WORK, WRITE_WORK};
use crate::sink::Sink;
use crate::{Context, Direction, Error, Result, Span};

/// The table of the elements.
pub(super) const ELEMENTS: u8 = 3;
/// Up to this many point reads cost less than a scan with its thread switch.
const POINT_READS_MAX: u64 = 32;
/// Fewer holes do not slow a scan enough to justify rewriting the list.
const REWRITE_HOLES_MIN: u64 = 1_024;
/// A larger list keeps its holes, so that a rewrite takes a small part of the work budget.
const REWRITE_BYTES_MAX: u64 = 4 << 20;

impl List {
    /// Adds the elements at `indexes`, which are not empty.
    pub(super) fn read_rows(
        &self,
        context: &Context<'_>,
        indexes: Range<u64>,
        sink: &mut Sink<'_, Bytes>,
    ) -> Result<()> {
        let count = indexes.end - indexes.start;
        context.require(count, self.collection.row_work_min())?;
        let start = self.position_of(context, indexes.start)?;
        let end = 1 + match count {
            1 => start,
            _ => self.position_of(context, indexes.end - 1)?,
        };
        // `require` has bounded the count.
        sink.reserve(usize::try_from(count).unwrap_or(0));
        if end == start + count && count <= POINT_READS_MAX {
            for position in start..end {
                let key = (self.collection).lookup_key(ELEMENTS, &position.to_be_bytes());
                if let Some(item) = context.get(&key)? {
                    sink.push(item, std::convert::identity);
                }
            }
        } else {
            context.scan_values(self.span(ELEMENTS, &(start..end)), sink)?;
        }
        if matches!(sink, Sink::Items(items) if items.len() as u64 != count) {
            return Err(Error::Corrupt("list"));
        }
        Ok(())
    }

    pub(super) fn put_row(
        &mut self,
        context: &mut Context<'_>,
        position: u64,
        item: Bytes,
    ) -> Result<()> {
        self.element_bytes_max = self.element_bytes_max.max(item.len() as u64);
        context.put(self.key(ELEMENTS, position), item)
    }

    /// Adds a position at an end and returns it.
    pub(super) fn extend(&mut self, end: End) -> u64 {
        match end {
            End::Head => self.positions.start -= 1,
            End::Tail => self.positions.end += 1,
        }
        end.at(&self.positions, 0)
    }

    /// Frees a position for a new element at `index`. Elements move to the nearest hole or end.
    pub(super) fn free_position(&mut self, context: &mut Context<'_>, index: u64) -> Result<u64> {
        if index == self.count() {
            return Ok(self.extend(End::Tail));
        }
        if index == 0 {
            return Ok(self.extend(End::Head));
        }
        let Range { start, end } = self.positions;
        let next = self.position_of(context, index)?;
        let reach = (next - start).min(end - next);
        let before = self.first_hole(context, &(next - reach..next), End::Tail)?;
        let after = self.first_hole(context, &(next..next + reach), End::Head)?;
        let count_before = next - before.map_or(start, |hole| hole + 1);
        let count_after = after.unwrap_or(end) - next;
        if count_before.min(count_after) > index.min(self.count() - index) {
            return Err(Error::Corrupt("list holes"));
        }
        let (side, hole, moved, first, freed) = if count_before < count_after {
            let moved = index - count_before..index;
            (End::Head, before, moved, next - count_before - 1, next - 1)
        } else {
            (End::Tail, after, index..index + count_after, next + 1, next)
        };
        context.require(moved.end - moved.start, WRITE_WORK)?;
        for (position, item) in (first..).zip(self.read(context, moved)?) {
            self.put_row(context, position, item)?;
        }
        if let Some(hole) = hole {
            self.mark_holes(context, &[hole], false)?;
        } else {
            self.extend(side);
        }
        Ok(freed)
    }

    /// Deletes elements at an end and the holes next to them. The caller updates the count.
    pub(super) fn trim_rows(
        &mut self,
        context: &mut Context<'_>,
        end: End,
        count: u64,
    ) -> Result<()> {
        let width = if count == self.count() {
            count + self.hole_count()
        } else {
            let outermost = self.position_of(context, end.at(&(0..self.count()), count))?;
            end.distance(&self.positions, outermost)
        };
        let (removed, kept) = end.split(&self.positions, width);
        if count == 1 || width == count {
            self.delete_rows(context, ELEMENTS, end.split(&removed, count).0)?;
        } else {
            context.delete_span(self.span(ELEMENTS, &removed), count)?;
        }
        if width > count {
            self.trim_holes(context, &removed, end)?;
        }
        self.positions = kept;
        Ok(())
    }

    /// Removes elements, given in ascending order. Those at the ends leave no holes.
    pub(super) fn remove_rows(
        &mut self,
        context: &mut Context<'_>,
        found: &[Occurrence],
    ) -> Result<()> {
        let has_index = |(found, index): &(&Occurrence, u64)| found.index == *index;
        let leading = found.iter().zip(0..).take_while(has_index).count();
        let from_tail = found[leading..].iter().rev().zip((0..self.count()).rev());
        let trailing = from_tail.take_while(has_index).count();
        let holes: Vec<_> = found[leading..found.len() - trailing]
            .iter()
            .map(|found| found.position)
            .collect();
        context.require(holes.len() as u64, WRITE_WORK)?;
        self.trim(context, End::Head, leading as u64)?;
        self.trim(context, End::Tail, trailing as u64)?;
        for hole in &holes {
            context.delete(self.key(ELEMENTS, *hole))?;
        }
        self.mark_holes(context, &holes, true)?;
        self.collection.count -= holes.len() as u64;
        self.rewrite_if_sparse(context)
    }

    /// The key of an element or a block of holes.
    pub(super) fn key(&self, table: u8, number: u64) -> Bytes {
        self.collection.row_key(table, &number.to_be_bytes())
    }

    /// The numbers and values of rows of a table.
    pub(super) fn scan<'a>(
        &'a self,
        context: &'a Context<'_>,
        table: u8,
        numbers: &Range<u64>,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = Result<(u64, Bytes)>> + 'a> {
        let rows = context.scan(self.span(table, numbers), direction);
        Box::new(rows.map(|row| {
            let (key, value) = row?;
            Ok((self.collection.rest_of(&key).try_get_u64()?, value))
        }))
    }

    /// Deletes rows of a table without reading them.
    pub(super) fn delete_rows(
        &self,
        context: &mut Context<'_>,
        table: u8,
        mut numbers: Range<u64>,
    ) -> Result<()> {
        match numbers.end - numbers.start {
            ..=POINT_DELETES_MAX => {
                numbers.try_for_each(|number| context.delete(self.key(table, number)))
            }
            count => context.delete_span(self.span(table, &numbers), count),
        }
    }

    fn span(&self, table: u8, numbers: &Range<u64>) -> Span {
        self.key(table, numbers.start)..self.key(table, numbers.end)
    }

    /// Closes the holes once they outnumber the elements. Otherwise one job that stays in a list of
    /// running jobs would keep a hole for each job that finishes after it.
    fn rewrite_if_sparse(&mut self, context: &mut Context<'_>) -> Result<()> {
        let row_bytes = ROW_WORK + self.collection.key.len() as u64 + self.element_bytes_max;
        if self.hole_count() < self.count().max(REWRITE_HOLES_MIN)
            || self.count().saturating_mul(row_bytes) > REWRITE_BYTES_MAX
        {
            return Ok(());
        }
        let items = self.pop(context, End::Head, self.count())?;
        self.push(context, End::Tail, items)
    }
}
