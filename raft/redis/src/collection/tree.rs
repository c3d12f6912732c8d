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

use crate::layout::{StackKey, put_varint, take_varint};
use crate::{Context, Result};
pub(crate) use cursor::{Cursor, Passed, ROW_KEY_BYTES};
pub(crate) use page::Entry;
use page::{BAD_PAGE, Page, encode_number};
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
    prefix: Bytes,
    root: Page,
    count: u64,
    /// The highest page number that was used. The first is 1.
    last_number: u64,
    /// The row that lists pages which were cut off and are not yet deleted, or 0.
    detached: u64,
}

impl Tree {
    pub(crate) fn new(prefix: Bytes) -> Self {
        Self {
            prefix,
            root: Page::empty_leaf(),
            count: 0,
            last_number: 0,
            detached: 0,
        }
    }

    pub(crate) fn decode(prefix: Bytes, mut bytes: Bytes) -> Result<Self> {
        Ok(Self {
            prefix,
            count: take_varint(&mut bytes)?,
            last_number: take_varint(&mut bytes)?,
            detached: take_varint(&mut bytes)?,
            root: Page::decode(bytes)?,
        })
    }

    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        for number in [self.count, self.last_number, self.detached] {
            put_varint(out, number);
        }
        out.extend_from_slice(self.root.bytes());
    }

    /// At least what `encode_into` appends.
    pub(super) fn encoded_bytes_max(&self) -> usize {
        24 + self.root.bytes().len()
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// A copy of the value of `key`. It would otherwise keep its page in memory.
    pub(crate) fn get(&self, context: &Context<'_>, key: &[u8]) -> Result<Option<Bytes>> {
        let mut page = &self.root;
        let mut below;
        while !page.is_leaf() {
            below = self.child(context, page, page.link_index(key)?)?;
            page = &below;
        }
        match page.search(key)? {
            (index, true) => Ok(Some(Bytes::copy_from_slice(page.entry(index)?.1))),
            (_, false) => Ok(None),
        }
    }

    /// The number of keys below `key`.
    pub(crate) fn rank(&self, context: &Context<'_>, key: &[u8]) -> Result<u64> {
        let (mut page, mut rank) = (&self.root, 0);
        let mut below;
        while !page.is_leaf() {
            let index = page.link_index(key)?;
            rank += page.count_before(index)?;
            below = self.child(context, page, index)?;
            page = &below;
        }
        Ok(rank + page.search(key)?.0 as u64)
    }

    /// The page that the link at `index` leads to.
    fn child(&self, context: &Context<'_>, parent: &Page, index: usize) -> Result<Page> {
        let key = self.key_of(parent.link(index)?.number);
        let page = Page::decode(context.get_page(&key)?.ok_or(BAD_PAGE)?)?;
        // The levels also end a cycle of links.
        if Some(page.level()) != parent.level().checked_sub(1) || page.entry_count() == 0 {
            return Err(BAD_PAGE);
        }
        Ok(page)
    }

    fn new_number(&mut self) -> Result<u64> {
        self.last_number = self.last_number.checked_add(1).ok_or(BAD_PAGE)?;
        Ok(self.last_number)
    }

    fn delete_page(&self, context: &mut Context<'_>, number: u64) -> Result<()> {
        context.delete(Bytes::copy_from_slice(&self.key_of(number)))
    }

    #[inline]
    fn key_of(&self, number: u64) -> StackKey {
        StackKey::join(&[&self.prefix, &[PAGES], &encode_number(number)])
    }
}
