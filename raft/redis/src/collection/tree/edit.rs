//! Changes of a tree. Each descends to one page, edits it, and then updates the pages above it.

use std::ops::Range;

use bytes::Bytes;

use super::page::{BAD_PAGE, Link, Page};
use super::{Entry, Tree};
use crate::{Context, Result, Row};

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

    fn edit(&mut self, context: &mut Context<'_>, edit: Edit<'_>) -> Result<Report> {
        let (root, mut report) = (self.root.clone(), Report::default());
        let Some(mut root) = self.edit_page(context, &root, edit, true, &mut report)? else {
            return Ok(report);
        };
        context.charge_page(root.bytes().len())?;
        self.count = (self.count.checked_add_signed(report.growth)).ok_or(BAD_PAGE)?;
        if let Some(halves) = split(context, &root, &report)? {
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
        Ok(report)
    }

    /// The page after the edit, of any size, unless it stays as it is.
    /// `is_last` says that no page of its level has higher keys.
    fn edit_page(
        &mut self,
        context: &mut Context<'_>,
        page: &Page,
        mut edit: Edit<'_>,
        is_last: bool,
        report: &mut Report,
    ) -> Result<Option<Page>> {
        if page.is_leaf() {
            return edit_leaf(page, &edit, is_last, context.page_bytes_max(), report);
        }
        if let Edit::DetachRanks(ranks) = &edit
            && let Some(page) = detach_links(page, ranks, report)?
        {
            return Ok(Some(page));
        }
        // A merge could pull the next page of the range in, whose entries would then go one by one.
        let may_merge = !matches!(edit, Edit::DetachRanks(_));
        let index = edit.narrow(page)?;
        let old = self.child(context, page, index)?;
        let is_last = is_last && index + 1 == page.entry_count();
        let Some(new) = self.edit_page(context, &old, edit, is_last, report)? else {
            return Ok(None);
        };
        let mut link = page.link(index)?;
        link.count = (link.count.checked_add_signed(report.growth)).ok_or(BAD_PAGE)?;
        if new.entry_count() == 0 {
            self.delete_page(context, link.number)?;
            return page.spliced(index..index + 1, &[]).map(Some);
        }
        if let Some(halves) = split(context, &new, report)? {
            let [left, right] =
                self.write_halves(context, link.number, halves.left, halves.right)?;
            let left = (page.entry(index)?.0, &left.encode()[..]);
            let links = [left, (&halves.separator, &right.encode())];
            return page.spliced(index..index + 1, &links).map(Some);
        }
        if may_merge
            && new.bytes().len() < old.bytes().len().min(context.page_bytes_max() / 4)
            && let Some(page) = self.merge(context, page, index, &new)?
        {
            return Ok(Some(page));
        }
        context.put_page(&self.key_of(link.number), new.into_bytes())?;
        (report.growth != 0)
            .then(|| page.with_link(index, link))
            .transpose()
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
        let count = page.count_before(page.entry_count())?;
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
    fn narrow(&mut self, page: &Page) -> Result<usize> {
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

fn edit_leaf(
    leaf: &Page,
    edit: &Edit<'_>,
    is_last: bool,
    bytes_max: usize,
    report: &mut Report,
) -> Result<Option<Page>> {
    let indexes = match edit {
        Edit::Put(entries) => return put_into_leaf(leaf, entries, is_last, bytes_max, report),
        Edit::Insert(rank, entries) => {
            let index = usize::try_from(*rank).map_err(|_| BAD_PAGE)?;
            let (mut count, mut bytes) = (1, leaf.bytes().len() + Page::bytes_of(entries[0]));
            while count < entries.len() && bytes <= bytes_max {
                bytes += Page::bytes_of(entries[count]);
                count += 1;
            }
            (report.used_count, report.growth) = (count, (count as u64).cast_signed());
            report.has_appended = is_last && index == leaf.entry_count();
            return leaf.spliced(index..index, &entries[..count]).map(Some);
        }
        Edit::Remove(key) => match leaf.search(key)? {
            (index, true) => {
                report.old_value = Some(leaf.value(index)?);
                index..index + 1
            }
            (_, false) => return Err(BAD_PAGE),
        },
        Edit::RemoveRanks(ranks) | Edit::DetachRanks(ranks) => {
            let count = leaf.entry_count();
            let index = |rank: u64| usize::try_from(rank).map_or(count, |rank| rank.min(count));
            index(ranks.start)..index(ranks.end)
        }
    };
    if indexes.is_empty() {
        return Err(BAD_PAGE);
    }
    if matches!(edit, Edit::DetachRanks(_)) {
        for index in indexes.clone() {
            report.removed.entries.push(leaf.row(index)?);
        }
    }
    report.growth = -(indexes.len() as u64).cast_signed();
    leaf.spliced(indexes, &[]).map(Some)
}

/// Uses the first entry, and more until the leaf is too large.
fn put_into_leaf(
    leaf: &Page,
    entries: &[Entry<'_>],
    is_last: bool,
    bytes_max: usize,
    report: &mut Report,
) -> Result<Option<Page>> {
    let mut changed: Option<Page> = None;
    while let rest @ [first, ..] = &entries[report.used_count..] {
        let page = changed.as_ref().unwrap_or(leaf);
        if changed.is_some() && page.bytes().len() > bytes_max {
            break;
        }
        let (index, exists) = page.search(first.0)?;
        // Entries behind the last one need no search.
        let is_behind = index == page.entry_count();
        let (mut count, mut bytes) = (1, page.bytes().len() + Page::bytes_of(*first));
        while is_behind && count < rest.len() && bytes <= bytes_max {
            bytes += Page::bytes_of(rest[count]);
            count += 1;
        }
        report.used_count += count;
        if exists && *report.old_value.insert(page.value(index)?) == *first.1 {
            continue;
        }
        report.growth += (count as u64).cast_signed() - i64::from(exists);
        report.has_appended = is_last && is_behind;
        changed = Some(page.spliced(index..index + usize::from(exists), &rest[..count])?);
    }
    Ok(changed)
}

/// The inner page without the links whose entries all have `ranks`, if the first rank starts one.
fn detach_links(page: &Page, ranks: &Range<u64>, report: &mut Report) -> Result<Option<Page>> {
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

/// Divides a page that is too large. A tree that grows at its end leaves full pages behind.
fn split(context: &Context<'_>, page: &Page, report: &Report) -> Result<Option<Halves>> {
    // With two links in each inner page, long keys cannot make the tree a chain.
    let (count, count_min) = (page.entry_count(), if page.is_leaf() { 1 } else { 2 });
    if page.bytes().len() <= context.page_bytes_max() || count < 2 * count_min {
        return Ok(None);
    }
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
