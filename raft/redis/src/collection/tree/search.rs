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
