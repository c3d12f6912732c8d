//! Whether a node's state is the part of the cluster that a backup expects.

use kelp_state::StateView;
use kelp_state::shard::{Served, ShardState};
use kelp_wire::Status;
use serde::{Deserialize, Serialize};

/// The shard that a client wants to copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedShard {
    pub shard: u32,
    /// How many shards the client copies. After a further split, the new one would be missing.
    pub shard_count: usize,
}

/// `state` is at least as new as the pinned one. Without `expected`, that must have all keys.
pub(crate) fn check_pinned(
    state: Option<&ShardState>,
    expected: Option<ExpectedShard>,
) -> Result<(), (Status, String)> {
    let unavailable = |text: &str| Err((Status::Unavailable, text.to_owned()));
    let refused = |text: &str| Err((Status::Refused, text.to_owned()));
    let count = state.map_or(1, |state| state.map.shards.len());
    let own = state
        .filter(|state| !state.is_undecided())
        .map(|state| state.own.get());
    match expected {
        _ if state.is_some_and(|state| state.is_rejoining) => {
            unavailable("this shard has not rejoined its cluster")
        }
        None if state.is_none_or(ShardState::is_whole) => Ok(()),
        None if count == 1 => unavailable("a split is about to be decided"),
        None => {
            refused("the cluster has several shards now, which only `kelp` of this release copies")
        }
        Some(expected) if own != Some(expected.shard) => {
            unavailable("this node does not serve that shard")
        }
        Some(expected) if count > expected.shard_count => {
            refused("a shard was split during the backup: run it again")
        }
        Some(_) => Ok(()),
    }
}

/// What a pinned state adds to an RDB file; `None` if it has all keys.
pub(crate) fn rdb_part(pinned: &StateView) -> Result<Option<Served>, String> {
    match pinned
        .shard_state()
        .map_err(|error| format!("the data cannot be read: {error}"))?
    {
        // Its child may write the same keys.
        Some(state) if state.suspension.is_some() => {
            Err("a split is about to be decided: try again".to_owned())
        }
        state => Ok(state.and_then(|state| state.served_part())),
    }
}

#[cfg(test)]
mod tests {
    use kelp_state::shard::{FIRST_SHARD, MapChange};
    use kelp_state::{GroupId, Member, NodeId};

    use super::*;

    #[test]
    fn a_copy_is_refused_if_its_client_would_miss_a_shard() {
        let mut state = ShardState::undivided(&[(NodeId::new(1), Member::default())].into());
        let members = vec![Member {
            peer: "a:1".into(),
            client: "a:2".into(),
            ..Member::default()
        }];
        let plan = MapChange::Plan {
            parent: FIRST_SHARD,
            first_slot: None,
            members,
            numbers: None,
        };
        state.map = state.map.changed(plan).unwrap();
        assert_eq!(check_pinned(Some(&state), None), Ok(()));
        state.map = state
            .map
            .changed(MapChange::Commit {
                child: GroupId::new(1),
            })
            .unwrap();
        let statuses = [None, Some((0, 1)), Some((1, 2)), Some((0, 2))].map(|expected| {
            let expected =
                expected.map(|(shard, shard_count)| ExpectedShard { shard, shard_count });
            check_pinned(Some(&state), expected).map_or_else(|(status, _)| status, |()| Status::Ok)
        });
        assert_eq!(
            statuses,
            [
                Status::Refused,
                Status::Refused,
                Status::Unavailable,
                Status::Ok
            ]
        );
    }
}
