//! The changes of members that shards and splits forbid.

use kelp_state::NodeId;
use kelp_state::shard::ShardState;

use crate::replica::member_change::{MemberChange, MemberError};

/// Checks a change against the newest state of the leader.
pub(in crate::replica) fn check(
    state: &ShardState,
    change: &MemberChange,
) -> Result<(), MemberError> {
    let own = state.own;
    let cause = match change {
        MemberChange::Describe { .. } => return Ok(()),
        _ if state.is_undecided() => "the split that makes this shard is not decided".to_owned(),
        MemberChange::Add {
            node: Some(node),
            member,
        } if state.map.shard_of(*node) == Some(own)
            || (is_planned(state, *node) && member.stays_learner) =>
        {
            return Ok(());
        }
        MemberChange::Add { .. } => "shard 0 has not assigned this node's id; try again".to_owned(),
        MemberChange::Promote { node }
        | MemberChange::Remove { node, .. }
        | MemberChange::Renew { node, .. } => {
            let is_foreign = state.map.shard_of(*node).is_some_and(|shard| shard != own);
            if is_planned(state, *node) {
                format!("node {node} is a new node of a split; `kelp shard cancel {own}` ends that")
            } else if (is_foreign || state.is_new_node(*node))
                && !matches!(change, MemberChange::Remove { .. })
            {
                format!("node {node} does not belong to shard {own}")
            } else {
                return Ok(());
            }
        }
    };
    Err(MemberError::Invalid(cause))
}

/// Whether `node` is a new node of this group's pending split.
pub(in crate::replica) fn is_planned(state: &ShardState, node: NodeId) -> bool {
    state
        .split()
        .is_some_and(|split| split.members.contains_key(&node))
}

#[cfg(test)]
mod tests {
    use kelp_state::Boot;
    use kelp_state::shard::FIRST_SHARD;
    use kelp_storage::DatabaseId;

    use super::*;
    use crate::testing::{member, planned_split};

    #[test]
    fn the_parent_neither_promotes_nor_rebuilds_a_new_node_and_removes_it_only_after_the_decision()
    {
        let allowed = |state: &ShardState, id| {
            let node = NodeId::new(id);
            let rebuild = MemberChange::Renew {
                node,
                directory: DatabaseId::from_bytes([1; 16]),
                boot: Boot::new(2),
                member: member(id),
            };
            let changes = [
                MemberChange::Promote { node },
                rebuild,
                MemberChange::Remove { node, force: true },
            ];
            changes.map(|change| check(state, &change).is_ok())
        };
        let mut state = planned_split(1, 2);
        assert_eq!(allowed(&state, 1), [true; 3]);
        assert_eq!(allowed(&state, 2), [false; 3]);
        state.map.shards.get_mut(&FIRST_SHARD).unwrap().split = None;
        state.leaving.insert(NodeId::new(2));
        assert_eq!(allowed(&state, 2), [false, false, true]);
    }
}
