//! Changes of a tree. Each descends to one page, edits it, and then updates the pages above it.
//!
//! Most edits rebuild one leaf, and patch one count in each page above it (docs/adr/0084).

mod leaf;
#[cfg(test)]
mod oracle;

use std::ops::Range;

use bytes::Bytes;

use super::page::{BAD_PAGE, Link, Page, PageRef, encode_number};
use super::{Entry, Tree, with_child};
use crate::layout::copied;
use crate::overlay::{OpenRow, Patch};
use crate::{Context, Result, Row};
use leaf::edit_leaf;

/// One change, which goes to one page.
enum Edit<'a> {
    /// Adds or replaces the first entry, and those after it that belong to the same leaf and fit.
    Put(&'a [Entry<'a>]),
    /// Adds the first entry at a rank, and behind it those that fit the leaf.
    Insert(u64, &'a [Entry<'a>]),
    Remove(&'a [u8]),
    /// Removes the entries of one leaf that have these ranks.
    RemoveRanks(Range<u64>),
    /// Like `RemoveRanks`, but it prefers to cut off pages whose entries all have these ranks.
    DetachRanks(Range<u64>),
}

/// What an edit has done.
#[derive(Default)]
struct Report {
    /// The entries of a `Put` or an `Insert` that were used.
    used_count: usize,
    /// By how much the number of entries has changed.
    growth: i64,
    /// Whether the last entry of the tree is new.
    has_appended: bool,
    /// The value that the edit has replaced or removed by key.
    old_value: Option<Bytes>,
    removed: Removed,
}

/// What [`Tree::detach_ranks`] has taken out of a tree.
#[derive(Default)]
struct Removed {
    entries: Vec<Row>,
    page_numbers: Vec<u64>,
}

/// What an edit makes of a page.
enum Edited {
    Unchanged,
    /// Only the count of one link changes, and the page needs no split.
    Recounted(Patch),
    /// The new page, of any size.
    Rebuilt(Page),
}

/// A page that was too large, as two.
struct Halves {
    left: Page,
    /// Above all keys of the left half, and at most the first key of the right one.
    separator: Bytes,
    right: Page,
}

impl Tree {
    /// Adds or replaces entries, whose keys ascend.
    pub(crate) fn put(
        &mut self,
        context: &mut Context<'_>,
        mut entries: &[Entry<'_>],
    ) -> Result<()> {
        while !entries.is_empty() {
            entries = &entries[self.edit(context, Edit::Put(entries))?.used_count..];
        }
        Ok(())
    }

    /// Adds entries with empty keys, so that the first has `rank`. That is at most the count.
    pub(crate) fn insert_at(
        &mut self,
        context: &mut Context<'_>,
        rank: u64,
        entries: &[Entry<'_>],
    ) -> Result<()> {
        let mut done = 0;
        while done < entries.len() {
            done += self
                .edit(context, Edit::Insert(rank + done as u64, &entries[done..]))?
                .used_count;
        }
        Ok(())
    }

    /// Adds or replaces one entry, and returns its old value.
    pub(crate) fn replace(
        &mut self,
        context: &mut Context<'_>,
        entry: Entry<'_>,
    ) -> Result<Option<Bytes>> {
        Ok(self.edit(context, Edit::Put(&[entry]))?.old_value)
    }

    /// Removes a key that exists, and returns its value.
    pub(crate) fn remove(&mut self, context: &mut Context<'_>, key: &[u8]) -> Result<Bytes> {
        let report = self.edit(context, Edit::Remove(key))?;
        report.old_value.ok_or(BAD_PAGE)
    }

    /// Removes entries that exist.
    pub(crate) fn remove_ranks(
        &mut self,
        context: &mut Context<'_>,
        mut ranks: Range<u64>,
    ) -> Result<()> {
        while !ranks.is_empty() {
            let report = self.edit(context, Edit::RemoveRanks(ranks.clone()))?;
            ranks.end -= report.growth.unsigned_abs();
        }
        Ok(())
    }

    /// Like `remove_ranks`, at a cost that does not depend on their number. It returns the entries
    /// at the two ends. [`Tree::delete_detached`] returns the others later.
    pub(crate) fn detach_ranks(
        &mut self,
        context: &mut Context<'_>,
        mut ranks: Range<u64>,
    ) -> Result<Vec<Row>> {
        let mut all = Removed::default();
        while !ranks.is_empty() {
            let report = self.edit(context, Edit::DetachRanks(ranks.clone()))?;
            ranks.end -= report.growth.unsigned_abs();
            all.entries.extend(report.removed.entries);
            all.page_numbers.extend(report.removed.page_numbers);
        }
        self.add_detached(context, &all.page_numbers)?;
        Ok(all.entries)
    }

    fn edit(&mut self, context: &mut Context<'_>, mut edit: Edit<'_>) -> Result<Report> {
        #[cfg(test)]
        if crate::tests::in_place::is_oracle() {
            return self.edit_by_copying(context, edit);
        }
        let mut report = Report::default();
        let edited = if self.root.is_leaf() {
            edit_leaf(
                self.root.borrowed(),
                &edit,
                true,
                context.page_bytes_max(),
                &mut report,
            )?
            .map_or(Edited::Unchanged, Edited::Rebuilt)
        } else {
            self.edit_inner(context, None, &mut edit, true, &mut report)?
        };
        match edited {
            Edited::Unchanged => return Ok(report),
            Edited::Recounted(patch) => {
                context.charge_page(self.root.len())?;
                self.root.apply(patch)?;
            }
            Edited::Rebuilt(root) => self.replace_root(context, root, &report)?,
        }
        self.count = (self.count.checked_add_signed(report.growth)).ok_or(BAD_PAGE)?;
        Ok(report)
    }

    /// Adds a level if the new root is too large, and removes those that have only one link.
    fn replace_root(
        &mut self,
        context: &mut Context<'_>,
        mut root: Page,
        report: &Report,
    ) -> Result<()> {
        context.charge_page(root.len())?;
        if let Some(halves) = split(context, &root, report)? {
            let number = self.new_number()?;
            let [left, right] = self.write_halves(context, number, halves.left, halves.right)?;
            let level = root.level().checked_add(1).ok_or(BAD_PAGE)?;
            root = Page::of(
                level,
                &[(&[], &left.encode()), (&halves.separator, &right.encode())],
            )?;
        }
        while !root.is_leaf() && root.entry_count() == 1 {
            let only = self.child(context, &root, 0)?;
            self.delete_page(context, root.link(0)?.number)?;
            root = only;
        }
        self.root = match root.entry_count() {
            0 => Page::empty_leaf(),
            _ => root,
        };
        Ok(())
    }

    /// Edits the pages below an inner page, which is the root if `row` is `None`. The caller writes
    /// the result. `is_last` says that no page of its level has higher keys.
    fn edit_inner(
        &mut self,
        context: &mut Context<'_>,
        row: Option<&OpenRow>,
        edit: &mut Edit<'_>,
        is_last: bool,
        report: &mut Report,
    ) -> Result<Edited> {
        let page = Page::decode(self.bytes_of(context, row))?;
        if let Edit::DetachRanks(ranks) = edit
            && let Some(page) = detach_links(page, ranks, report)?
        {
            return Ok(Edited::Rebuilt(page));
        }
        let (index, bytes_max) = (edit.narrow(page)?, context.page_bytes_max());
        let (link, offset) = page.link_with_offset(index)?;
        let is_last = is_last && index + 1 == page.entry_count();
        // A half of an earlier split can still be too large.
        let (level, is_too_large) = (page.level(), needs_split(page, bytes_max));
        let (key, mut old_bytes) = (self.key_of(link.number), 0);
        let rebuilt = if level == 1 {
            with_child(context, &key, level, |leaf| {
                old_bytes = leaf.len();
                edit_leaf(leaf, edit, is_last, bytes_max, report)
            })?
        } else {
            let child = context.open_page(&key)?.ok_or(BAD_PAGE)?;
            old_bytes = Page::decode_child(context.bytes_of(&child), level)?.len();
            match self.edit_inner(context, Some(&child), edit, is_last, report)? {
                Edited::Unchanged => None,
                Edited::Recounted(patch) => {
                    context.patch_page(&key, child, patch).map(|()| None)?
                }
                Edited::Rebuilt(new) => Some(new),
            }
        };
        let count = (link.count.checked_add_signed(report.growth)).ok_or(BAD_PAGE)?;
        if let Some(new) = rebuilt {
            // A merge could pull the next page of the range in, whose entries would then go one by one.
            let is_small =
                new.len() < old_bytes.min(bytes_max / 4) && !matches!(edit, Edit::DetachRanks(_));
            if (is_small || new.entry_count() == 0 || needs_split(new.borrowed(), bytes_max))
                && let page = self.copy_of(context, row)?
                && let Some(page) = self.rebalance(context, &page, index, &new, report)?
            {
                return Ok(Edited::Rebuilt(page));
            }
            context.put_page(&key, new.into_bytes())?;
        }
        let patch = Patch {
            offset,
            bytes: encode_number(count),
        };
        if report.growth == 0 {
            Ok(Edited::Unchanged)
        } else if is_too_large {
            let mut page = self.copy_of(context, row)?;
            page.apply(patch).map(|()| Edited::Rebuilt(page))
        } else {
            Ok(Edited::Recounted(patch))
        }
    }

    #[inline]
    fn bytes_of<'p>(&'p self, context: &'p Context<'_>, row: Option<&'p OpenRow>) -> &'p [u8] {
        row.map_or(self.root.bytes(), |row| context.bytes_of(row))
    }

    fn copy_of(&self, context: &Context<'_>, row: Option<&OpenRow>) -> Result<Page> {
        Page::decode(copied(self.bytes_of(context, row)))
    }

    /// Deletes, splits or merges `new`, the page of the link at `index`, and returns the parent after
    /// that. `None` if it is small and fits no neighbour.
    #[cold]
    fn rebalance(
        &mut self,
        context: &mut Context<'_>,
        parent: &Page,
        index: usize,
        new: &Page,
        report: &Report,
    ) -> Result<Option<Page>> {
        let number = parent.link(index)?.number;
        if new.entry_count() == 0 {
            self.delete_page(context, number)?;
            return parent.spliced(index..index + 1, &[]).map(Some);
        }
        let Some(halves) = split(context, new, report)? else {
            return self.merge(context, parent, index, new);
        };
        let [left, right] = self.write_halves(context, number, halves.left, halves.right)?;
        let left = (parent.entry(index)?.0, &left.encode()[..]);
        let links = [left, (&halves.separator, &right.encode())];
        parent.spliced(index..index + 1, &links).map(Some)
    }

    fn write_halves(
        &mut self,
        context: &mut Context<'_>,
        left_number: u64,
        left: Page,
        right: Page,
    ) -> Result<[Link; 2]> {
        let right_number = self.new_number()?;
        Ok([
            self.write(context, left_number, left)?,
            self.write(context, right_number, right)?,
        ])
    }

    fn write(&self, context: &mut Context<'_>, number: u64, page: Page) -> Result<Link> {
        let count = page.count_below(0..page.entry_count())?;
        context.put_page(&self.key_of(number), page.into_bytes())?;
        Ok(Link { number, count })
    }

    /// Joins `small`, the new page of the link at `index`, with a neighbour, and returns the parent
    /// after that. A quarter of the result stays free, so that the next entries do not split it.
    fn merge(
        &self,
        context: &mut Context<'_>,
        parent: &Page,
        index: usize,
        small: &Page,
    ) -> Result<Option<Page>> {
        let next = Some(index + 1).filter(|next| *next < parent.entry_count());
        for other in index.checked_sub(1).into_iter().chain(next) {
            let neighbour = self.child(context, parent, other)?;
            if small.bytes().len() + neighbour.bytes().len() > context.page_bytes_max() / 4 * 3 {
                continue;
            }
            let (first, left, right) = if other < index {
                (other, &neighbour, small)
            } else {
                (index, small, &neighbour)
            };
            let moved = (0..right.entry_count()).map(|at| right.entry(at));
            let mut moved = moved.collect::<Result<Vec<_>>>()?;
            if !right.is_leaf() {
                moved[0].0 = parent.entry(first + 1)?.0;
            }
            let joined = left.spliced(left.entry_count()..left.entry_count(), &moved)?;
            let link = self.write(context, parent.link(first)?.number, joined)?;
            self.delete_page(context, parent.link(first + 1)?.number)?;
            let entry = (parent.entry(first)?.0, &link.encode()[..]);
            return parent.spliced(first..first + 2, &[entry]).map(Some);
        }
        Ok(None)
    }
}

impl Edit<'_> {
    /// Chooses a link of an inner page, and keeps the part of the edit that belongs below it.
    fn narrow(&mut self, page: PageRef<'_>) -> Result<usize> {
        match self {
            Self::Put(entries) => {
                let index = page.link_index(entries[0].0)?;
                if entries.len() > 1 && index + 1 < page.entry_count() {
                    let end = page.entry(index + 1)?.0;
                    let further = entries[1..].partition_point(|entry| entry.0 < end);
                    *entries = &entries[..=further];
                }
                Ok(index)
            }
            Self::Insert(0, _) => Ok(0),
            Self::Insert(rank, _) => {
                let (index, before) = page.link_index_at(*rank - 1)?;
                *rank = before + 1;
                Ok(index)
            }
            Self::Remove(key) => page.link_index(key),
            Self::RemoveRanks(ranks) | Self::DetachRanks(ranks) => {
                let (index, start) = page.link_index_at(ranks.start)?;
                *ranks = start..start + (ranks.end - ranks.start);
                Ok(index)
            }
        }
    }
}

/// The inner page without the links whose entries all have `ranks`, if the first rank starts one.
fn detach_links(
    page: PageRef<'_>,
    ranks: &Range<u64>,
    report: &mut Report,
) -> Result<Option<Page>> {
    let (first, 0) = page.link_index_at(ranks.start)? else {
        return Ok(None);
    };
    let (mut end, mut count) = (first, 0);
    while end < page.entry_count()
        && let link = page.link(end)?
        && count + link.count <= ranks.end - ranks.start
    {
        report.removed.page_numbers.push(link.number);
        (end, count) = (end + 1, count + link.count);
    }
    report.growth = -count.cast_signed();
    (end > first)
        .then(|| page.spliced(first..end, &[]))
        .transpose()
}

#[inline]
fn needs_split(page: PageRef<'_>, bytes_max: usize) -> bool {
    page.len() > bytes_max && page.entry_count() >= 2 * entry_count_min(page)
}

/// With two links in each inner page, long keys cannot make the tree a chain.
fn entry_count_min(page: PageRef<'_>) -> usize {
    if page.is_leaf() { 1 } else { 2 }
}

/// Divides a page that is too large. A tree that grows at its end leaves full pages behind.
fn split(context: &Context<'_>, page: &Page, report: &Report) -> Result<Option<Halves>> {
    if !needs_split(page.borrowed(), context.page_bytes_max()) {
        return Ok(None);
    }
    let (count, count_min) = (page.entry_count(), entry_count_min(page.borrowed()));
    let cut = if report.has_appended {
        count
    } else {
        page.middle()
    };
    let cut = cut.clamp(count_min, count - count_min);
    let mut separator = page.entry(cut)?.0;
    if page.is_leaf() && !separator.is_empty() {
        let lower = page.entry(cut - 1)?.0;
        let shared = (lower.iter().zip(separator)).take_while(|(one, other)| one == other);
        separator = separator.get(..=shared.count()).ok_or(BAD_PAGE)?;
    }
    Ok(Some(Halves {
        left: page.spliced(cut..count, &[])?,
        separator: page.bytes().slice_ref(separator),
        right: page.spliced(0..cut, &[])?,
    }))
}
