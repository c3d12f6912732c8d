//! The status of a replica and its group.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_seams::Monotonic;
use kelp_state::{LogIndex, Member, NodeId, Term, UnknownFeatures};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant, RaftMetrics, ServerState};
use tokio::sync::watch;

use super::Raft;
use crate::base::type_config::{
    LogId, MemberNode, NO_NODE, StoredMembership, TypeConfig, index_of, node_of,
};
use crate::log::conflict::COMMITTED_ELSEWHERE;
use crate::snapshot::SnapshotTransfer;
use crate::snapshot::state_machine::Ending;

/// A replica's role in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Orders the log.
    Leader,
    /// Votes and follows a leader.
    Follower,
    /// Asks to become leader.
    Candidate,
    /// Follows without a vote.
    Learner,
    /// No longer participates; the process should exit.
    Stopped,
}

/// A replica's status at one point in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// This node.
    pub node: NodeId,
    /// Its role.
    pub role: Role,
    /// Its current term.
    pub term: Term,
    /// The node it last voted for, if any.
    pub voted_for: Option<NodeId>,
    /// The leader that it knows, possibly itself.
    pub leader: Option<NodeId>,
    /// On the leader, how long ago a majority last acknowledged or confirmed it; on a follower, how long
    /// ago it last accepted a message of the leader. `None` if that never happened.
    pub leader_contact: Option<Duration>,
    /// The last entry in its log.
    pub last_log: Option<LogIndex>,
    /// The last entry that it knows to be committed.
    pub committed: Option<LogIndex>,
    /// The last entry that readers of this node see.
    pub applied: Option<LogIndex>,
    /// The members of the group, with their roles.
    pub members: BTreeMap<NodeId, Member>,
    /// The log index of this membership; `None` before the first.
    pub members_since: Option<LogIndex>,
    /// Whether the group is in a joint configuration of old and new voters.
    pub members_are_changing: bool,
    /// On the leader: the last entry that each other member has; empty elsewhere.
    pub replication: BTreeMap<NodeId, Option<LogIndex>>,
    /// Snapshot and log statistics.
    pub snapshots: SnapshotStatus,
}

/// The snapshot and the log of a replica, and what it shipped since its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// The outgoing transfers in progress.
    pub sending: Vec<SnapshotTransfer>,
    /// The last entry that its snapshot covers.
    pub snapshot: Option<LogIndex>,
    /// The last entry that was discarded from the log.
    pub purged: Option<LogIndex>,
    /// Bytes of the log on disk.
    pub log_bytes: u64,
    /// Snapshots that were sent and installed by their receivers.
    pub sent: u64,
    /// Snapshots that this replica installed.
    pub installed: u64,
    /// Bytes of snapshots that were sent.
    pub sent_bytes: u64,
    /// Bytes of snapshots that were received.
    pub received_bytes: u64,
}

/// A previous leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FormerLeader {
    /// Its id.
    pub node: NodeId,
    /// How long ago this node last heard from it.
    pub silence: Duration,
}

/// Why a replica stopped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopReason {
    /// [`Raft::shutdown`] was called.
    #[error("shut down")]
    Shutdown,
    /// The log or state failed; the next start recovers from the data on disk.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The leader lacks entries that are committed here. Each restart meets the same conflict.
    #[error("{0}")]
    CommittedElsewhere(String),
    /// The leader's snapshot has a feature version that this binary does not support.
    #[error(transparent)]
    Features(UnknownFeatures),
    /// A defect in the replica itself.
    #[error("raft panicked, which is a bug")]
    Panicked,
}

impl StopReason {
    /// The reason for an error of the log or the state, of which openraft keeps only the text.
    pub(crate) fn of_storage(text: String) -> Self {
        if text.contains(COMMITTED_ELSEWHERE) {
            Self::CommittedElsewhere(text)
        } else {
            Self::Storage(text)
        }
    }
}

impl Raft {
    /// The state of the replica now.
    pub fn status(&self) -> RaftStatus {
        let metrics = self.inner.raft.metrics();
        // The watched value is locked while it is borrowed, and the core waits for that lock.
        let metrics = metrics.borrow_watched().clone();
        let role = self.role(&metrics);
        let node = node_of(metrics.id);
        let leader = metrics.current_leader.map(node_of);
        let now = self.inner.clock.monotonic();
        let elapsed = |since: Monotonic| now.saturating_duration_since(since);
        let members = members(&metrics.membership_config);
        let leader_contact = match (role, leader) {
            // A single voter is its own quorum.
            (Role::Leader, _) if members.values().filter(|member| member.voter).count() == 1 => {
                Some(Duration::ZERO)
            }
            (Role::Leader, _) => {
                // Confirmations count too, so reads continue while followers wait for their disks.
                // But a new leader accepts writes only after a quorum has acknowledged it.
                let confirmed = self.inner.reads.confirmed().map(elapsed);
                metrics.last_quorum_acked.map(|acked| {
                    let acked = acked.into_inner().elapsed();
                    confirmed.map_or(acked, |confirmed| confirmed.min(acked))
                })
            }
            (_, Some(leader)) => self.inner.contact.of(leader).map(elapsed),
            (_, None) => None,
        };
        let snapshots = self.snapshot_status(metrics.snapshot, metrics.purged);
        let replication = metrics.replication.unwrap_or_default().into_iter();
        let replication = replication.filter(|(peer, _)| *peer != metrics.id);
        let voted = metrics.vote.leader_id;
        RaftStatus {
            node,
            role,
            term: Term::new(metrics.current_term),
            // Term 0 holds a placeholder vote.
            voted_for: (voted.term > 0 && voted.node_id != NO_NODE).then(|| node_of(voted.node_id)),
            leader,
            leader_contact,
            last_log: metrics.last_log_index.map(LogIndex::new),
            committed: metrics.local_committed.map(index_of),
            applied: self.inner.progress.borrow().applied,
            members,
            members_since: metrics.membership_config.log_id().map(index_of),
            members_are_changing: is_joint(&metrics.membership_config),
            replication: replication
                .map(|(peer, id)| (node_of(peer), id.map(index_of)))
                .collect(),
            snapshots,
        }
    }

    /// The received and the total bytes of the latest snapshot that was sent to this replica.
    pub fn incoming_snapshot(&self) -> Option<(u64, u64)> {
        self.inner.shipping.counters.incoming()
    }

    /// The last leader other than `leader` that this node heard from.
    pub fn leader_before(&self, leader: NodeId) -> Option<FormerLeader> {
        let (node, heard) = self.inner.contact.before(leader)?;
        let now = self.inner.clock.monotonic();
        Some(FormerLeader {
            node,
            silence: now.saturating_duration_since(heard),
        })
    }

    /// Whether `leader` started a leadership transfer in the last `within`.
    pub fn has_handed_over(&self, leader: NodeId, within: Duration) -> bool {
        let now = self.inner.clock.monotonic();
        let transferred = self.inner.contact.transferred(leader);
        transferred.is_some_and(|at| now.saturating_duration_since(at) <= within)
    }

    /// Whether this node found in the last `within` that the process of `leader` had ended.
    pub fn has_ended(&self, leader: NodeId, within: Duration) -> bool {
        self.inner.server.failover.has_ended(leader, within)
    }

    /// The role according to the core's last report.
    pub(super) fn role(&self, metrics: &RaftMetrics<TypeConfig>) -> Role {
        // A core that panicked leaves stale metrics, but its `status_changes` channel closes.
        let ended = self.inner.status_changes.has_changed().is_err();
        match (&metrics.running_state, metrics.state) {
            _ if ended => Role::Stopped,
            (Err(_), _) | (_, ServerState::Shutdown) => Role::Stopped,
            (_, ServerState::Leader) => Role::Leader,
            (_, ServerState::Follower) => Role::Follower,
            (_, ServerState::Candidate) => Role::Candidate,
            (_, ServerState::Learner) => Role::Learner,
        }
    }

    fn snapshot_status(&self, snapshot: Option<LogId>, purged: Option<LogId>) -> SnapshotStatus {
        let counters = &self.inner.shipping.counters;

        SnapshotStatus {
            sending: self.inner.shipping.running(),
            snapshot: snapshot.map(index_of),
            purged: purged.map(index_of),
            log_bytes: self.inner.log.bytes(),
            sent: counters.sent.load(Ordering::Relaxed),
            installed: counters.installed.load(Ordering::Relaxed),
            sent_bytes: counters.sent_bytes.load(Ordering::Relaxed),
            received_bytes: counters.received_bytes.load(Ordering::Relaxed),
        }
    }

    /// A counter that grows when role, leader, term or membership changed, or the replica stopped.
    pub fn status_watch(&self) -> watch::Receiver<u64> {
        self.inner.status_changes.clone()
    }

    /// Resolves when the replica has stopped, whatever the reason.
    ///
    /// A storage error stops it immediately and permanently: the process should restart.
    pub async fn stopped(&self) -> StopReason {
        tokio::select! {
            reason = self.core_stopped() => reason,
            () = self.inner.reads.panicked() => StopReason::Panicked,
            conflict = self.inner.server.conflicts.found() => {
                StopReason::CommittedElsewhere(conflict.to_string())
            }
            unknown = self.inner.server.snapshots.outdated() => StopReason::Features(unknown),
        }
    }

    fn core_stopped(&self) -> BoxFuture<'_, StopReason> {
        Box::pin(async move {
            // Wait on `status_changes`, which closes with the core: the metrics change with every entry.
            let mut status_changes = self.inner.status_changes.clone();
            let metrics = self.inner.raft.metrics();
            loop {
                let running = metrics.borrow_watched().running_state.clone();
                if let Err(fatal) = running {
                    return stop_reason(&fatal, self.inner.ending.get());
                }
                if status_changes.changed().await.is_err() {
                    // The core has stopped. A panic does not show in the metrics, so query the core.
                    let asked = self.inner.raft.with_raft_state(|_| ()).await;
                    let fatal = asked.err().unwrap_or(Fatal::Stopped);
                    return stop_reason(&fatal, self.inner.ending.get());
                }
            }
        })
    }
}

fn stop_reason(fatal: &Fatal<TypeConfig>, ending: Option<&Ending>) -> StopReason {
    match (fatal, ending) {
        (Fatal::StorageError(error), _) => StopReason::of_storage(error.to_string()),
        (Fatal::Stopped, Some(Ending::Shutdown)) => StopReason::Shutdown,
        (Fatal::Stopped, Some(Ending::Failure(text))) => StopReason::of_storage(text.clone()),
        // Only a panic ends the state machine without an error.
        (Fatal::Panicked, _) | (Fatal::Stopped, None) => StopReason::Panicked,
    }
}

/// The members in `stored` with their roles.
fn members(stored: &StoredMembership) -> BTreeMap<NodeId, Member> {
    let configs = stored.membership().get_joint_config();
    let votes = |id: &u64| configs.iter().any(|voters| voters.contains(id));
    let member = |(id, node): (&u64, &MemberNode)| (node_of(*id), node.member(votes(id)));
    stored.nodes().map(member).collect()
}

fn is_joint(stored: &StoredMembership) -> bool {
    stored.membership().get_joint_config().len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_that_stops_without_a_cause_has_that_of_the_state_machine() {
        let reason = |ending| stop_reason(&Fatal::Stopped, ending);
        let failure = Ending::Failure("no disk".to_owned());
        assert_eq!(
            reason(Some(&failure)),
            StopReason::Storage("no disk".to_owned())
        );
        assert_eq!(reason(Some(&Ending::Shutdown)), StopReason::Shutdown);
        assert_eq!(reason(None), StopReason::Panicked);
    }
}
