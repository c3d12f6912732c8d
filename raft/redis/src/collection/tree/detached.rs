//! Pages that were cut off a tree, and their deletion in steps.
//!
//! A *list* is a row among the pages that holds page numbers. It may name an older list, as its first
//! number. Deletion takes numbers from the end, so a list never has more than one path's links
//! besides those of one removal.

use super::Tree;
use super::page::{BAD_PAGE, NUMBER_BYTES, Page, decode_number, encode_number};
use crate::{Context, Result, Row};

/// The first byte of a list. No page has such a level.
const LIST: u8 = 0xFF;

impl Tree {
    /// Whether pages wait for [`Tree::delete_detached`].
    pub(crate) fn has_detached(&self) -> bool {
        self.detached != 0
    }

    /// Deletes detached pages until it has found `count_min` entries in them, and returns those.
    pub(crate) fn delete_detached(
        &mut self,
        context: &mut Context<'_>,
        count_min: usize,
    ) -> Result<Vec<Row>> {
        let mut numbers: Vec<_> = self
            .has_detached()
            .then_some(self.detached)
            .into_iter()
            .collect();
        let mut entries = Vec::new();
        while entries.len() < count_min
            && let Some(number) = numbers.pop()
        {
            let row = context.get_page(&self.key_of(number))?.ok_or(BAD_PAGE)?;
            self.delete_page(context, number)?;
            if let [LIST, listed @ ..] = &row[..] {
                numbers.extend(listed.as_chunks().0.iter().copied().map(decode_number));
                continue;
            }
            let page = Page::decode(row)?;
            for index in 0..page.entry_count() {
                if page.is_leaf() {
                    entries.push(page.row(index)?);
                } else {
                    numbers.push(page.link(index)?.number);
                }
            }
        }
        self.detached = 0;
        self.add_detached(context, &numbers)?;
        Ok(entries)
    }

    pub(super) fn add_detached(
        &mut self,
        context: &mut Context<'_>,
        numbers: &[u64],
    ) -> Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }
        let mut list = Vec::with_capacity(1 + NUMBER_BYTES * (1 + numbers.len()));
        list.push(LIST);
        let older = self.has_detached().then_some(&self.detached);
        list.extend(
            older
                .into_iter()
                .chain(numbers)
                .flat_map(|number| encode_number(*number)),
        );
        self.detached = self.new_number()?;
        context.put_page(&self.key_of(self.detached), list.into())
    }
}
