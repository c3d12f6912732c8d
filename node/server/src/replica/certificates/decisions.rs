//! Passes the replicated CAs and revocations, and the list of removed members, to TLS.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kelp_raft::RaftStatus;
use kelp_state::{NodeId, StateError};
use tokio::time::{Instant, sleep, sleep_until};

use super::Certificates;
use crate::security::tls::Decisions;

/// How often it is checked whether a change of the members has been applied. No signal says so.
const APPLIED_POLL: Duration = Duration::from_millis(50);

/// How long the open client connections of a removed node stay. `kelp rebuild` and `kelp member
/// remove` may use the certificate of the node that they remove, and need their answer.
const REMOVAL_GRACE: Duration = Duration::from_secs(5);

impl Certificates {
    /// Whether the requests of a peer are refused because it was removed.
    ///
    /// A rebuilt member is removed and added again, and may lead before this node has learned that.
    /// So a node that has long been without a leader listens to the Raft messages of all.
    pub(crate) fn refuses(&self, peer: NodeId, is_raft_message: bool) -> bool {
        let has_lost_leader = || {
            let replica = self.replica.get().and_then(Weak::upgrade);
            replica.is_some_and(|replica| replica.leadership.is_lost())
        };
        self.material.has_removed(peer) && !(is_raft_message && has_lost_leader())
    }

    pub(super) async fn follow_decisions(&self) {
        let (mut table, mut status) = (self.raft.access(), self.raft.status_watch());
        let mut shards = self.raft.shard_watch();
        let (mut waiting, mut waiting_until) = (BTreeSet::new(), Instant::now());
        loop {
            let is_settled = self.apply_decisions();
            let just_removed = self.material.snapshot().decisions.just_removed.clone();
            if just_removed != waiting {
                (waiting, waiting_until) = (just_removed, Instant::now() + REMOVAL_GRACE);
            }
            let changed = tokio::select! {
                biased;
                changed = table.changed() => changed,
                changed = status.changed() => changed,
                changed = shards.changed() => changed,
                () = sleep(APPLIED_POLL), if !is_settled => Ok(()),
                () = sleep_until(waiting_until), if !waiting.is_empty() => {
                    self.material.decide(|before| Decisions {
                        just_removed: &before.just_removed - &waiting,
                        ..before.clone()
                    });
                    Ok(())
                }
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Puts the applied state into effect. Returns false while a change of members is not applied.
    pub(crate) fn apply_decisions(&self) -> bool {
        let mut is_settled = true;
        self.material.decide(|before| {
            let status = self.raft.status();
            let removed = self.given_ids(&status).unwrap_or_else(|error| {
                tracing::error!(%error, "cannot read which members were removed");
                Some(before.removed.clone())
            });
            is_settled = removed.is_some();
            let mut removed = removed.unwrap_or_else(|| before.removed.clone());
            removed.retain(|node| !status.members.contains_key(node));
            let trust = Arc::clone(self.raft.access().borrow().trust());
            let long_removed = &before.removed - &before.just_removed;
            Decisions {
                trust,
                just_removed: &removed - &long_removed,
                removed,
            }
        });
        is_settled
    }

    /// The node ids that were given out, without those that the map has in other shards or as
    /// admitted. `None` if the list of members is not the applied one.
    fn given_ids(&self, status: &RaftStatus) -> Result<Option<BTreeSet<NodeId>>, StateError> {
        if status.members.is_empty() {
            return Ok(Some(BTreeSet::new()));
        }
        let view = self.raft.state().view();
        if view.membership()?.map(|record| record.position.index) != status.members_since {
            return Ok(None);
        }
        let (newest, state) = (view.newest_node()?, self.raft.shard_state());
        let last = match &state {
            None => newest,
            // The operator chooses the ids of restored nodes, in any order.
            Some(state) if state.map.vacant_shard().is_some() => NodeId::new(0),
            Some(state) if state.is_rejoining => state.map.newest_node,
            Some(state) => state.map.newest_node.max(newest),
        };
        let mut given: BTreeSet<_> = (1..=last.get()).map(NodeId::new).collect();
        for (shard, node, _) in state.iter().flat_map(|state| state.map.nodes()) {
            if shard != self.raft.group() || node > newest {
                given.remove(&node);
            }
        }
        Ok(Some(given))
    }
}
