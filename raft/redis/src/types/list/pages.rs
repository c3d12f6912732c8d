//! The elements of a list in pages, which it gets when a write has searched far into it (docs/adr/0082).
//!
//! A search then reads a row for many elements, and an insertion moves none. A list changes its
//! layout within one command, so only a list of limited size has pages.

use std::ops::Range;

use bytes::Bytes;

use super::sequence::{End, List};
use crate::collection::tree::Tree;
use crate::sink::Sink;
use crate::{Context, Direction, Result, WORK_MAX};

/// As for the names of members. The offsets within a page have 16 bits.
const ELEMENT_BYTES_MAX: u64 = 4 << 10;
/// Of the elements, each with the key. With the limit on their count, a change of layout takes at
/// most half of the work budget.
const LIST_BYTES_MAX: u64 = 16 << 20;
/// No list moves to pages once its request has used this part of the budget, which a script needs itself.
const BUDGET_DIVISOR: u64 = 8;

impl List {
    pub(super) fn is_paged(&self) -> bool {
        self.collection.tree().is_some()
    }

    /// Call it before changing the elements that a search has found, after comparing so many.
    pub(super) fn move_to_pages_if_searched(
        &mut self,
        context: &mut Context<'_>,
        compared_count: u64,
    ) -> Result<()> {
        // The margin keeps a list near the limits from moving back and forth.
        if compared_count <= context.environment.inline_count_max as u64
            || self.collection.is_inline()
            || self.is_paged()
            || !self.fits_pages(context, self.count() / 8)
            || !context.rules.has_list_pages()
            || context.work() > WORK_MAX / BUDGET_DIVISOR
        {
            return Ok(());
        }
        let items = self.pop(context, End::Head, self.count())?;
        self.insert_entries(context, 0, &items)
    }

    /// Adds an element to a list in pages. If it does not fit, the list moves to rows without it.
    pub(super) fn try_insert_paged(
        &mut self,
        context: &mut Context<'_>,
        index: u64,
        item: &Bytes,
    ) -> Result<bool> {
        self.element_bytes_max = self.element_bytes_max.max(item.len() as u64);
        if self.fits_pages(context, 1) {
            return self
                .insert_entries(context, index, std::slice::from_ref(item))
                .map(|()| true);
        }
        self.leave_pages(context).map(|()| false)
    }

    /// Call it before adding `count` elements, so that none is written to a page and then to a row.
    pub(super) fn leave_pages_unless_fitting(
        &mut self,
        context: &mut Context<'_>,
        count: u64,
    ) -> Result<()> {
        if self.is_paged() && !self.fits_pages(context, count) {
            self.leave_pages(context)?;
        }
        Ok(())
    }

    /// Removes elements that exist.
    pub(super) fn remove_paged(
        &mut self,
        context: &mut Context<'_>,
        indexes: Range<u64>,
    ) -> Result<()> {
        self.collection.count -= indexes.end - indexes.start;
        self.collection.tree_mut().remove_ranks(context, indexes)
    }

    fn leave_pages(&mut self, context: &mut Context<'_>) -> Result<()> {
        let items = self.read(context, 0..self.count())?;
        self.collection.clear(context)?;
        self.positions.end = self.positions.start;
        self.push(context, End::Tail, items)
    }

    fn insert_entries(
        &mut self,
        context: &mut Context<'_>,
        index: u64,
        items: &[Bytes],
    ) -> Result<()> {
        let entries: Vec<_> = items.iter().map(|item| (&[][..], &item[..])).collect();
        self.collection.count += items.len() as u64;
        self.collection
            .tree_mut()
            .insert_at(context, index, &entries)
    }

    fn fits_pages(&self, context: &Context<'_>, added_count: u64) -> bool {
        let count = self.count() + added_count;
        count / 2 < context.paged_count_max()
            && self.element_bytes_max <= ELEMENT_BYTES_MAX
            && count.saturating_mul(self.collection.key.len() as u64 + self.element_bytes_max)
                <= LIST_BYTES_MAX
    }
}

/// Adds the elements at `indexes`, which exist and are not empty.
pub(super) fn read(
    context: &Context<'_>,
    tree: &Tree,
    indexes: Range<u64>,
    sink: &mut Sink<'_, Bytes>,
) -> Result<()> {
    let mut cursor = tree.cursor_at(context, indexes.start, Direction::Forward)?;
    for _ in indexes {
        let entry = cursor.pass_existing()?;
        sink.lend(entry.value, || entry.share(entry.value));
    }
    Ok(())
}
