//! The hashes that replicas compare to detect divergence.
//!
//! There are two, because each detects faults that the other misses:
//!
//! - The *chain hash* after an entry covers all entries up to it and their replies (`apply/chain`).
//!   Apply computes it anyway, so it is compared continuously. [`chains`] keeps the recent values,
//!   since two replicas are rarely at the same entry.
//! - The *range hash* covers what the engine returns for a key range. A log entry requests it, so
//!   all replicas hash the same state. Ranges are small, so that their read views do not delay
//!   cleanup for long. The leader sets the pace by requesting one at a time.

mod chains;
mod ranges;

use std::collections::VecDeque;

use kelp_seams::Executor;
use kelp_state::{ChainHash, HashRange, LogIndex};
use kelp_storage::ReadView;
use tokio::sync::watch;

use chains::RecentChains;
pub use ranges::RangeHash;
use ranges::{RangeTask, Ranges};

/// This replica's hashes. Clones share their state.
#[derive(Clone)]
pub(crate) struct Integrity {
    chains: RecentChains,
    ranges: Ranges,
}

impl Integrity {
    /// Starts empty and spawns the range hashing job.
    pub(crate) fn spawn(executor: &dyn Executor) -> Self {
        Self {
            chains: RecentChains::default(),
            ranges: Ranges::spawn(executor),
        }
    }

    /// Resets the chain hashes after the state was loaded or replaced.
    pub(crate) fn restarted(&self, applied: Option<LogIndex>, chain: ChainHash) {
        self.chains.restart(applied, chain);
    }

    /// Records the chain hashes of consecutive applied entries.
    pub(crate) fn applied(&self, entries: impl Iterator<Item = (LogIndex, ChainHash)>) {
        self.chains.extend(entries);
    }

    /// Queues a range hash of the state as of the entry at `index`.
    pub(crate) fn hash(&self, index: LogIndex, range: HashRange, view: ReadView) {
        self.ranges.push(RangeTask { index, range, view });
    }

    /// The chain hash after an entry, if it is one of the newest.
    pub(crate) fn chain_at(&self, index: LogIndex) -> Option<ChainHash> {
        self.chains.at(index)
    }

    /// The newest ranges, oldest first.
    pub(crate) fn ranges(&self) -> watch::Receiver<VecDeque<RangeHash>> {
        self.ranges.done()
    }

    pub(crate) fn stop(&self) {
        self.ranges.stop();
    }
}

#[cfg(test)]
mod tests;
