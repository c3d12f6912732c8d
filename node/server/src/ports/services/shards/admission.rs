//! Once there is a map, shard 0 assigns the id of each new member of any shard.

use std::time::Duration;

use kelp_raft::{MemberChange, MemberChanged, MemberError};
use kelp_state::shard::MapChange;
use kelp_state::{LogIndex, NodeId};

use crate::replica::shard::{ShardError, Shards};

/// The name by which the log filters of operators know this module.
const LOG_TARGET: &str = "kelp_server::ports::shard::admission";

/// Like `Raft::change_members`.
pub(crate) async fn change_members(
    shards: &Shards,
    mut change: MemberChange,
    expected: Option<LogIndex>,
    deadline: Duration,
) -> Result<MemberChanged, MemberError> {
    let raft = &shards.raft;
    let mut listed = None;
    match &mut change {
        _ if raft.shard_state().is_none() => {}
        MemberChange::Add { node, member } => {
            let mut members = raft.status().members.into_iter();
            if let Some((node, _)) = members.find(|(_, known)| known.peer == member.peer) {
                let address = member.peer.clone();
                return Err(MemberError::AddressTaken { node, address });
            }
            // The node may replace one that was just removed, at its address.
            shards.report_members().await;
            let admit = MapChange::Admit {
                shard: raft.group(),
                node: *node,
                member: member.clone(),
            };
            let map = shards
                .change_map(admit)
                .await
                .map_err(|error| match error {
                    ShardError::Refused(text) => MemberError::Invalid(text),
                    ShardError::Unavailable(text) if shards.is_rejoining() => {
                        MemberError::Invalid(text)
                    }
                    _ => MemberError::Invalid(
                        "shard 0 assigns all node ids, and does not answer".to_owned(),
                    ),
                })?;
            *node = map
                .shards
                .get(&raft.group())
                .and_then(|own| own.node_at(&member.peer));
            listed = *node;
        }
        MemberChange::Remove { node, .. } => listed = Some(*node),
        _ => {}
    }
    let renews = matches!(change, MemberChange::Renew { .. });
    let changed = raft.change_members(change, expected, deadline).await;
    if renews && raft.shard_state().is_some() {
        // The node starts now, and shard 0 would take it for a removed one.
        shards.report_members().await;
    }
    // After other errors, the next try gets the same id.
    let is_final = matches!(
        changed,
        Err(MemberError::NotMember(_)
            | MemberError::AddressTaken { .. }
            | MemberError::Full(_)
            | MemberError::IdUsed { .. })
    );
    if let Some(node) = listed.filter(|_| is_final) {
        unlist(shards, node).await;
    }
    changed
}

/// Takes a node out of the map that was admitted and never added: a split would wait for it. If it
/// becomes a member after all, the group's next report lists it again.
async fn unlist(shards: &Shards, node: NodeId) {
    let state = shards.state();
    let Some(mut own) = state.map.shards.get(&state.own).cloned() else {
        return;
    };
    if !shards.raft.status().members.contains_key(&node) && own.members.remove(&node).is_some() {
        let report = MapChange::Report {
            shard: state.own,
            since: own.members_since,
            newest_node: node,
            members: own.members,
        };
        if let Err(error) = shards.change_map(report).await {
            tracing::warn!(target: LOG_TARGET, %node, ?error, "the map lists a node that is no member: run `kelp member remove`");
        }
    }
}
