//! Membership changes.
//!
//! One change is made at a time, and only on the membership that it was checked against.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_state::{LogIndex, Member, NodeId, STRING_BYTES_MAX};
use openraft::ChangeMembers;
use openraft::Instant;
use openraft::async_runtime::WatchReceiver;

use super::shard;
use super::{Raft, RaftStatus, Role};
use crate::base::error::{RaftError, ReadError};
use crate::base::payload;
use crate::base::type_config::{MemberNode, node_of, raft_node};
use crate::log::sync_mode::SyncMode;
use crate::replica::member_change::{MemberChange, MemberChanged, MemberError};

mod commit;
pub(super) mod lag;
mod renewal;
pub(super) mod upkeep;

/// Members of a group, learners included: each is linked with every other.
const MEMBERS_MAX: usize = 64;

/// A voter is responsive if it answered a heartbeat within this many election timeouts.
const ANSWERS_WITHIN_ELECTIONS: u32 = 2;

type Change = ChangeMembers<u64, MemberNode>;

impl Raft {
    /// Performs one membership change on the leader; returns once it is committed.
    ///
    /// If `expected` is given, it must equal [`members_since`](RaftStatus::members_since). A leader
    /// asked to remove itself transfers leadership and returns its successor; retry there.
    ///
    /// # Errors
    /// Nothing was changed, except with [`MemberError::Unfinished`] and [`MemberError::Stopped`].
    pub async fn change_members(
        &self,
        mut change: MemberChange,
        expected: Option<LogIndex>,
        deadline: Duration,
    ) -> Result<MemberChanged, MemberError> {
        let turn = self.inner.changing_members.try_lock();
        let _turn = turn.map_err(|_| MemberError::Busy)?;
        self.catch_up(deadline).await?;
        if let Some(state) = self.shard_state() {
            shard::members::check(&state, &change)?;
        }
        let mut status = self.status_as_leader()?;
        let mut found = status.members_since.ok_or(MemberError::NoQuorum)?;
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            return Err(MemberError::Changed { expected, found });
        }
        if status.members_are_changing {
            return Err(MemberError::Busy);
        }
        if let MemberChange::Remove { node, force } = &change
            && *node == status.node
        {
            check_removal(&status.members, &self.answering_now().await, *node, *force)?;
            return Err(match self.hand_over().await {
                Ok(leader) => MemberError::NotLeader {
                    leader: Some(leader),
                },
                Err(RaftError::NotLeader { leader }) => MemberError::NotLeader { leader },
                Err(error) => MemberError::Invalid(format!("it leads, and {error}")),
            });
        }
        if let MemberChange::Renew {
            node,
            directory,
            boot,
            member,
        } = &mut change
        {
            self.check_renewal(*node, *directory, *boot)?;
            let removed = self.remove_for_renewal(&mut status, found, *node, deadline);
            if let Some((since, former)) = removed.await? {
                (found, *member) = (since, former);
            }
        }
        self.change_from(&status, found, change, deadline).await
    }

    /// Applies a change to the membership at index `found`.
    async fn change_from(
        &self,
        status: &RaftStatus,
        found: LogIndex,
        change: MemberChange,
        deadline: Duration,
    ) -> Result<MemberChanged, MemberError> {
        if let MemberChange::Describe { node, member } = &change
            && let Some(known) = status.members.get(node)
            && texts(known) == texts(member)
        {
            return Ok(MemberChanged {
                node: *node,
                since: found,
            });
        }
        let answering = match &change {
            MemberChange::Remove { .. } => self.answering_now().await,
            _ => BTreeSet::new(),
        };
        let (node, change) = self.plan(status, change, &answering)?;
        let since = self.commit_members(change, found, deadline).await?;
        Ok(MemberChanged { node, since })
    }

    /// Whether `node` is a member, by a linearizable read.
    ///
    /// # Errors
    /// There is no majority to ask, or this node cannot read its state.
    pub async fn is_member(&self, node: NodeId, deadline: Duration) -> Result<bool, ReadError> {
        self.applied_read_index(deadline).await?;
        let unreadable = |error: &dyn std::error::Error| ReadError::Unreachable(error.to_string());
        let record = self.inner.state.view().membership();
        let record = record.map_err(|error| unreadable(&error))?;
        let record = record.ok_or(ReadError::NoQuorum)?;
        let membership = payload::decode_membership(record.payload);
        let membership = membership.map_err(|error| unreadable(&error))?;
        Ok(membership.get_node(&raft_node(node)).is_some())
    }

    /// Transfers leadership to another voter, trying the longest log first.
    ///
    /// # Errors
    /// The error of the last attempt, or [`RaftError::Invalid`] if there is no other voter.
    pub async fn hand_over(&self) -> Result<NodeId, RaftError> {
        let status = self.status();
        if status.role != Role::Leader {
            return Err(RaftError::NotLeader {
                leader: status.leader,
            });
        }
        let others = status.members.iter();
        let others = others.filter(|(node, member)| member.voter && **node != status.node);
        let mut voters: Vec<NodeId> = others.map(|(node, _)| *node).collect();
        let log_of = |node: &NodeId| status.replication.get(node).copied().flatten();
        voters.sort_by_key(|node| std::cmp::Reverse(log_of(node)));
        let mut refusal = RaftError::Invalid("there is no other voter".to_owned());
        for voter in voters {
            match self.transfer_leader(voter).await {
                Ok(()) => {
                    tracing::info!(to = %voter, "leadership handed over");
                    return Ok(voter);
                }
                Err(error) => {
                    tracing::warn!(to = %voter, %error, "leadership was not taken");
                    refusal = error;
                }
            }
        }
        Err(refusal)
    }

    /// Confirms leadership and waits for apply, so that the state has every node id ever assigned.
    fn catch_up(&self, deadline: Duration) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            self.status_as_leader()?;
            let applied = self.applied_read_index(deadline).await.map(drop);
            applied.map_err(|error| match error {
                ReadError::NoLeader { leader } => MemberError::NotLeader { leader },
                ReadError::Stopped => MemberError::Stopped,
                _ => MemberError::NoQuorum,
            })
        })
    }

    /// The status, if this node leads.
    fn status_as_leader(&self) -> Result<RaftStatus, MemberError> {
        let status = self.status();
        let leader = status.leader;
        match status.role {
            Role::Leader => Ok(status),
            _ => Err(MemberError::NotLeader { leader }),
        }
    }

    /// Validates a change. Returns the affected node and the openraft change.
    fn plan(
        &self,
        status: &RaftStatus,
        change: MemberChange,
        answering: &BTreeSet<NodeId>,
    ) -> Result<(NodeId, Change), MemberError> {
        let known = &status.members;
        let mode = self.sync_mode();
        match change {
            MemberChange::Add { .. } | MemberChange::Renew { .. } if mode != SyncMode::Always => {
                Err(MemberError::Invalid(format!(
                    "the sync mode is {mode}, and a second member needs always: restart the node \
                     with --sync always, or send CONFIG SET appendfsync always"
                )))
            }
            MemberChange::Add { node, mut member } => {
                let newest = self.inner.state.view().newest_node();
                let newest = newest.map_err(|error| MemberError::Invalid(error.to_string()))?;
                let node = match node.zip(self.shard_state()) {
                    // Shard 0 may have assigned a higher id to another member since.
                    Some((node, state)) if shard::members::is_planned(&state, node) => node,
                    _ => free_id(node, known.keys().copied().fold(newest, NodeId::max))?,
                };
                if known.len() >= MEMBERS_MAX {
                    return Err(MemberError::Full(known.len()));
                }
                if member.name.is_empty() {
                    member.name = format!("n{node}");
                }
                check_member(known, node, &member)?;
                let added = BTreeMap::from([(raft_node(node), member.into())]);
                Ok((node, ChangeMembers::AddNodes(added)))
            }
            MemberChange::Renew { node, member, .. } => {
                check_member(known, node, &member)?;
                let back = BTreeMap::from([(raft_node(node), member.into())]);
                Ok((node, ChangeMembers::AddNodes(back)))
            }
            MemberChange::Promote { node } => {
                let member = known.get(&node).ok_or(MemberError::NotMember(node))?;
                if member.voter {
                    return Err(MemberError::VotesAlready(node));
                }
                let required = self.inner.log_ends.required(status.last_log);
                if let Err(behind) = lag::caught_up(status, node, required) {
                    return Err(MemberError::Lagging { node, behind });
                }
                let promoted = BTreeSet::from([raft_node(node)]);
                Ok((node, ChangeMembers::AddVoterIds(promoted)))
            }
            MemberChange::Remove { node, force } => {
                check_removal(known, answering, node, force)?;
                let removed = BTreeSet::from([raft_node(node)]);
                let is_voter = known.get(&node).is_some_and(|member| member.voter);
                let change = if is_voter {
                    ChangeMembers::RemoveVoters(removed)
                } else {
                    ChangeMembers::RemoveNodes(removed)
                };
                Ok((node, change))
            }
            MemberChange::Describe { node, member } => {
                if !known.contains_key(&node) {
                    return Err(MemberError::NotMember(node));
                }
                // Address clashes are allowed: the previous owner may not have reported its new
                // address yet. Peers authenticate when dialled.
                check_texts(&member).map_err(MemberError::Invalid)?;
                let described = BTreeMap::from([(raft_node(node), member.into())]);
                Ok((node, ChangeMembers::SetNodes(described)))
            }
        }
    }

    /// On the leader, the voters that answer its heartbeats and its appends, itself included.
    pub fn answering(&self) -> BTreeSet<NodeId> {
        &self.running() - &self.inner.shipping.followers.stalled()
    }

    /// Like `answering`, with those whose disk hangs.
    fn running(&self) -> BTreeSet<NodeId> {
        self.answering_within(self.inner.links.timing.election_max * ANSWERS_WITHIN_ELECTIONS)
    }

    /// Like `answering`, but counts only heartbeats from now on, to exclude a node that has just
    /// failed. A node whose disk hangs still answers them, so its log must also be complete or
    /// grow. Returns as soon as all voters count.
    async fn answering_now(&self) -> BTreeSet<NodeId> {
        let (begun, before) = (tokio::time::Instant::now(), self.status());
        let counted = |status: &RaftStatus| {
            let mut answering = self.answering_within(begun.elapsed());
            answering.retain(|node| {
                let matched = |status: &RaftStatus| status.replication.get(node).copied().flatten();
                *node == status.node
                    || matched(status) >= before.last_log
                    || matched(status) > matched(&before)
            });
            answering
        };
        let mut metrics = self.inner.raft.metrics();
        let all_answer = async {
            loop {
                let status = self.status();
                let answering = counted(&status);
                let mut voters = status.members.iter().filter(|(_, member)| member.voter);
                if voters.all(|(node, _)| answering.contains(node)) {
                    return;
                }
                // If the core has stopped, the change reports it.
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        let time_max = self.inner.links.timing.election_max * ANSWERS_WITHIN_ELECTIONS;
        // On timeout, the silent voters are left out.
        let _ = tokio::time::timeout(time_max, all_answer).await;
        counted(&self.status())
    }

    fn answering_within(&self, within: Duration) -> BTreeSet<NodeId> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched().clone();
        let heartbeats = metrics.heartbeat.unwrap_or_default().into_iter();
        let recent = heartbeats.filter_map(|(node, answered)| {
            let age = answered?.into_inner().elapsed();
            (age <= within).then(|| node_of(node))
        });
        recent.chain([node_of(metrics.id)]).collect()
    }
}

/// A member's name and addresses.
fn texts(member: &Member) -> [&str; 4] {
    [&member.name, &member.peer, &member.client, &member.http]
}

/// Checks the lengths of a member's name and addresses.
pub(super) fn check_texts(member: &Member) -> Result<(), String> {
    for text in texts(member) {
        if text.len() > STRING_BYTES_MAX {
            return Err(format!(
                "'{text}' is over {STRING_BYTES_MAX} bytes long, the most for a name or an address"
            ));
        }
    }
    Ok(())
}

/// Validates `member` and checks for address clashes with other members.
fn check_member(
    known: &BTreeMap<NodeId, Member>,
    node: NodeId,
    member: &Member,
) -> Result<(), MemberError> {
    check_texts(member).map_err(MemberError::Invalid)?;
    let mut others = known.iter().filter(|(other, _)| **other != node);
    let clash =
        others.find(|(_, other)| other.peer == member.peer || other.client == member.client);
    let Some((other, taken)) = clash else {
        return Ok(());
    };
    let address = if taken.peer == member.peer {
        &taken.peer
    } else {
        &taken.client
    };
    Err(MemberError::AddressTaken {
        node: *other,
        address: address.clone(),
    })
}

/// Returns the wanted id, or else the next one. It must be above `newest`.
fn free_id(wanted: Option<NodeId>, newest: NodeId) -> Result<NodeId, MemberError> {
    let next = newest.get().checked_add(1).map(NodeId::new);
    let next = next.ok_or(MemberError::NoIdLeft)?;
    match wanted {
        Some(node) if node < next => Err(MemberError::IdUsed { node, next }),
        wanted => Ok(wanted.unwrap_or(next)),
    }
}

/// Checks that the remaining voters have a quorum without `node`.
fn check_removal(
    members: &BTreeMap<NodeId, Member>,
    answering: &BTreeSet<NodeId>,
    node: NodeId,
    force: bool,
) -> Result<(), MemberError> {
    let member = members.get(&node).ok_or(MemberError::NotMember(node))?;
    let others = members.iter();
    let others = others.filter(|(other, member)| member.voter && **other != node);
    let others: Vec<NodeId> = others.map(|(other, _)| *other).collect();
    if others.is_empty() {
        return Err(MemberError::OnlyVoter(node));
    }
    let needed = others.len() / 2 + 1;
    let count = others.iter().filter(|other| answering.contains(other));
    let count = count.count();
    if member.voter && count < needed && !force {
        return Err(MemberError::LosesQuorum {
            node,
            voters: others.len(),
            needed,
            answering: count,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
