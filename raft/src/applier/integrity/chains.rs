//! The chain hashes after the newest entries.

use std::collections::VecDeque;

use kelp_state::{ChainHash, LogIndex};

use crate::base::lock::Lock;

/// Entries whose hash is remembered: some seconds at full speed, in 64 KiB.
const ENTRIES_MAX: usize = 4_096;

/// Invariant: the hashes belong to consecutive entries, the last of which is `end - 1`.
/// Asserted in `extend`.
#[derive(Debug, Default)]
struct Recent {
    end: u64,
    hashes: VecDeque<ChainHash>,
}

#[derive(Debug, Default)]
pub(crate) struct RecentChains(Lock<Recent>);

impl RecentChains {
    /// Keeps only the hash of the last applied entry, after the state was loaded or replaced.
    pub(crate) fn restart(&self, applied: Option<LogIndex>, chain: ChainHash) {
        let mut recent = self.0.lock();
        recent.hashes.clear();
        recent.end = 0;
        if let Some(applied) = applied {
            recent.hashes.push_back(chain);
            recent.end = applied.next().get();
        }
    }

    /// Appends the hashes of the next entries.
    pub(crate) fn extend(&self, entries: impl Iterator<Item = (LogIndex, ChainHash)>) {
        let mut recent = self.0.lock();
        for (index, chain) in entries {
            assert_eq!(index.get(), recent.end, "entries are applied in order");
            if recent.hashes.len() == ENTRIES_MAX {
                recent.hashes.pop_front();
            }
            recent.hashes.push_back(chain);
            recent.end = index.next().get();
        }
    }

    /// The hash after the entry at `index`, if it is in the window.
    pub(crate) fn at(&self, index: LogIndex) -> Option<ChainHash> {
        let recent = self.0.lock();
        let behind = recent.end.checked_sub(index.get())?;
        let behind = usize::try_from(behind).ok()?;
        let position = recent.hashes.len().checked_sub(behind)?;
        recent.hashes.get(position).copied()
    }
}
