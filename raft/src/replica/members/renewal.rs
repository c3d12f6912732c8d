//! Removes and re-adds a node that has lost its data but kept its identity and vote.
//!
//! It is removed first so that no quorum depends on its lost log: a majority of the others then
//! holds all committed entries. Removal also resets the leader's replication progress for the node;
//! a leader never accepts that a member's log became shorter.
//!
//! If the node was removed while it was running, its log may have counted towards that commit. Then
//! every voter must have the removal before the log may be dropped.

use std::time::Duration;

use kelp_state::{Boot, LogIndex, Member, NodeId};

use kelp_storage::DatabaseId;

use crate::replica::member_change::{MemberChange, MemberError};
use crate::replica::{Raft, RaftStatus};

impl Raft {
    /// Checks that the node which asks to rejoin is the former member, and that it is not running.
    pub(super) fn check_renewal(
        &self,
        node: NodeId,
        directory: DatabaseId,
        boot: Boot,
    ) -> Result<(), MemberError> {
        let known = self.state().view().directory_of(node);
        let known = known.map_err(|error| MemberError::Invalid(error.to_string()))?;
        // A node that was removed before it announced a directory has none to compare.
        let newest = self.state().view().newest_node();
        let is_given = node <= newest.map_err(|error| MemberError::Invalid(error.to_string()))?
            || self
                .shard_state()
                .is_some_and(|state| node <= state.map.newest_node);
        let has_none = known.is_none() && is_given && !self.status().members.contains_key(&node);
        if known != Some(directory) && !has_none {
            return Err(MemberError::OtherDirectory(node));
        }
        if self.running().contains(&node) {
            return Err(MemberError::Invalid(format!(
                "node {node} runs, or did a moment ago"
            )));
        }
        let progress = self.state().view().progress_of(node);
        let progress = progress.map_err(|error| MemberError::Invalid(error.to_string()))?;
        if progress.is_some_and(|progress| progress.boot > boot) {
            return Err(MemberError::OldCopy(node));
        }
        Ok(())
    }

    /// Removes the node from the membership at index `found`, and from `status`, if it is a member.
    /// Then returns the index of the membership without it, and its former member record.
    pub(super) async fn remove_for_renewal(
        &self,
        status: &mut RaftStatus,
        found: LogIndex,
        node: NodeId,
        deadline: Duration,
    ) -> Result<Option<(LogIndex, Member)>, MemberError> {
        let Some(member) = status.members.get(&node).cloned() else {
            // A voter that lacks the removal may still count this node and its log in a quorum.
            let voters = status.members.iter().filter(|(_, member)| member.voter);
            let mut others = voters.filter(|(voter, _)| **voter != status.node);
            let matched = |voter: &NodeId| status.replication.get(voter).copied().flatten();
            if let Some((voter, _)) = others.find(|(voter, _)| matched(voter) < Some(found)) {
                return Err(MemberError::Unheard { node, by: *voter });
            }
            return Ok(None);
        };
        let removal = MemberChange::Remove { node, force: false };
        let removed = self.change_from(status, found, removal, deadline).await?;
        let mut updates = self.status_watch();
        let known = async {
            while self.status().members_since < Some(removed.since) {
                if updates.changed().await.is_err() {
                    return Err(MemberError::Stopped);
                }
            }
            Ok(())
        };
        let known = tokio::time::timeout(deadline, known).await;
        known.map_err(|_| MemberError::Unfinished(deadline))??;
        status.members.remove(&node);
        let member = Member {
            voter: false,
            join_by: None,
            ..member
        };
        Ok(Some((removed.since, member)))
    }
}
