//! Starts a pre-vote sooner than openraft's timer does (docs/adr/0023).
//!
//! After each message of its leader, a follower in openraft refuses votes for `election_max`, its
//! *lease*, and starts a pre-vote a random election timeout after that. This module starts one
//!
//! - at once when the leader's process has ended, after ending the lease, and
//! - one heartbeat interval after the lease when the leader is silent.
//!
//! A pre-vote succeeds only if a majority has lost the leader too. No read or write relies on the
//! lease. If these attempts fail, openraft's timer still applies.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;
use kelp_storage::raft::Log;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::election_hold::ElectionHold;
use crate::base::lock::Lock;
use crate::base::type_config::{LogId, TypeConfig, Vote, log_id_of, node_of, raft_node};
use crate::log::store::LogStore;
use crate::log::submitted_vote::SubmittedVote;
use crate::network::leader_contact::LeaderContact;
use crate::rpc::links::Links;
use crate::snapshot::state_machine::OpenRaft;

/// The first pre-vote may reach a voter that has not yet noticed the leader's end.
const PRE_VOTES_MAX: u32 = 3;

/// Voters start this fraction of a heartbeat interval apart: several round trips and syncs.
const TURNS_PER_HEARTBEAT: u32 = 4;

/// Watches the leader on a follower.
pub(crate) struct Failover {
    raft: OpenRaft,
    pub(crate) hold: Arc<ElectionHold>,
    links: Arc<Links>,
    contact: Arc<LeaderContact>,
    submitted_vote: Arc<SubmittedVote>,
    clock: Arc<dyn Clock>,
    /// The vote whose lease was ended last, and when.
    ended_lease: Lock<Option<(Vote, Monotonic)>>,
    log: Log,
    /// When a node with a shorter log last asked for a pre-vote.
    outdated_candidate: watch::Sender<Option<Monotonic>>,
}

impl Failover {
    pub(crate) fn new(
        raft: &OpenRaft,
        hold: Arc<ElectionHold>,
        links: &Arc<Links>,
        contact: &Arc<LeaderContact>,
        store: &LogStore,
        clock: &Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft: raft.clone(),
            hold,
            links: Arc::clone(links),
            contact: Arc::clone(contact),
            submitted_vote: Arc::clone(&store.submitted_vote),
            clock: Arc::clone(clock),
            ended_lease: Lock::default(),
            log: store.log.clone(),
            outdated_candidate: watch::Sender::new(None),
        })
    }

    /// Notes a request for a pre-vote from a node whose log ends with `last`.
    pub(crate) fn note_candidate(&self, last: Option<LogId>) {
        if last < self.log.last().map(log_id_of) {
            let now = self.clock.monotonic();
            self.outdated_candidate.send_replace(Some(now));
        }
    }

    /// The leader's vote, if pre-votes must be refused although its lease was ended: the leader was
    /// heard again. openraft does not renew an ended lease within the same vote.
    pub(crate) fn revived_leader(&self) -> Option<Vote> {
        let (vote, ended) = (*self.ended_lease.lock())?;
        let heard = self.contact.of(leader_of(&vote))?;
        let timing = self.links.timing;
        // Appends that were waiting for the disk are noted shortly after the end.
        let is_revived =
            heard > ended + timing.heartbeat && self.since(heard) < timing.election_max;
        (is_revived && self.submitted_vote.get() == Some(vote)).then_some(vote)
    }

    /// Runs until the core ends.
    pub(crate) async fn run(self: Arc<Self>, mut status_changes: watch::Receiver<u64>) {
        let metrics = self.raft.server_metrics();
        let own = raft_node(self.links.node);
        loop {
            let (vote, voters) = {
                let metrics = metrics.borrow_watched();
                (
                    metrics.vote,
                    metrics.membership_config.voter_ids().collect::<Vec<_>>(),
                )
            };
            let leader = vote.leader_id.node_id;
            let follows = vote.committed && leader != own && voters.contains(&own);
            // The highest id goes first, because it also wins a tie within a term.
            let earlier = voters
                .iter()
                .filter(|voter| **voter > own && **voter != leader);
            let turn = earlier
                .map(|_| self.links.timing.heartbeat / TURNS_PER_HEARTBEAT)
                .sum();
            tokio::select! {
                biased;
                changed = status_changes.changed() => if changed.is_err() { return },
                _stopped = self.watch(vote, turn), if follows => return,
            }
        }
    }

    /// Campaigns whenever the leader of `vote` is lost. Returns only if the core stops.
    async fn watch(&self, vote: Vote, turn: Duration) -> Result<(), Fatal<TypeConfig>> {
        let (leader, heartbeat) = (leader_of(&vote), self.links.timing.heartbeat);
        let mut lost_at = None;
        loop {
            // Once per loss, and not for a leader that is known only from before a restart.
            while self.contact.of(leader) <= lost_at {
                sleep(heartbeat / TURNS_PER_HEARTBEAT).await;
            }
            tokio::select! {
                biased;
                () = self.links.bus.process_ended(leader) => self.end_lease(vote).await?,
                () = self.silence(leader) => {}
            }
            lost_at = Some(self.clock.monotonic());
            self.wait_for_turn(turn).await;
            for _ in 0..PRE_VOTES_MAX {
                // Do not disturb a candidate that has this node's vote.
                if self.submitted_vote.get() == Some(vote) && !self.hold.is_on() {
                    self.raft.trigger().elect(true).await?;
                }
                sleep(heartbeat).await;
            }
        }
    }

    /// The turn comes one step sooner after that of a node which lacks entries, as a spare follower does.
    async fn wait_for_turn(&self, turn: Duration) {
        let heartbeat = self.links.timing.heartbeat;
        let mut outdated = self.outdated_candidate.subscribe();
        let sooner = async {
            sleep(turn.saturating_sub(heartbeat / TURNS_PER_HEARTBEAT)).await;
            let is_recent =
                |at: &Option<Monotonic>| at.is_some_and(|at| self.since(at) < heartbeat);
            outdated.wait_for(is_recent).await.is_ok()
        };
        let _sooner_or_on_time = timeout(turn, sooner).await;
    }

    /// Resolves when the other followers' leases have ended too, if the leader is silent to all.
    async fn silence(&self, leader: NodeId) {
        let limit = self.links.timing.election_max + self.links.timing.heartbeat;
        while let Some(silence) = self.contact.of(leader).map(|heard| self.since(heard))
            && silence < limit
        {
            sleep(limit.saturating_sub(silence)).await;
        }
    }

    /// openraft ends the lease when its leader announces a transfer. With the leader itself as the
    /// target, that has no other effect (`RaftMsg::HandleTransferLeader` in its core).
    async fn end_lease(&self, vote: Vote) -> Result<(), Fatal<TypeConfig>> {
        let now = self.clock.monotonic();
        *self.ended_lease.lock() = Some((vote, now));
        let request = TransferLeaderRequest::new(vote, vote.leader_id.node_id, None);
        self.raft.handle_transfer_leader(request).await.map(drop)
    }

    /// Whether the process of `leader` was found to have ended in the last `within`.
    pub(crate) fn has_ended(&self, leader: NodeId, within: Duration) -> bool {
        self.ended_lease
            .lock()
            .is_some_and(|(vote, ended)| leader_of(&vote) == leader && self.since(ended) <= within)
    }

    fn since(&self, time: Monotonic) -> Duration {
        self.clock.monotonic().saturating_duration_since(time)
    }
}

fn leader_of(vote: &Vote) -> NodeId {
    node_of(vote.leader_id.node_id)
}
