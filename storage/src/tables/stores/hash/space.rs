//! The free pages of the file. They are not stored: they are the pages that the map does not name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::base::codec::long;
use crate::tables::stores::file_end::EndPlan;
use crate::tables::stores::{DATA_START, StoreFile};

/// The unit of allocation. It is a multiple of a disk's sector, so no write touches a sector that
/// holds live data.
pub(super) const PAGE_BYTES: usize = 4096;

/// The whole pages that hold `bytes` from `offset` on.
pub(super) fn pages(offset: u64, bytes: usize) -> Range<u64> {
    offset..offset.saturating_add(long(bytes).next_multiple_of(long(PAGE_BYTES)))
}

/// The pages that a state does not need. All ranges are in bytes.
///
/// Invariants:
/// - Both sets have the same free runs, and no two of these touch.
#[derive(Clone)]
pub(super) struct Space {
    file_bytes: u64,
    /// The end of each free run, by its start.
    ends: BTreeMap<u64, u64>,
    /// The length and the start of each free run.
    lengths: BTreeSet<(u64, u64)>,
    retired: Vec<Retired>,
}

/// Pages that only older states need.
#[derive(Clone)]
struct Retired {
    pages: Range<u64>,
    editions: Range<u64>,
}

impl Space {
    pub(super) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Takes whole pages for `bytes` from the shortest run that has enough, or else from the end of
    /// the file, and returns their offset.
    pub(super) fn allocate(&mut self, bytes: usize) -> u64 {
        let needed = pages(0, bytes).end;
        let fitting = self.lengths.range((needed, 0)..).next();
        let last = self.ends.last_key_value();
        let start = match (fitting, last) {
            (Some(&(_, start)), _) => start,
            (None, Some((&start, &end))) if end == self.file_bytes => start,
            (None, _) => self.file_bytes,
        };
        if let Some(end) = self.take_run(start).filter(|end| *end > start + needed) {
            self.add_run(start + needed..end);
        }
        self.file_bytes = self.file_bytes.max(start + needed);
        start
    }

    /// Gives back pages that the states of `editions` need.
    pub(super) fn retire(&mut self, pages: Range<u64>, editions: Range<u64>) {
        if !pages.is_empty() {
            self.retired.push(Retired { pages, editions });
        }
    }

    /// Frees the retired pages that no state needs any longer.
    pub(super) fn reclaim(&mut self, file: &StoreFile) {
        for retired in std::mem::take(&mut self.retired) {
            if file.is_pinned(retired.editions.clone()) {
                self.retired.push(retired);
            } else {
                self.free(retired.pages);
            }
        }
    }

    /// The free and the retired pages.
    pub(super) fn ranges(&self) -> Vec<Range<u64>> {
        let free = self.ends.iter().map(|(start, end)| *start..*end);
        let retired = self.retired.iter().map(|retired| retired.pages.clone());
        free.chain(retired).collect()
    }

    /// The bytes that can be allocated without making the file longer.
    pub(super) fn free_bytes(&self) -> u64 {
        self.lengths.iter().map(|(bytes, _)| bytes).sum()
    }

    /// Gives up the free pages at the end of the file. Returns the offset from which on data is to be
    /// moved, and keeps the pages from there on from being allocated.
    pub(super) fn clear_end(&mut self) -> u64 {
        let page = long(PAGE_BYTES);
        let runs = std::mem::take(&mut self.ends).into_iter();
        let runs = runs.map(|(start, end)| start / page..end / page);
        let plan = EndPlan::new(runs.collect(), self.file_bytes / page);
        self.lengths.clear();
        self.file_bytes = plan.page_count * page;
        for run in plan.targets {
            self.add_run(run.start * page..run.end * page);
        }
        for run in plan.withheld {
            // No edition needs them, so the next update can use them.
            self.retire(run.start * page..run.end * page, 0..0);
        }
        plan.limit * page
    }

    fn free(&mut self, mut run: Range<u64>) {
        run.end = self.take_run(run.end).unwrap_or(run.end);
        if let Some((&start, &end)) = self.ends.range(..run.start).next_back()
            && end == run.start
        {
            self.take_run(start);
            run.start = start;
        }
        self.add_run(run);
    }

    fn add_run(&mut self, run: Range<u64>) {
        self.ends.insert(run.start, run.end);
        self.lengths.insert((run.end - run.start, run.start));
    }

    /// Removes the run that begins at `start`, if any, and returns its end.
    fn take_run(&mut self, start: u64) -> Option<u64> {
        let end = self.ends.remove(&start)?;
        self.lengths.remove(&(end - start, start));
        Some(end)
    }
}

/// The pages that a map has named so far while it is loaded. No page can be named twice, so the
/// file's length bounds the work for any map.
pub(super) struct Claims {
    file_bytes: u64,
    ends: BTreeMap<u64, u64>,
}

impl Claims {
    pub(super) fn new(file_bytes: u64) -> Self {
        let ends = BTreeMap::new();
        Self { file_bytes, ends }
    }

    pub(super) fn claim(&mut self, pages: Range<u64>) -> Result<(), &'static str> {
        let is_inside = DATA_START <= pages.start && pages.end <= self.file_bytes;
        if pages.is_empty() || !is_inside || !pages.start.is_multiple_of(long(PAGE_BYTES)) {
            return Err("the map names pages that the file does not have");
        }
        let before = self.ends.range(..pages.end).next_back();
        if before.is_some_and(|(_, end)| *end > pages.start) {
            return Err("the map names a page twice");
        }
        self.ends.insert(pages.start, pages.end);
        Ok(())
    }

    /// All other pages, which any state before `edition` may still need.
    pub(super) fn into_space(self, edition: u64) -> Space {
        let mut space = Space {
            file_bytes: self.file_bytes,
            ends: BTreeMap::new(),
            lengths: BTreeSet::new(),
            retired: Vec::new(),
        };
        let mut position = DATA_START;
        for (start, end) in self.ends {
            space.retire(position..start, 0..edition);
            position = end;
        }
        space.retire(position..self.file_bytes, 0..edition);
        space
    }
}
