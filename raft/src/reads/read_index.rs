//! Linearizable reads: which position a read must wait for.
//!
//! A read is linearizable when it sees everything committed before it began. The leader knows that
//! position if it still leads, which a majority of the voters has to confirm (ReadIndex; the proof is in
//! `confirmation`); a follower asks the leader. Both are *rounds*, and a round serves every read that
//! arrived before it started:
//!
//! ```text
//! reads:   a b          c d e            f
//! rounds:      [ a b ]      [ c d e ]      [ f ]
//! ```
//!
//! A read that arrives during a round waits for the next one, since the running round may already
//! have fixed its position. There is no lease, so reads never depend on clocks. They also continue
//! while the followers' disks stall.
//!
//! The last round's result is cached. Stale reads use it if that round began recently enough.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_seams::{Monotonic, mutant};
use kelp_state::{LogIndex, NodeId, Term};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::base::codec::Codec;
use crate::base::error::ReadError;
use crate::base::lock::Lock;
use crate::base::type_config::{LogId, Vote, node_of};
use crate::log::sole_voter::SoleVoter;
use crate::log::store::LogStore;
use crate::log::submitted_vote::SubmittedVote;
use crate::reads::clocks::ReplicatedClock;
use crate::reads::confirmation::{Answer, LeaderState, Tally, Verdict};
use crate::reads::rounds::Rounds;
use crate::rpc::bus::{BusError, PeerClass};
use crate::rpc::links::{CallError, Links};
use crate::rpc::message::{
    self, ConfirmReply, ConfirmRequest, RaftKind, ReadIndexReply, ReadPoint,
};
use crate::snapshot::state_machine::OpenRaft;

/// A position that included everything committed when its round began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConfirmedPoint {
    /// When the round began, on this node's monotonic clock.
    pub(crate) asked: Monotonic,
    pub(crate) point: ReadPoint,
}

/// The result of a round, shared by all its waiters.
type RoundResult = Result<ReadPoint, ReadError>;
type Waiter = oneshot::Sender<RoundResult>;

/// Runs the rounds of one replica.
pub(crate) struct ReadIndex {
    raft: OpenRaft,
    links: Arc<Links>,
    time: Arc<ReplicatedClock>,
    submitted_vote: Arc<SubmittedVote>,
    pub(crate) sole_voter: Arc<SoleVoter>,
    /// Numbers the confirmation rounds.
    round: AtomicU64,
    /// When the last round began in which a majority confirmed this node.
    confirmed: Lock<Option<Monotonic>>,
    /// Rounds that ask a majority; used by reads of this node and of its followers.
    local: Rounds<Waiter>,
    /// Rounds that ask the leader.
    remote: Rounds<Waiter>,
    /// The newest position that was proved here, and when its round began.
    proved: Lock<Option<ConfirmedPoint>>,
    /// Whether a round panicked.
    panicked: watch::Sender<bool>,
}

#[derive(Clone, Copy)]
enum Side {
    Local,
    Remote,
}

impl ReadIndex {
    pub(crate) fn new(
        raft: OpenRaft,
        links: Arc<Links>,
        time: Arc<ReplicatedClock>,
        store: &LogStore,
    ) -> Self {
        Self {
            raft,
            links,
            time,
            submitted_vote: Arc::clone(&store.submitted_vote),
            sole_voter: Arc::clone(&store.sole_voter),
            round: AtomicU64::new(0),
            confirmed: Lock::default(),
            local: Rounds::new(),
            remote: Rounds::new(),
            proved: Lock::default(),
            panicked: watch::Sender::new(false),
        }
    }

    /// The position that a read which begins now must see.
    pub(crate) async fn point(self: &Arc<Self>, deadline: Duration) -> RoundResult {
        let side = match self.leader() {
            Some(leader) if leader == self.links.node => Side::Local,
            _ => Side::Remote,
        };
        let waiter = self.join(side);
        match tokio::time::timeout(deadline, waiter).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ReadError::Stopped),
            Err(_) => Err(ReadError::Timeout),
        }
    }

    /// The newest position that a round of this node has proved.
    pub(crate) fn proved(&self) -> Option<ConfirmedPoint> {
        *self.proved.lock()
    }

    /// When the last round began in which a majority confirmed that this node leads.
    pub(crate) fn confirmed(&self) -> Option<Monotonic> {
        *self.confirmed.lock()
    }

    fn note_confirmed(&self, asked: Monotonic) {
        let mut confirmed = self.confirmed.lock();
        *confirmed = (*confirmed).max(Some(asked));
    }

    fn prove(&self, new: ConfirmedPoint) {
        let mut proved = self.proved.lock();
        if proved.is_none_or(|known| known.asked < new.asked) {
            *proved = Some(new);
        }
    }

    /// Answers a follower's read index request.
    pub(crate) async fn answer_peer(self: &Arc<Self>) -> ReadIndexReply {
        match self.join(Side::Local).await {
            Ok(Ok(point)) => ReadIndexReply::Point(point),
            Ok(Err(ReadError::NoLeader { leader })) => ReadIndexReply::NotLeader(leader),
            Ok(Err(_)) | Err(_) => ReadIndexReply::NoQuorum,
        }
    }

    /// Resolves when a round has panicked; the replica must then stop.
    pub(crate) async fn panicked(&self) {
        let mut panicked = self.panicked.subscribe();
        // The sender lives as long as `self`.
        drop(panicked.wait_for(|panicked| *panicked).await);
    }

    /// Waits for the next round of `side`, and starts it unless one runs.
    fn join(self: &Arc<Self>, side: Side) -> oneshot::Receiver<RoundResult> {
        let (sender, receiver) = oneshot::channel();
        if self.rounds(side).join(sender) {
            let this = Arc::clone(self);
            tokio::spawn(async move { this.run(side).await });
        }
        receiver
    }

    /// Runs rounds until there are no waiters.
    async fn run(&self, side: Side) {
        let _guard = RoundGuard { reads: self, side };
        while let Some(waiting) = self.rounds(side).next().await {
            // The round starts after its waiters are taken, so it covers all that preceded them.
            // The age of a stale read counts from here, not from the reply.
            let asked = self.time.clock.monotonic();
            let result = match side {
                Side::Local => self.ask_majority().await,
                Side::Remote => self.ask_leader().await,
            };
            if let Ok(point) = result {
                self.prove(ConfirmedPoint { asked, point });
            }
            self.rounds(side).finish(waiting.len());
            for waiter in waiting {
                // A waiter whose deadline passed is gone.
                drop(waiter.send(result.clone()));
            }
        }
    }

    fn rounds(&self, side: Side) -> &Rounds<Waiter> {
        match side {
            Side::Local => &self.local,
            Side::Remote => &self.remote,
        }
    }

    async fn ask_majority(&self) -> RoundResult {
        if mutant!("read_without_read_index") {
            return self.applied_point();
        }
        let asked = self.time.clock.monotonic();
        // Read before the core's state, so that a vote or membership in between cancels the grant.
        let revocations = self.sole_voter.revocations();
        // Read after the round began, so that it covers everything acknowledged before.
        let leading = self.raft.with_raft_state(LeaderState::of).await;
        let Some(leading) = leading.map_err(|_| ReadError::Stopped)? else {
            let leader = self.leader().filter(|leader| *leader != self.links.node);
            return Err(ReadError::NoLeader { leader });
        };
        // The voters are asked after the position is fixed. Their answers then prove that no later
        // leader had committed beyond it.
        match self.ask_voters(&leading).await {
            Verdict::Leads => {
                self.note_confirmed(asked);
                let LogId { leader_id, index } = leading.position;
                let mut voters = leading.voters.iter().flatten();
                if voters.all(|voter| *voter == self.links.node) {
                    self.sole_voter.grant(revocations, LogIndex::new(index));
                }
                self.point_when_known(Term::new(leader_id.term), LogIndex::new(index))
                    .await
            }
            Verdict::Replaced => Err(ReadError::NoLeader { leader: None }),
            Verdict::Open => Err(ReadError::NoQuorum),
        }
    }

    /// Asks the voters to confirm this leader, for at most one election timeout. Retries silent
    /// voters after each heartbeat interval, since connections may have broken.
    async fn ask_voters(&self, leading: &LeaderState) -> Verdict {
        let timing = self.links.timing;
        let round = self.round.fetch_add(1, Ordering::Relaxed) + 1;
        let mut tally = Tally::new(&leading.voters);
        let own = Answer::of(self.submitted_vote.confirms(&leading.vote));
        tally.note(self.links.node, own);
        let mut answers = FuturesUnordered::new();
        let until = Instant::now() + timing.election_max;
        loop {
            let ask = |voter| self.ask_voter(voter, round, leading.vote);
            answers.extend(tally.silent().into_iter().map(ask));
            let again = until.min(Instant::now() + timing.heartbeat);
            loop {
                let verdict = tally.verdict();
                if verdict != Verdict::Open {
                    return verdict;
                }
                match tokio::time::timeout_at(again, answers.next()).await {
                    Ok(Some((voter, Some(answer)))) => tally.note(voter, answer),
                    Ok(Some((_, None))) => {}
                    Ok(None) | Err(_) => break,
                }
            }
            tokio::time::sleep_until(again).await;
            if again == until {
                return Verdict::Open;
            }
        }
    }

    /// Asks one voter; no answer if it cannot be reached.
    fn ask_voter(
        &self,
        voter: NodeId,
        round: u64,
        vote: Vote,
    ) -> impl Future<Output = (NodeId, Option<Answer>)> + use<> {
        let (kind, deadline) = (RaftKind::Confirm, self.links.timing.election_max);
        let request =
            message::encode_request(kind, self.links.group, &ConfirmRequest { round, vote });
        let call = self
            .links
            .call(voter, PeerClass::Control, kind, request, deadline);
        async move {
            let answer = match call.await {
                Err(_) => None,
                Ok(body) => match ConfirmReply::decode(body) {
                    Ok(reply) => (reply.round == round).then(|| Answer::of(reply.confirms)),
                    Err(error) => {
                        tracing::warn!(peer = %voter, %error, "malformed confirmation reply");
                        None
                    }
                },
            };
            (voter, answer)
        }
    }

    async fn ask_leader(&self) -> RoundResult {
        let Some(leader) = self.leader() else {
            return Err(ReadError::NoLeader { leader: None });
        };
        if leader == self.links.node {
            return self.ask_majority().await;
        }
        if mutant!("follower_serves_stale") {
            return self.applied_point();
        }
        let kind = RaftKind::ReadIndex;
        let request = message::request_header(kind as u8, self.links.group, 0).freeze();
        // The leader waits one election timeout for its quorum; allow as much for the network.
        let deadline = self.links.timing.election_max.saturating_mul(2);
        let call = self
            .links
            .call(leader, PeerClass::Control, kind, request, deadline);
        let body = call.await.map_err(|error| match error {
            CallError::Bus(BusError::Timeout) => ReadError::Timeout,
            error => ReadError::Unreachable(error.to_string()),
        })?;
        let reply = ReadIndexReply::decode(body)
            .map_err(|error| ReadError::Unreachable(error.to_string()))?;
        match reply {
            ReadIndexReply::Point(point) => Ok(point),
            ReadIndexReply::NotLeader(leader) => Err(ReadError::NoLeader { leader }),
            ReadIndexReply::NoQuorum => Err(ReadError::NoQuorum),
        }
    }

    /// Adds the current time, which followers sync to. A leader may not know it until its first
    /// entry is applied, which the read must wait for anyway.
    async fn point_when_known(&self, term: Term, index: LogIndex) -> RoundResult {
        let time_max = self.links.timing.election_max;
        match tokio::time::timeout(time_max, self.time.known()).await {
            Ok(true) => Ok(ReadPoint {
                term,
                index,
                time: self.time.now(),
            }),
            Ok(false) => Err(ReadError::NoLeader { leader: None }),
            Err(_) => Err(ReadError::NoQuorum),
        }
    }

    /// Only for planted bugs: the last applied entry, without any confirmation.
    fn applied_point(&self) -> RoundResult {
        let metrics = self.raft.metrics();
        let applied = metrics.borrow_watched().last_applied;
        let applied = applied.as_ref().map(|applied| self.point_at(applied));
        applied.ok_or(ReadError::NoQuorum)
    }

    fn point_at(&self, id: &LogId) -> ReadPoint {
        ReadPoint {
            term: Term::new(id.leader_id.term),
            index: LogIndex::new(id.index),
            time: self.time.now(),
        }
    }

    fn leader(&self) -> Option<NodeId> {
        let metrics = self.raft.server_metrics();
        let leader = metrics.borrow_watched().current_leader;
        leader.map(node_of)
    }
}

/// Releases the waiters if a round panics.
struct RoundGuard<'a> {
    reads: &'a ReadIndex,
    side: Side,
}

impl Drop for RoundGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.reads.rounds(self.side).abandon();
            self.reads.panicked.send_replace(true);
        }
    }
}
