//! The hashes that a replica exposes for comparison; see `crate::applier::integrity`.

use std::collections::VecDeque;
use std::time::Duration;

use kelp_state::{ChainHash, KnownFeatures, LogIndex};

use tokio::sync::watch;

use super::Raft;
use crate::applier::integrity::RangeHash;

impl Raft {
    /// The feature versions that this binary supports.
    pub fn known_features(&self) -> KnownFeatures {
        self.inner.known
    }

    /// The last applied entry and the hash over everything up to it; `None` before the first.
    pub fn chain_hash(&self) -> Option<(LogIndex, ChainHash)> {
        let progress = *self.inner.progress.borrow();
        progress.applied.map(|applied| (applied, progress.chain))
    }

    /// The hash over everything up to the entry at `index`, once it is applied here; `None` when that
    /// takes longer than `deadline`, or the entry is none of the newest 4,096.
    pub async fn chain_hash_at(&self, index: LogIndex, deadline: Duration) -> Option<ChainHash> {
        let mut progress = self.inner.progress.clone();
        let applied = progress.wait_for(|progress| progress.applied >= Some(index));
        let applied = tokio::time::timeout(deadline, applied).await;
        applied.ok()?.ok()?;
        self.inner.published.chains.at(index)
    }

    /// The recent results of [`HashAt`](kelp_state::Operation::HashAt), oldest first.
    pub fn range_hashes(&self) -> watch::Receiver<VecDeque<RangeHash>> {
        self.inner.published.ranges.done.clone()
    }
}
