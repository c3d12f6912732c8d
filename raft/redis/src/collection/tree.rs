//! A counted B+tree whose pages are rows of a collection (docs/adr/0044).
//!
//! The root is part of the collection's record. All other pages are read by point lookups, so no
//! read passes a tombstone. Each link counts the entries below it, which gives ranks.
//!
//! Splits and merges depend only on the contents, so the pages are equal on all replicas.

mod cursor;
mod detached;
mod edit;
mod page;
mod search;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::layout::{StackKey, copied, put_varint, take_count, take_varint, varint_bytes};
use crate::{Context, Result};
pub(crate) use cursor::{Cursor, Passed, ROW_KEY_BYTES};
pub(crate) use page::Entry;
use page::{BAD_PAGE, Page, PageRef, encode_number};
pub(crate) use search::Finger;

/// The table of the pages.
pub(crate) const PAGES: u8 = 10;

/// Distinct keys with values, in order. Changes take effect when the collection is saved.
///
/// The tree of a list has empty keys instead, and is used only by rank.
///
/// Invariants:
/// - A link leads to a page of the next lower level, and has the count of the entries below it.
/// - The keys below a link are from its key on, and below the key of the next link.
/// - Only the root may be empty, and it is a leaf then.
/// - Each row of the table is either below the root or below `detached`.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    /// Of the collection's rows.
    prefix: StackKey,
    root: Page,
    count: u64,
    /// The highest page number that was used. The first is 1.
    last_number: u64,
    /// The row that lists pages which were cut off and are not yet deleted, or 0.
    detached: u64,
}

impl Tree {
    #[inline]
    pub(crate) fn new(prefix: StackKey) -> Self {
        Self {
            prefix,
            root: Page::empty_leaf(),
            count: 0,
            last_number: 0,
            detached: 0,
        }
    }

    /// Takes its state from the result of `encode_into`.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) -> Result<()> {
        self.count = take_count(&mut bytes)?;
        self.last_number = take_varint(&mut bytes)?;
        self.detached = take_varint(&mut bytes)?;
        self.root = Page::decode(copied(bytes))?;
        Ok(())
    }

    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        for number in [self.count, self.last_number, self.detached] {
            put_varint(out, number);
        }
        out.extend_from_slice(self.root.bytes());
    }

    /// The length of what `encode_into` appends.
    pub(super) fn encoded_bytes(&self) -> usize {
        varint_bytes(self.count)
            + varint_bytes(self.last_number)
            + varint_bytes(self.detached)
            + self.root.len()
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// A copy of the value of `key`.
    pub(crate) fn get(&self, context: &Context<'_>, key: &[u8]) -> Result<Option<Bytes>> {
        let mut value = None;
        self.descend(context, &mut |page| {
            if !page.is_leaf() {
                return Ok(Some(page.link(page.link_index(key)?)?.number));
            }
            if let (index, true) = page.search(key)? {
                value = Some(copied(page.entry(index)?.1));
            }
            Ok(None)
        })?;
        Ok(value)
    }

    /// The number of keys below `key`.
    pub(crate) fn rank(&self, context: &Context<'_>, key: &[u8]) -> Result<u64> {
        let (mut rank, mut count) = (0_u64, self.count);
        self.descend(context, &mut |page| {
            if page.is_leaf() {
                rank = rank.saturating_add(page.search(key)?.0 as u64);
                return Ok(None);
            }
            let (index, end) = (page.link_index(key)?, page.entry_count());
            let before = if index <= end / 2 {
                page.count_below(0..index)?
            } else {
                count
                    .checked_sub(page.count_below(index..end)?)
                    .ok_or(BAD_PAGE)?
            };
            let link = page.link(index)?;
            (rank, count) = (rank.saturating_add(before), link.count);
            Ok(Some(link.number))
        })?;
        Ok(rank)
    }

    /// Lends `step` the root, and then each child whose number it returns.
    fn descend(
        &self,
        context: &Context<'_>,
        step: &mut dyn FnMut(PageRef<'_>) -> Result<Option<u64>>,
    ) -> Result<()> {
        let (mut next, mut level) = (step(self.root.borrowed())?, self.root.level());
        while let Some(number) = next {
            next = with_child(context, &self.key_of(number), level, &mut *step)?;
            level -= 1;
        }
        Ok(())
    }

    /// The page that the link at `index` leads to.
    fn child(&self, context: &Context<'_>, parent: &Page, index: usize) -> Result<Page> {
        let key = self.key_of(parent.link(index)?.number);
        Page::decode_child(context.get_page(&key)?.ok_or(BAD_PAGE)?, parent.level())
    }

    fn new_number(&mut self) -> Result<u64> {
        self.last_number = self.last_number.checked_add(1).ok_or(BAD_PAGE)?;
        Ok(self.last_number)
    }

    fn delete_page(&self, context: &mut Context<'_>, number: u64) -> Result<()> {
        context.delete(copied(&self.key_of(number)))
    }

    #[inline]
    fn key_of(&self, number: u64) -> StackKey {
        self.prefix.of_row(PAGES, &encode_number(number))
    }
}

/// Like [`Tree::child`], but lends the page with this key to `read`, which must not read another.
#[inline]
fn with_child<T>(
    context: &Context<'_>,
    key: &[u8],
    parent_level: u8,
    mut read: impl FnMut(PageRef<'_>) -> Result<T>,
) -> Result<T> {
    let found = context.with_row(key, |row| {
        context.charge_page(key.len() + row.len())?;
        read(Page::decode_child(row, parent_level)?)
    })?;
    found.unwrap_or(Err(BAD_PAGE))
}
