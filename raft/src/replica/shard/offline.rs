//! What a restore or a recovery makes of the record of a shard (docs/adr/0068).

use kelp_state::shard::{FIRST_SHARD, ShardMap, ShardState};
use kelp_state::{GroupId, Revision, StateError, StateView};

use crate::replica::restore::{NewCluster, RestoreError};

/// What a backup is restored as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreAs {
    /// A new cluster with all slots.
    Cluster,
    /// This shard of a new cluster.
    NewShard(GroupId),
    /// This shard of the backup's own cluster, which has lost it. Its new revisions are also above
    /// the given one.
    LostShard(GroupId, Revision),
}

impl RestoreAs {
    /// The shard whose backup is read.
    pub fn shard(self) -> GroupId {
        match self {
            Self::Cluster => FIRST_SHARD,
            Self::NewShard(shard) | Self::LostShard(shard, _) => shard,
        }
    }

    /// The new record for the one of a backup.
    pub(in crate::replica) fn record(
        self,
        found: Option<ShardState>,
        new: &NewCluster,
    ) -> Result<Option<ShardState>, RestoreError> {
        let own = found.as_ref().map_or(FIRST_SHARD, |state| state.own);
        let is_part = |state: &ShardState| own != FIRST_SHARD || state.map.shards.len() > 1;
        let cause = match (self, found.filter(is_part)) {
            _ if own != self.shard() => format!(
                "this is the backup of shard {own}: name that of the whole cluster, and --shard {own}"
            ),
            (Self::Cluster | Self::NewShard(_), None) => return Ok(None),
            (Self::NewShard(_), Some(state)) => return Ok(state.restored(new.node, &new.member)),
            (Self::LostShard(..), Some(state)) if new.node > state.map.newest_node => {
                return Ok(Some(state.restored_in_place()));
            }
            (Self::LostShard(..), Some(state)) => format!(
                "node id {} was used before: issue a certificate with a new one, at least above {}",
                new.node, state.map.newest_node
            ),
            // It would find no other shard to ask, and serve all slots.
            (Self::LostShard(..), None) => {
                "the backup is from before the first split, and can only become a new cluster"
                    .to_owned()
            }
            (Self::Cluster, Some(state)) => {
                let shards = state.map.shards.into_keys().collect();
                return Err(RestoreError::Sharded(shards));
            }
        };
        Err(RestoreError::Shard(cause))
    }
}

/// Follows the record through the entries that a survivor does not know to be committed.
pub(in crate::replica) struct Tail {
    committed: Option<ShardState>,
    previous: Option<ShardMap>,
    last: Option<ShardState>,
}

impl Tail {
    pub(in crate::replica) fn after(committed: &StateView) -> Result<Self, StateError> {
        let committed = committed.shard_state()?;
        Ok(Self {
            last: committed.clone(),
            previous: None,
            committed,
        })
    }

    /// Takes the state after one more entry.
    pub(in crate::replica) fn add(&mut self, view: &StateView) -> Result<(), StateError> {
        let before = std::mem::replace(&mut self.last, view.shard_state()?).map(|own| own.map);
        if before.as_ref() != self.last.as_ref().map(|own| &own.map) {
            self.previous = before;
        }
        Ok(())
    }

    pub(in crate::replica) fn recovered(self) -> Option<ShardState> {
        Some(self.last?.recovered(self.committed.as_ref(), self.previous))
    }
}
