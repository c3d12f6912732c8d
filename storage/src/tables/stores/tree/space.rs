//! The pages that a state does not use, and their allocation in an update.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::extent::{Extent, FIRST_PAGE};
use crate::base::codec::{Reader, push_varint};
use crate::tables::stores::StoreFile;
use crate::tables::stores::file_end::EndPlan;

/// Consecutive pages.
pub(super) type Run = Range<u64>;

/// The longest encoding of a run in the free list: two varints.
pub(super) const RUN_BYTES_MAX: usize = 20;

pub(super) const OVERLAP: &str = "a page is used twice";

/// The pages that a state does not use, by the first and the end of the editions that did. Each
/// update works on a copy, so one that is dropped changes nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct FreeSpace(BTreeMap<(u64, u64), Vec<Run>>);

/// Allocates and frees the pages of one update.
pub(super) struct Allocator {
    /// The length and the first page of the runs that may be written.
    reusable: BTreeSet<(u64, u64)>,
    /// What a pinned edition needs. The base of the update is pinned.
    held: FreeSpace,
    page_count: u64,
    edition: u64,
}

impl FreeSpace {
    /// The free list of `edition`, which does not say which earlier ones used its pages.
    pub(super) fn listed(runs: Vec<Run>, edition: u64) -> Self {
        Self(BTreeMap::from([((0, edition), runs)]))
    }
}

impl Allocator {
    /// Begins `edition` in a file of `page_count` pages.
    pub(super) fn new(
        mut space: FreeSpace,
        file: &StoreFile,
        page_count: u64,
        edition: u64,
    ) -> Result<Self, &'static str> {
        let mut runs = Vec::new();
        space.0.retain(|&(first, end), held| {
            let is_pinned = file.is_pinned(first..end);
            if !is_pinned {
                runs.append(held);
            }
            is_pinned
        });
        let runs = merged(runs)?.into_iter();
        Ok(Self {
            reusable: runs.map(|run| (run.end - run.start, run.start)).collect(),
            held: space,
            page_count,
            edition,
        })
    }

    pub(super) fn page_count(&self) -> u64 {
        self.page_count
    }

    pub(super) fn edition(&self) -> u64 {
        self.edition
    }

    /// Returns the first of `count` consecutive pages. It takes the shortest run that is long
    /// enough: long runs are kept for long extents, and a run is used up before the next is begun.
    pub(super) fn allocate(&mut self, count: u64) -> u64 {
        let Some(&(length, first)) = self.reusable.range((count, 0)..).next() else {
            self.page_count += count;
            return self.page_count - count;
        };
        self.reusable.remove(&(length, first));
        if length > count {
            self.reusable.insert((length - count, first + count));
        }
        first
    }

    /// Gives up the reusable pages at the end of the file. Returns the page from which on data is to
    /// be moved, and keeps the pages from there on from being allocated.
    pub(super) fn clear_end(&mut self) -> u64 {
        let mut runs: Vec<Run> = self.reusable_runs().collect();
        runs.sort_unstable_by_key(|run| run.start);
        let plan = EndPlan::new(runs, self.page_count);
        self.page_count = plan.page_count;
        // Held by no edition, so the next update can use them.
        self.held.0.entry((0, 0)).or_default().extend(plan.withheld);
        let targets = plan.targets.into_iter();
        self.reusable = targets
            .map(|run| (run.end - run.start, run.start))
            .collect();
        plan.limit
    }

    /// Frees an extent of the base state.
    pub(super) fn release(&mut self, extent: &Extent) {
        let editions = (extent.edition, self.edition);
        let (runs, pages) = (self.held.0.entry(editions).or_default(), extent.pages());
        match runs.last_mut() {
            Some(last) if last.end == pages.start => last.end = pages.end,
            _ => runs.push(pages),
        }
    }

    /// All pages that the new state does not use, ascending.
    pub(super) fn free_runs(&self) -> Result<Vec<Run>, &'static str> {
        let held = self.held.0.values().flatten().cloned();
        merged(self.reusable_runs().chain(held).collect())
    }

    pub(super) fn into_space(mut self) -> FreeSpace {
        let runs: Vec<Run> = self.reusable_runs().collect();
        self.held.0.entry((0, 0)).or_default().extend(runs);
        self.held
    }

    fn reusable_runs(&self) -> impl Iterator<Item = Run> {
        let runs = self.reusable.iter();
        runs.map(|&(length, first)| first..first + length)
    }
}

/// Encodes ascending runs as a free list.
pub(super) fn encode_list(runs: &[Run]) -> Vec<u8> {
    let (mut out, mut end) = (Vec::new(), FIRST_PAGE);
    for run in runs {
        push_varint(&mut out, run.end - run.start);
        push_varint(&mut out, run.start - end);
        end = run.end;
    }
    out
}

/// Decodes a free list, which may end with zeros.
pub(super) fn decode_list(bytes: &[u8], page_count: u64) -> Result<Vec<Run>, &'static str> {
    let (mut reader, mut runs, mut end) = (Reader::new(bytes), Vec::new(), FIRST_PAGE);
    let mut next = || {
        let length = reader.varint()?;
        let start = end.checked_add(reader.varint()?)?;
        end = start.checked_add(length)?;
        (length > 0 && end <= page_count).then_some((start..end, reader.rest()))
    };
    let mut rest = bytes;
    while rest.iter().any(|&byte| byte != 0) {
        let (run, after) = next().ok_or("the free list is malformed")?;
        runs.push(run);
        rest = after;
    }
    Ok(runs)
}

/// Sorts the runs, and joins those that touch.
fn merged(mut runs: Vec<Run>) -> Result<Vec<Run>, &'static str> {
    runs.sort_unstable_by_key(|run| run.start);
    let mut joined: Vec<Run> = Vec::new();
    for run in runs {
        match joined.last_mut() {
            Some(last) if last.end > run.start => return Err(OVERLAP),
            Some(last) if last.end == run.start => last.end = run.end,
            _ => joined.push(run),
        }
    }
    Ok(joined)
}
