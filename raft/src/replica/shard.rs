//! The replica as one shard: its group, and the restarts by which a node enters another.

pub(super) mod convert;
pub(super) mod members;
pub(crate) mod offline;

use std::sync::Arc;

use kelp_state::GroupId;
use kelp_state::shard::{FIRST_SHARD, ShardState};
use kelp_storage::raft::Log;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Raft;
use crate::base::error::StartError;
use crate::base::type_config::{Vote, raft_node};
use crate::log::vote_record;

impl Raft {
    /// The group in its peer messages, which is its shard. It is fixed until the node restarts.
    #[inline]
    pub fn group(&self) -> GroupId {
        self.inner.links.group
    }

    /// What it has applied about shards; `None` before the first split is planned.
    pub fn shard_state(&self) -> Option<Arc<ShardState>> {
        self.inner.published.shards.borrow().clone()
    }

    /// Follows [`Raft::shard_state`]. A change comes just before the state that has it is visible.
    pub fn shard_watch(&self) -> watch::Receiver<Option<Arc<ShardState>>> {
        self.inner.published.shards.subscribe()
    }

    /// Resolves when the node must restart, to continue in another group.
    pub async fn wants_restart(&self) {
        let mut is_halted = self.inner.published.is_halted.subscribe();
        drop(is_halted.wait_for(|is_halted| *is_halted).await);
        if self.shard_state().is_some() {
            convert::prepare(self.inner.state.keyspace()).await;
        }
    }

    /// Takes note of a Raft message from another group. Only its members get one, so a node without
    /// a log and without a shard stores that group, and restarts.
    pub async fn enter_if_empty(&self, group: GroupId) {
        let Ok(_turn) = self.inner.changing_members.try_lock() else {
            return;
        };
        let (log, is_halted) = (&self.inner.log, &self.inner.published.is_halted);
        let has_log = log.last().or(log.purged()).is_some() || self.status().applied.is_some();
        if self.group() != FIRST_SHARD || has_log || *is_halted.borrow() {
            return;
        }
        let vote = log.vote().and_then(|vote| vote_record::decode(vote).ok());
        let vote = vote.unwrap_or_else(|| Vote::new(0, raft_node(self.inner.links.node)));
        // The database reports its own failure, and the process exits.
        if vote_record::save(log, group, &vote).await.is_ok() {
            tracing::info!(shard = %group, "this node joins a shard");
            is_halted.send_replace(true);
        }
    }

    /// In a new child, the highest id asks for pre-votes until it has won one. Asking again would
    /// abandon an election whose votes are still being synced.
    pub(super) async fn campaign(self) {
        let vote = self.inner.log.vote();
        loop {
            let status = self.status();
            if self.inner.log.last().is_some()
                || status.members.keys().max() > Some(&status.node)
                || self.inner.log.vote() != vote
                || self.inner.server.failover.hold.is_on()
                || self.inner.raft.trigger().elect(true).await.is_err()
            {
                return;
            }
            sleep(self.inner.links.timing.heartbeat).await;
        }
    }
}

/// The shard that is stored with the vote.
pub(super) fn stored_shard(log: &Log) -> Result<GroupId, StartError> {
    let stored = log.vote().map(vote_record::decode_with_shard).transpose();
    let stored = stored.map_err(|error| StartError::Corrupt(format!("vote: {error}")))?;
    Ok(stored.map_or(FIRST_SHARD, |(shard, _)| shard))
}
