//! Puts a checked change of the members into the log.
//!
//! A change of voters is two entries: a joint membership, which needs majorities of both the old and
//! the new voters, and then the new one alone. If the leader is lost in between, the next one
//! finishes (`upkeep`). openraft would change one voter in a single entry. Kelp keeps the two of its
//! earlier releases, so that no node acts on new voters before the old ones have agreed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_state::LogIndex;
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError as OpenraftError};
use openraft::raft::Precondition;

use super::Change;
use crate::base::type_config::{LogId, LogPayload, Membership, TypeConfig, index_of, node_of};
use crate::replica::Raft;
use crate::replica::member_change::MemberError;

impl Raft {
    /// Submits a change to the membership at index `found`, and waits for the commit.
    pub(super) fn commit_members(
        &self,
        change: Change,
        found: LogIndex,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<LogIndex, MemberError>> {
        Box::pin(async move {
            let raft = &self.inner.raft;
            let stored = raft.metrics().borrow_watched().membership_config.clone();
            let Some(last) = stored.log_id().filter(|id| id.index == found.get()) else {
                return Err(MemberError::Busy);
            };
            let joint = joint_for(stored.membership(), &change)?;
            // `false`: removed voters are not retained as learners.
            let steps = async {
                let Some(joint) = joint else {
                    return raft
                        .change_membership_if(change, false, follows(last))
                        .await;
                };
                let half = raft.append_membership(joint, LogPayload::Blank, follows(last));
                let half = half.await?.log_id;
                raft.change_membership_if(leave_joint(), false, follows(half))
                    .await
            };
            match tokio::time::timeout(deadline, steps).await {
                Ok(Ok(response)) => Ok(index_of(response.log_id)),
                Ok(Err(OpenraftError::APIError(error))) => {
                    let refused = refusal(error, deadline);
                    let is_begun =
                        matches!(refused, MemberError::NotLeader { .. } | MemberError::Busy)
                            && self.last_members().await != Some(last);
                    // The first of two steps is in the log, and the next leader may make the second.
                    Err(if is_begun {
                        MemberError::Unfinished(deadline)
                    } else {
                        refused
                    })
                }
                Ok(Err(OpenraftError::Fatal(_))) => Err(MemberError::Stopped),
                Err(_) => Err(MemberError::Unfinished(deadline)),
            }
        })
    }

    /// The entry with the newest members in this log, committed or not.
    async fn last_members(&self) -> Option<LogId> {
        let state = self.inner.raft.with_raft_state(|state| {
            let effective = state.membership_state.effective();
            *effective.log_id()
        });
        state.await.ok().flatten()
    }
}

/// The change from a joint membership to its new voters.
pub(super) fn leave_joint() -> Change {
    ChangeMembers::AddVoterIds(BTreeSet::new())
}

/// The first of the two entries, if `change` has other voters than `members`.
fn joint_for(members: &Membership, change: &Change) -> Result<Option<Membership>, MemberError> {
    let [old] = &members.get_joint_config()[..] else {
        return Ok(None);
    };
    let new = match change {
        ChangeMembers::AddVoterIds(added) => old | added,
        ChangeMembers::RemoveVoters(removed) => old - removed,
        _ => return Ok(None),
    };
    let nodes = members.nodes().map(|(id, node)| (*id, node.clone()));
    let joint = Membership::new(vec![old.clone(), new], nodes.collect::<BTreeMap<_, _>>());
    joint
        .map(Some)
        .map_err(|error| MemberError::Invalid(error.to_string()))
}

/// Requires that the newest membership is still that of entry `last`.
fn follows(last: LogId) -> [Precondition<TypeConfig>; 1] {
    [Precondition::LastMembershipLogId {
        last_membership_log_id: Some(last),
    }]
}

/// Converts openraft's error for a membership change.
fn refusal(error: ClientWriteError<TypeConfig>, deadline: Duration) -> MemberError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => MemberError::NotLeader {
            leader: forward.leader_id.map(node_of),
        },
        ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        ) => MemberError::Busy,
        ClientWriteError::ChangeMembershipError(error) => MemberError::Invalid(error.to_string()),
        // The joint step may be committed: the second step fails this way after a leader change.
        ClientWriteError::PreconditionFailed(_) | ClientWriteError::LogEntryDiscarded(_) => {
            MemberError::Unfinished(deadline)
        }
    }
}
