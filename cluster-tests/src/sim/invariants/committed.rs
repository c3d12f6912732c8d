//! The committed log. Each entry is copied from the first node that reports it as committed.

use kelp_raft::InspectedPayload;
use kelp_state::LogIndex;
use kelp_storage::raft::{EntryTerm, LogPosition};

/// An entry that was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Its index and term.
    pub position: LogPosition,
    /// XXH3-64 of its bytes in the log.
    pub hash: u64,
    /// Its content.
    pub payload: InspectedPayload,
    /// The vote of the node that first showed it as committed: no older leader committed it.
    pub shown_under: EntryTerm,
}

/// All entries that are known to be committed, from the first on. It only grows.
#[derive(Debug, Default)]
pub struct CommittedLog {
    entries: Vec<CommittedEntry>,
}

impl CommittedLog {
    /// The last of them.
    pub fn last(&self) -> Option<&CommittedEntry> {
        self.entries.last()
    }

    /// The index that comes next.
    pub fn end(&self) -> LogIndex {
        let count = u64::try_from(self.entries.len()).expect("a length fits 64 bits");
        LogIndex::new(count)
    }

    /// The entry at `index`.
    pub fn get(&self, index: LogIndex) -> Option<&CommittedEntry> {
        self.entries.get(usize::try_from(index.get()).ok()?)
    }

    /// All of them, in order; the first has index 0.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &CommittedEntry> + ExactSizeIterator {
        self.entries.iter()
    }

    /// Adds the next one.
    ///
    /// # Panics
    /// When the entry does not have the next index.
    pub(super) fn push(&mut self, entry: CommittedEntry) {
        assert_eq!(
            entry.position.index,
            self.end(),
            "committed entries are gathered in order"
        );
        self.entries.push(entry);
    }
}
