//! The record of a shard after `kelp recover` or `kelp restore` (docs/adr/0068).
//!
//! Such a state may be from before a split, so it serves no slot until shard 0 has accepted it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::map::{FIRST_SHARD, MapChange, Members, ShardMap, listed};
use super::state::ShardState;
use crate::model::{LogIndex, Member, NodeId, Revision};

impl ShardState {
    /// The record of a survivor. `committed` is its state at the last entry that it knows to be
    /// committed, and `previous` its map before the last change after that entry.
    #[must_use]
    pub fn recovered(mut self, committed: Option<&Self>, previous: Option<ShardMap>) -> Self {
        if self.own == FIRST_SHARD {
            // Another leader may have committed that split instead, so its child must be asked.
            let was_aborted = |map: &ShardMap| {
                map.splits()
                    .any(|(_, split)| self.map.is_aborted(split.child))
            };
            if let Some(previous) = previous.filter(was_aborted) {
                self.map = previous;
            }
            // What other shards have is committed, so it wins over the rest of this log.
            self.map.version = committed.map_or(Revision::ABSENT, |own| own.map.version);
            self.tables = committed.map_or_default(|own| own.tables);
        }
        self.is_rejoining = self.served_part().is_some();
        self
    }

    /// The record of a lost shard that is restored into its running cluster.
    #[must_use]
    pub fn restored_in_place(self) -> Self {
        Self {
            origin: None,
            is_rejoining: true,
            ..self
        }
    }

    /// The record of a shard in a new cluster, whose first node is `node`. No node of the old
    /// cluster is left in it. `None` if the new cluster has only this shard.
    pub fn restored(mut self, node: NodeId, member: &Member) -> Option<Self> {
        // Only a committed child is backed up, but it may be restored up to its first entry.
        if let Ok(map) = self
            .map
            .clone()
            .changed(MapChange::Commit { child: self.own })
        {
            (self.map, self.cleanup) = (map, Some(Bytes::new()));
        }
        for (number, shard) in &mut self.map.shards {
            let own = (*number == self.own).then(|| (node, listed(node, member)));
            shard.members = own.into_iter().collect();
            (shard.members_since, shard.split) = (LogIndex::new(0), None);
            shard.aborted.clear();
        }
        self.map.newest_node = node;
        (self.suspension, self.leaving, self.origin) = (None, BTreeSet::new(), None);
        self.is_rejoining = self.own != FIRST_SHARD;
        if self.is_rejoining {
            // Each backup has its own time, and that of shard 0 decides.
            (self.map.version, self.tables) = Default::default();
        }
        self.map.is_divided().then_some(self)
    }

    /// The change by which shard 0 accepts this group with `members`.
    pub fn rejoin(&self, members: &Members) -> MapChange {
        let served = self.served();
        let members = members
            .iter()
            .map(|(node, member)| (*node, listed(*node, member)));
        MapChange::Rejoin {
            shard: self.own,
            slots: served.first..served.paused_end,
            members: members.collect(),
        }
    }
}
