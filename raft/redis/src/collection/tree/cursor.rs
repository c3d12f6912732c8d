//! Reads the entries of a tree in order or in reverse.

use bytes::Bytes;

use super::Tree;
use super::page::{BAD_PAGE, Page};
use crate::{Context, Direction, Result};

/// An entry is charged as if it had the prefix of a row, so that a request reads no more entries than rows.
pub(crate) const ROW_KEY_BYTES: usize = 24;

/// Stands between two entries, and moves in one direction. It reads a page only when it needs it.
pub(crate) struct Cursor<'a> {
    tree: &'a Tree,
    context: &'a Context<'a>,
    direction: Direction,
    /// The inner pages from the root down, each with the link that leads to `leaf`.
    path: Vec<(Page, usize)>,
    leaf: Page,
    /// The entries of the leaf that are behind the cursor if it moves forward.
    before: usize,
}

/// An entry that a cursor has passed.
pub(crate) struct Passed<'a> {
    page: &'a Bytes,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl Passed<'_> {
    /// A part of the key or the value, without a copy. It keeps the page in memory.
    pub(crate) fn share(&self, part: &[u8]) -> Bytes {
        self.page.slice_ref(part)
    }
}

impl Tree {
    /// A cursor above all keys that are below `key`.
    pub(crate) fn cursor<'a>(
        &'a self,
        context: &'a Context<'a>,
        key: &[u8],
        direction: Direction,
    ) -> Result<Cursor<'a>> {
        let mut cursor = Cursor::at_root(self, context, direction);
        while !cursor.leaf.is_leaf() {
            cursor.descend(cursor.leaf.link_index(key)?)?;
        }
        cursor.before = cursor.leaf.search(key)?.0;
        context.hold_page(cursor.leaf.bytes().len())?;
        Ok(cursor)
    }

    /// A cursor whose first entry has `rank`, which is below the count.
    pub(crate) fn cursor_at<'a>(
        &'a self,
        context: &'a Context<'a>,
        mut rank: u64,
        direction: Direction,
    ) -> Result<Cursor<'a>> {
        let mut cursor = Cursor::at_root(self, context, direction);
        while !cursor.leaf.is_leaf() {
            let index;
            (index, rank) = cursor.leaf.link_index_at(rank)?;
            cursor.descend(index)?;
        }
        let index = usize::try_from(rank).map_err(|_| BAD_PAGE)?;
        cursor.leaf.entry(index)?;
        cursor.before = index + usize::from(direction == Direction::Reverse);
        context.hold_page(cursor.leaf.bytes().len())?;
        Ok(cursor)
    }
}

impl<'a> Cursor<'a> {
    /// Passes the next entry, which is charged like a scanned row.
    #[inline]
    pub(crate) fn pass(&mut self) -> Result<Option<Passed<'_>>> {
        let is_at_end = match self.direction {
            Direction::Forward => self.before == self.leaf.entry_count(),
            Direction::Reverse => self.before == 0,
        };
        if is_at_end && !self.next_leaf()? {
            return Ok(None);
        }
        let index;
        (index, self.before) = match self.direction {
            Direction::Forward => (self.before, self.before + 1),
            Direction::Reverse => (self.before - 1, self.before - 1),
        };
        let (key, value) = self.leaf.entry(index)?;
        self.context
            .charge_row(ROW_KEY_BYTES + key.len() + value.len())?;
        let page = self.leaf.bytes();
        Ok(Some(Passed { page, key, value }))
    }

    /// Like `pass`, for an entry that must exist.
    pub(crate) fn pass_existing(&mut self) -> Result<Passed<'_>> {
        self.pass()?.ok_or(BAD_PAGE)
    }

    fn at_root(tree: &'a Tree, context: &'a Context<'a>, direction: Direction) -> Self {
        Self {
            tree,
            context,
            direction,
            path: Vec::with_capacity(tree.root.level().into()),
            leaf: tree.root.clone(),
            before: 0,
        }
    }

    fn descend(&mut self, index: usize) -> Result<()> {
        let child = self.tree.child(self.context, &self.leaf, index)?;
        self.path
            .push((std::mem::replace(&mut self.leaf, child), index));
        Ok(())
    }

    /// Moves to the near end of the next leaf, if there is one.
    fn next_leaf(&mut self) -> Result<bool> {
        let direction = self.direction;
        let next = |(page, index): &(Page, usize)| match direction {
            Direction::Forward => Some(index + 1).filter(|next| *next < page.entry_count()),
            Direction::Reverse => index.checked_sub(1),
        };
        let mut steps = self.path.iter().enumerate().rev();
        let Some((depth, mut index)) = steps.find_map(|(depth, step)| Some((depth, next(step)?)))
        else {
            return Ok(false);
        };
        self.leaf = self.path[depth].0.clone();
        self.path.truncate(depth);
        while !self.leaf.is_leaf() {
            self.descend(index)?;
            (index, self.before) = match direction {
                Direction::Forward => (0, 0),
                Direction::Reverse => (self.leaf.entry_count() - 1, self.leaf.entry_count()),
            };
        }
        // A long read would otherwise keep a whole block of the engine for each leaf.
        self.leaf = Page::decode(Bytes::copy_from_slice(self.leaf.bytes()))?;
        Ok(true)
    }
}
