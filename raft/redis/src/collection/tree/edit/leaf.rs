//! The part of an edit that changes a leaf. It reads no other page, so the leaf can be lent.

use super::{Edit, Report};
use crate::Result;
use crate::collection::tree::page::{BAD_PAGE, Entry, Page, PageRef};
use crate::layout::copied;

/// The leaf after the edit, of any size, unless it stays as it is.
pub(super) fn edit_leaf(
    leaf: PageRef<'_>,
    edit: &Edit<'_>,
    is_last: bool,
    bytes_max: usize,
    report: &mut Report,
) -> Result<Option<Page>> {
    let indexes = match edit {
        Edit::Put(entries) => return put_into_leaf(leaf, entries, is_last, bytes_max, report),
        Edit::Insert(rank, entries) => {
            let index = usize::try_from(*rank).map_err(|_| BAD_PAGE)?;
            let (mut count, mut bytes) = (1, leaf.len() + Page::bytes_of(entries[0]));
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
                report.old_value = Some(copied(leaf.entry(index)?.1));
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
            let (key, value) = leaf.entry(index)?;
            report.removed.entries.push((copied(key), copied(value)));
        }
    }
    report.growth = -(indexes.len() as u64).cast_signed();
    leaf.spliced(indexes, &[]).map(Some)
}

/// Uses the first entry, and more until the leaf is too large.
fn put_into_leaf(
    leaf: PageRef<'_>,
    entries: &[Entry<'_>],
    is_last: bool,
    bytes_max: usize,
    report: &mut Report,
) -> Result<Option<Page>> {
    let mut changed: Option<Page> = None;
    while let rest @ [first, ..] = &entries[report.used_count..] {
        let page = changed.as_ref().map_or(leaf, Page::borrowed);
        if changed.is_some() && page.len() > bytes_max {
            break;
        }
        let (index, exists) = page.search(first.0)?;
        // Entries behind the last one need no search.
        let is_behind = index == page.entry_count();
        let (mut count, mut bytes) = (1, page.len() + Page::bytes_of(*first));
        while is_behind && count < rest.len() && bytes <= bytes_max {
            bytes += Page::bytes_of(rest[count]);
            count += 1;
        }
        report.used_count += count;
        if exists && *report.old_value.insert(copied(page.entry(index)?.1)) == *first.1 {
            continue;
        }
        report.growth += (count as u64).cast_signed() - i64::from(exists);
        report.has_appended = is_last && is_behind;
        changed = Some(page.spliced(index..index + usize::from(exists), &rest[..count])?);
    }
    Ok(changed)
}
