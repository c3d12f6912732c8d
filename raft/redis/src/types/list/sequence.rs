//! A list in any layout. An *index* counts elements from the head, starting at 0.
//!
//! Inline elements are handled here; `rows` and `pages` handle the other layouts.

use std::ops::{ControlFlow, Range};

use bytes::{Buf, Bytes};

use super::pages;
use super::rows::ELEMENTS;
use crate::arguments::keyword;
use crate::collection::Collection;
use crate::context::ROW_WORK;
use crate::sink::Sink;
use crate::{Context, Direction, Error, Kind, Result};

/// Set while the list is estimated to be too large for one listpack of Redis.
pub(super) const FLAG_QUICKLIST: u8 = 1;
/// The default size of such a listpack.
const LISTPACK_BYTES_MAX: u64 = 8 << 10;
/// The middle of all positions. A push moves an end by one, so neither end can overflow.
pub(super) const FIRST_POSITION: u64 = 1 << 63;

/// An open list. An absent key is an empty list.
///
/// Invariants, while it is in rows and has no pages:
/// - All rows are within `positions`, whose first and last position hold elements.
/// - Exactly the other positions without an element are marked as holes.
pub(super) struct List {
    pub(super) collection: Box<Collection>,
    pub(super) positions: Range<u64>,
    /// The length of the longest element that was ever written to a row or page.
    pub(super) element_bytes_max: u64,
}

impl List {
    pub(super) fn open(context: &mut Context<'_>, key: &Bytes) -> Result<Self> {
        Self::new(Collection::open_or_new(context, key, Kind::List)?)
    }

    pub(super) fn new(collection: Box<Collection>) -> Result<Self> {
        let (mut positions, mut element_bytes_max) = (FIRST_POSITION..FIRST_POSITION, 0);
        if !collection.is_inline() {
            let mut header = &collection.header[..];
            positions = header.try_get_u64()?..header.try_get_u64()?;
            element_bytes_max = header.try_get_u64()?;
            let is_reachable =
                |position: u64| position.abs_diff(FIRST_POSITION) < FIRST_POSITION / 2;
            if positions.end.checked_sub(positions.start) < Some(collection.count)
                || !is_reachable(positions.start)
                || !is_reachable(positions.end)
                || element_bytes_max > u32::MAX.into()
            {
                return Err(Error::Corrupt("list header"));
            }
        }
        Ok(Self {
            collection,
            positions,
            element_bytes_max,
        })
    }

    pub(super) fn into_collection(mut self) -> Box<Collection> {
        if self.is_paged() {
            self.positions = FIRST_POSITION..FIRST_POSITION + self.count();
        }
        if !self.collection.is_inline() {
            let fields = [
                self.positions.start,
                self.positions.end,
                self.element_bytes_max,
            ];
            self.collection
                .header
                .set(fields.map(u64::to_be_bytes).as_flattened());
            let bytes = self.count().saturating_mul(self.element_bytes_max + 2);
            self.collection.flags = u8::from(bytes > LISTPACK_BYTES_MAX) * FLAG_QUICKLIST;
        }
        self.collection
    }

    pub(super) fn save(self, context: &mut Context<'_>, event: &'static str) -> Result<()> {
        self.into_collection().close(context, Some(event))
    }

    pub(super) fn count(&self) -> u64 {
        self.collection.count
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// The elements at `indexes`, which exist.
    pub(super) fn read(&self, context: &Context<'_>, indexes: Range<u64>) -> Result<Vec<Bytes>> {
        self.read_into(context, indexes, Sink::collecting())
    }

    /// Like `read`. Returns what `sink` keeps.
    pub(super) fn read_into(
        &self,
        context: &Context<'_>,
        indexes: Range<u64>,
        mut sink: Sink<'_, Bytes>,
    ) -> Result<Vec<Bytes>> {
        if indexes.is_empty() {
            return sink.finish();
        }
        let count = indexes.end - indexes.start;
        context.charge(ROW_WORK.saturating_mul(count))?;
        if let Some(tree) = self.collection.tree() {
            pages::read(context, tree, indexes, &mut sink)?;
        } else if self.collection.is_inline() {
            let inline = &self.collection.inline;
            sink.reserve(slot(count));
            for (item, _) in inline.range(slot(indexes.start)..slot(indexes.end)) {
                sink.lend(item, || inline.share(item));
            }
        } else {
            self.read_rows(context, indexes, &mut sink)?;
        }
        sink.finish()
    }

    /// Up to `found_max` occurrences of `value` within `compared_max` elements from an end.
    /// Neither limit is zero.
    pub(super) fn find(
        &self,
        context: &Context<'_>,
        value: &[u8],
        from: End,
        found_max: u64,
        compared_max: u64,
    ) -> Result<Vec<Occurrence>> {
        let (mut found, mut distance) = (Vec::new(), 0);
        let distance_end = self.count().min(compared_max);
        let mut compare = |position: u64, item: &[u8]| {
            if item == value {
                let index = from.at(&(0..self.count()), distance);
                found.push(Occurrence { index, position });
            }
            distance += 1;
            if distance == distance_end || found.len() as u64 == found_max {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        if self.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(tree) = self.collection.tree() {
            tree.visit_values(context, from.inward(), |item| compare(0, item))?;
            context.charge(ROW_WORK * found.len() as u64)?;
            return Ok(found);
        }
        let items = if self.collection.is_inline() {
            let inline = &self.collection.inline;
            let items: Vec<_> = (0..).zip(inline.elements()).collect();
            let shared = |(at, (item, _))| Ok((at, inline.share(item)));
            from.inward().order(items.into_iter().map(shared))
        } else {
            self.scan(context, ELEMENTS, &self.positions, from.inward())
        };
        for item in items {
            let (position, item) = item?;
            if compare(position, &item).is_break() {
                break;
            }
        }
        Ok(found)
    }

    pub(super) fn push(
        &mut self,
        context: &mut Context<'_>,
        end: End,
        items: impl IntoIterator<Item = Bytes>,
    ) -> Result<()> {
        let mut items = items.into_iter();
        super::require_pushes(context, items.size_hint().0)?;
        self.leave_pages_unless_fitting(context, items.size_hint().0 as u64)?;
        items.try_for_each(|item| {
            let index = if end == End::Head { 0 } else { self.count() };
            self.insert(context, index, item)
        })
    }

    /// Adds an element so that it has `index`, which is at most the count.
    pub(super) fn insert(
        &mut self,
        context: &mut Context<'_>,
        index: u64,
        item: Bytes,
    ) -> Result<()> {
        if self.is_paged() && self.try_insert_paged(context, index, &item)? {
            return Ok(());
        }
        if self.collection.is_inline() {
            self.collection.inline.insert(slot(index), (&item, &[]));
        } else {
            let position = self.free_position(context, index)?;
            self.put_row(context, position, item)?;
        }
        self.collection.count += 1;
        self.move_to_rows_if_overfull(context)
    }

    /// Replaces the element at `index`, which exists.
    pub(super) fn set(&mut self, context: &mut Context<'_>, index: u64, item: Bytes) -> Result<()> {
        if self.collection.is_inline() {
            self.collection.inline.replace(slot(index), (&item, &[]));
            return self.move_to_rows_if_overfull(context);
        }
        if self.is_paged() && self.try_insert_paged(context, index + 1, &item)? {
            return self.remove_paged(context, index..index + 1);
        }
        let position = self.position_of(context, index)?;
        self.put_row(context, position, item)
    }

    /// Takes up to `count` elements, the outermost first.
    pub(super) fn pop(
        &mut self,
        context: &mut Context<'_>,
        end: End,
        count: u64,
    ) -> Result<Vec<Bytes>> {
        let count = count.min(self.count());
        let mut items = self.read(context, end.split(&(0..self.count()), count).0)?;
        if end == End::Tail {
            items.reverse();
        }
        self.trim(context, end, count)?;
        Ok(items)
    }

    /// Removes `count` elements, which exist, without reading them.
    pub(super) fn trim(&mut self, context: &mut Context<'_>, end: End, count: u64) -> Result<()> {
        if self.is_paged() {
            return self.remove_paged(context, end.split(&(0..self.count()), count).0);
        }
        if self.collection.is_inline() {
            let (removed, _) = end.split(&(0..self.count()), count);
            self.collection
                .inline
                .splice(slot(removed.start)..slot(removed.end), &[]);
        } else if count > 0 {
            self.trim_rows(context, end, count)?;
        }
        self.collection.count -= count;
        Ok(())
    }

    /// Removes elements, given in ascending order.
    pub(super) fn remove(&mut self, context: &mut Context<'_>, found: &[Occurrence]) -> Result<()> {
        if self.is_paged() {
            let mut runs = found
                .chunk_by(|one, next| one.index + 1 == next.index)
                .rev();
            return runs.try_for_each(|run| {
                self.remove_paged(context, run[0].index..run[0].index + run.len() as u64)
            });
        }
        if !self.collection.is_inline() {
            return self.remove_rows(context, found);
        }
        for found in found.iter().rev() {
            self.collection.inline.remove(slot(found.index));
            self.collection.count -= 1;
        }
        Ok(())
    }

    fn move_to_rows_if_overfull(&mut self, context: &mut Context<'_>) -> Result<()> {
        if self.collection.is_overfull(context) {
            for (item, _) in self.collection.move_to_rows(context) {
                let position = self.extend(End::Tail);
                self.put_row(context, position, item)?;
            }
        }
        Ok(())
    }
}

fn slot(index: u64) -> usize {
    usize::try_from(index).expect("an inline list is short")
}

/// An element that a search found.
pub(super) struct Occurrence {
    pub(super) index: u64,
    /// Only for a list in rows without pages.
    pub(super) position: u64,
}

/// An end of a list, or of a range of its indexes or positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Head,
    Tail,
}

impl End {
    pub(super) fn parse(argument: &[u8]) -> Result<Self> {
        match &keyword(argument)[..] {
            b"left" => Ok(Self::Head),
            b"right" => Ok(Self::Tail),
            _ => Err(Error::syntax()),
        }
    }

    /// The end and magnitude of a number that counts from the tail if it is negative.
    pub(super) fn of_sign(number: i64) -> (Self, u64) {
        let end = if number < 0 { Self::Tail } else { Self::Head };
        (end, number.unsigned_abs())
    }

    pub(super) fn push_event(self) -> &'static str {
        if self == Self::Head { "lpush" } else { "rpush" }
    }

    pub(super) fn pop_event(self) -> &'static str {
        if self == Self::Head { "lpop" } else { "rpop" }
    }

    /// The direction of a scan that starts here.
    pub(super) fn inward(self) -> Direction {
        match self {
            Self::Head => Direction::Forward,
            Self::Tail => Direction::Reverse,
        }
    }

    /// The number in `range` at `distance` from this end.
    pub(super) fn at(self, range: &Range<u64>, distance: u64) -> u64 {
        match self {
            Self::Head => range.start + distance,
            Self::Tail => range.end - 1 - distance,
        }
    }

    /// The inverse of `at`.
    pub(super) fn distance(self, range: &Range<u64>, number: u64) -> u64 {
        self.at(range, 0).abs_diff(number)
    }

    /// The `count` numbers at this end of `range`, and the others.
    pub(super) fn split(self, range: &Range<u64>, count: u64) -> (Range<u64>, Range<u64>) {
        let Range { start, end } = *range;
        match self {
            Self::Head => (start..start + count, start + count..end),
            Self::Tail => (end - count..end, start..end - count),
        }
    }
}
