//! Searches that read a leaf once for many of its entries.

use std::ops::ControlFlow;

use super::Tree;
use super::page::Page;
use crate::{Context, Direction, Result};

/// The work of comparing an entry, besides that of reading its page.
const COMPARISON_WORK: u64 = 4;

impl Tree {
    /// Shows `visit` each value until it breaks. It is much cheaper than a cursor, and keeps no page.
    pub(crate) fn visit_values(
        &self,
        context: &Context<'_>,
        direction: Direction,
        mut visit: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Result<()> {
        self.visit_below(context, &self.root, direction, &mut visit)
            .map(drop)
    }

    fn visit_below(
        &self,
        context: &Context<'_>,
        page: &Page,
        direction: Direction,
        visit: &mut impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>> {
        let count = page.entry_count();
        context.charge(COMPARISON_WORK * count as u64)?;
        for step in 0..count {
            let index = match direction {
                Direction::Forward => step,
                Direction::Reverse => count - 1 - step,
            };
            let flow = if page.is_leaf() {
                visit(page.entry(index)?.1)
            } else {
                self.visit_below(
                    context,
                    &self.child(context, page, index)?,
                    direction,
                    visit,
                )?
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Looks keys up, and keeps the last leaf. So ascending keys descend about once for each leaf.
pub(crate) struct Finger<'a> {
    tree: &'a Tree,
    leaf: Page,
}

impl<'a> Finger<'a> {
    pub(crate) fn new(tree: &'a Tree) -> Self {
        Self {
            tree,
            leaf: Page::empty_leaf(),
        }
    }

    /// It is charged at most like the read of a row.
    pub(crate) fn contains(&mut self, context: &Context<'_>, key: &[u8]) -> Result<bool> {
        let work_before = context.work();
        context.charge(8 * COMPARISON_WORK + key.len() as u64)?;
        let (index, is_found) = self.leaf.search(key)?;
        if is_found || (1..self.leaf.entry_count()).contains(&index) {
            return Ok(is_found);
        }
        let mut page = self.tree.root.clone();
        while !page.is_leaf() {
            page = self.tree.child(context, &page, page.link_index(key)?)?;
        }
        self.leaf = page;
        context.charge_as_read(work_before, key.len());
        Ok(self.leaf.search(key)?.1)
    }
}
