//! Automatic membership maintenance on the leader: finishes an earlier leader's change, promotes
//! learners that have caught up, and removes learners that never started.

use std::time::Duration;

use kelp_seams::mutant;
use kelp_state::{LogIndex, NodeId, StampMillis};

use super::commit::leave_joint;
use super::lag::caught_up;
use crate::replica::member_change::{MemberChange, MemberError};
use crate::replica::{Raft, RaftStatus, Role};

/// The poll interval, which bounds the delay before a caught-up learner is promoted. Each poll
/// records the end of the log, so it is also the precision with which lag is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// The timeout for one change. A slower change continues and is checked again.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(5);

/// A pending maintenance action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Due {
    /// The group is in a joint configuration.
    Finish { since: LogIndex },
    /// A learner has caught up.
    Promote(NodeId),
    /// A learner did not start before its join deadline.
    Expire(NodeId),
}

/// Maintains the membership while this node is leader, until the core stops.
pub(in crate::replica) async fn run(raft: Raft) {
    let mut updates = raft.status_watch();
    loop {
        let status = raft.status();
        let leads = status.role == Role::Leader;
        if leads && let Some(due) = find_due(&raft, &status) {
            perform(&raft, due).await;
        }
        let ended = if leads {
            let deadline = raft.ticks().deadline(POLL_INTERVAL);
            let waited = tokio::time::timeout_at(deadline, updates.changed()).await;
            matches!(waited, Ok(Err(_)))
        } else {
            updates.changed().await.is_err()
        };
        if ended {
            return;
        }
    }
}

fn find_due(raft: &Raft, status: &RaftStatus) -> Option<Due> {
    let has_joined = |node| match raft.state().view().directory_of(node) {
        Ok(directory) => directory.is_some(),
        // A node that cannot read its state exits soon, and must not remove a member.
        Err(_) => true,
    };
    let required = raft.inner.log_ends.required(status.last_log);
    due(status, required, raft.now_stamp(), has_joined)
}

/// `required` is the entry that a learner needs for its promotion.
fn due(
    status: &RaftStatus,
    required: Option<LogIndex>,
    now: StampMillis,
    has_joined: impl Fn(NodeId) -> bool,
) -> Option<Due> {
    if status.members_are_changing {
        let since = status.members_since?;
        return (!mutant!("leave_joint")).then_some(Due::Finish { since });
    }
    let mut learners = status.members.iter().filter(|(_, member)| !member.voter);
    learners.find_map(|(node, member)| {
        if !member.stays_learner && caught_up(status, *node, required).is_ok() {
            return Some(Due::Promote(*node));
        }
        let is_late = member.join_by.is_some_and(|join_by| join_by <= now);
        (is_late && !has_joined(*node)).then_some(Due::Expire(*node))
    })
}

async fn perform(raft: &Raft, due: Due) {
    let (node, changed) = match due {
        Due::Finish { since } => {
            let finished = raft.finish_change(since).await;
            if finished.is_ok() {
                tracing::info!("a change of the members that another leader began is finished");
            }
            return;
        }
        Due::Promote(node) => (node, MemberChange::Promote { node }),
        Due::Expire(node) => (node, MemberChange::Remove { node, force: false }),
    };
    match raft.change_members(changed, None, CHANGE_TIME_MAX).await {
        Ok(_) if matches!(due, Due::Promote(_)) => {
            tracing::info!(%node, "a learner has caught up and votes now");
        }
        Ok(_) => tracing::warn!(%node, "a node was removed that was never started"),
        // An operator's change is running, or the leader changed: retry later.
        Err(MemberError::Busy | MemberError::NotLeader { .. }) => {}
        Err(error) => tracing::warn!(%node, %error, "the members are not changed yet"),
    }
}

impl Raft {
    /// Moves from a joint configuration to its new voter set.
    async fn finish_change(&self, since: LogIndex) -> Result<(), MemberError> {
        let turn = self.inner.changing_members.try_lock();
        // An operator's change is between its two halves.
        let _turn = turn.map_err(|_| MemberError::Busy)?;
        let finished = self
            .commit_members(leave_joint(), since, CHANGE_TIME_MAX)
            .await;
        finished.map(drop)
    }
}

#[cfg(test)]
mod tests;
