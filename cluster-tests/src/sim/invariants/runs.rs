//! The run-length encoded terms of a log, kept after its process has exited.

use kelp_state::LogIndex;
use kelp_storage::raft::EntryTerm;

use super::Observed;

/// The terms of the entries in `first..end`.
///
/// Invariants: the starts of `runs` grow, the first is at most `first`, all lie before `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TermRuns {
    first: u64,
    end: u64,
    runs: Vec<(u64, EntryTerm)>,
}

impl TermRuns {
    /// The term of entry `index`; `None` outside the log.
    pub(super) fn term_at(&self, index: LogIndex) -> Option<EntryTerm> {
        let index = index.get();
        if index < self.first || index >= self.end {
            return None;
        }
        let after = self.runs.partition_point(|(start, _)| *start <= index);
        Some(self.runs[after.checked_sub(1)?].1)
    }

    /// The first entry that is present, or would be.
    pub(super) fn first(&self) -> LogIndex {
        LogIndex::new(self.first)
    }

    /// Updates the runs to a log with the entries `first..end`. Reads only new and replaced
    /// entries, because equal index and term imply an equal prefix.
    pub(super) fn follow(&mut self, log: &dyn Observed, first: u64, end: u64) {
        let mut common = self.end.min(end);
        let lowest = first.max(self.first);
        while common > lowest && !self.agrees(log, common - 1) {
            common -= 1;
        }
        if common <= lowest && (first > self.end || lowest == first) {
            common = first;
            self.runs.clear();
        }
        self.truncate(common.max(first));
        self.first = first;
        for index in self.end.max(first)..end {
            let Some(position) = log.position(LogIndex::new(index)) else {
                break;
            };
            if self.runs.last().map(|(_, term)| *term) != Some(position.term) {
                self.runs.push((index, position.term));
            }
            self.end = index + 1;
        }
        let unused = self.runs.partition_point(|(start, _)| *start <= first);
        self.runs.drain(..unused.saturating_sub(1));
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    fn agrees(&self, log: &dyn Observed, index: u64) -> bool {
        let index = LogIndex::new(index);
        log.position(index).map(|position| position.term) == self.term_at(index)
    }

    fn truncate(&mut self, end: u64) {
        self.end = end;
        let kept = self.runs.partition_point(|(start, _)| *start < end);
        self.runs.truncate(kept);
    }
}

#[cfg(test)]
mod tests;
