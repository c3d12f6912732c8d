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
//! With three voters, a follower and its leader are a majority. So the leader answers a follower at
//! once, and a read takes one round trip on any node.
//!
//! Stale reads use the result of an earlier round, if that round began recently enough.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{Monotonic, mutant};
use kelp_state::{LogIndex, NodeId, Term};
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::base::codec::Codec;
use crate::base::error::ReadError;
use crate::base::lock::Lock;
use crate::base::type_config::{LogId, Vote, index_of, node_of, voter_sets};
use crate::log::conflict::ConflictCheck;
use crate::log::leader_cache::{LeaderCache, LeaderState};
use crate::log::store::LogStore;
use crate::log::submitted_vote::SubmittedVote;
use crate::reads::clocks::ReplicatedClock;
use crate::reads::commits::{LearnedCommits, vote_of};
use crate::reads::confirmation::{Answer, Tally, Verdict, are_majority};
use crate::reads::distance::Distance;
use crate::reads::proofs::{ConfirmedPoint, Proofs};
use crate::reads::rounds::Rounds;
use crate::reads::voters::Voters;
use crate::rpc::bus::{BusError, PeerClass};
use crate::rpc::links::{CallError, Links};
use crate::rpc::message::{self, Notices, RaftKind, ReadIndexReply, ReadIndexRequest, ReadPoint};
use crate::snapshot::state_machine::OpenRaft;

/// How often a follower with waiters renews its demand for notices.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a round, shared by all its waiters.
type RoundResult = Result<ReadPoint, ReadError>;
type Waiter = oneshot::Sender<RoundResult>;

/// Runs the rounds of one replica.
pub(crate) struct ReadIndex {
    raft: OpenRaft,
    links: Arc<Links>,
    time: Arc<ReplicatedClock>,
    submitted_vote: Arc<SubmittedVote>,
    pub(crate) leader_cache: Arc<LeaderCache>,
    voters: Voters,
    /// When the last round began in which a majority confirmed this node.
    confirmed: Lock<Option<Monotonic>>,
    /// Rounds that ask a majority; for reads of this node, and of nodes that are no majority with it.
    local: Rounds<Waiter>,
    /// Rounds that ask the leader.
    remote: Rounds<Waiter>,
    proofs: Lock<Proofs>,
    pub(crate) commits: LearnedCommits,
    distance: Distance,
    /// When this node last asked a leader for notices.
    demanded_notices: Lock<Option<Instant>>,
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
        raft: &OpenRaft,
        links: &Arc<Links>,
        time: &Arc<ReplicatedClock>,
        conflicts: &Arc<ConflictCheck>,
        store: &LogStore,
    ) -> Self {
        let leader_cache = Arc::clone(&store.leader_cache);
        Self {
            raft: raft.clone(),
            voters: Voters::new(Arc::clone(links)),
            links: Arc::clone(links),
            time: Arc::clone(time),
            submitted_vote: Arc::clone(&store.submitted_vote),
            leader_cache: Arc::clone(&store.leader_cache),
            confirmed: Lock::default(),
            local: Rounds::new(),
            remote: Rounds::new(),
            proofs: Lock::default(),
            commits: LearnedCommits::new(raft.clone(), Arc::clone(conflicts), leader_cache),
            distance: Distance::new(links.near_time_max),
            demanded_notices: Lock::default(),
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

    /// What the rounds of this node have proved.
    pub(crate) fn proofs(&self) -> Proofs {
        *self.proofs.lock()
    }

    /// When the last round began in which a majority confirmed that this node leads.
    pub(crate) fn confirmed(&self) -> Option<Monotonic> {
        *self.confirmed.lock()
    }

    fn note_confirmed(&self, asked: Monotonic) {
        let mut confirmed = self.confirmed.lock();
        *confirmed = (*confirmed).max(Some(asked));
    }

    /// Makes the leader announce its commits at once, if something here waits for them. A far
    /// follower also asks for its syncs.
    pub(crate) fn demand_notices_if(&self, has_waiters: impl FnOnce() -> bool) {
        let demanded = *self.demanded_notices.lock();
        if demanded.is_none_or(|demanded| demanded.elapsed() >= RENEWAL_INTERVAL)
            && has_waiters()
            && let Some(leader) = self.leader().filter(|leader| *leader != self.links.node)
        {
            *self.demanded_notices.lock() = Some(Instant::now());
            let vote = self.submitted_vote.get();
            let notices = if self.gains_by_sync_notices() {
                Notices::CommitsAndSyncs
            } else {
                Notices::Commits
            };
            // Outside of the rounds, so that no read waits for the reply.
            tokio::spawn(self.send(leader, ReadIndexRequest { vote, notices }));
        }
    }

    /// Notes that a caller waits until the entry at `index` is applied. It needs a notice, unless
    /// that commit is known.
    pub(crate) fn note_wait_for(&self, index: LogIndex) {
        self.demand_notices_if(|| self.commits.last().map(index_of) < Some(index));
    }

    /// Notes a write for the leader. For a near follower, the leader's reply is soon enough.
    pub(crate) fn note_forwarding(&self) {
        self.demand_notices_if(|| self.gains_by_sync_notices());
    }

    /// Only to save messages: the leader checks the majority itself.
    fn gains_by_sync_notices(&self) -> bool {
        let is_majority_with = |leader| {
            let metrics = self.raft.server_metrics();
            let voters = voter_sets(metrics.borrow_watched().membership_config.membership());
            are_majority([leader, self.links.node], &voters) || mutant!("learner_commits")
        };
        self.distance.is_far() && self.leader().is_some_and(is_majority_with)
    }

    /// Answers the read index request of the node `from`, which has submitted `vote`.
    pub(crate) async fn answer_peer(
        self: &Arc<Self>,
        from: NodeId,
        vote: Option<Vote>,
    ) -> ReadIndexReply {
        match self.point_for(from, vote).await {
            Ok(point) => ReadIndexReply::Point(point, self.commit_for(vote, point)),
            Err(ReadError::NoLeader { leader }) => ReadIndexReply::NotLeader(leader),
            Err(_) => ReadIndexReply::NoQuorum,
        }
    }

    /// The last commit, if a follower with `vote` can pass it to its core. The `point` may be after
    /// it, for a new leader or after a sync notice.
    fn commit_for(&self, vote: Option<Vote>, point: ReadPoint) -> Option<LogId> {
        let vote = vote?;
        if mutant!("commit_read_point") {
            return Some(LogId::new(vote.leader_id, point.index.get()));
        }
        let committed = self.leader_cache.committed();
        committed.filter(|committed| vote_of(*committed) == vote)
    }

    /// Needs no round if the two nodes are a majority. The vote counts only for the reads of `from`:
    /// other reads may have begun after it was read.
    async fn point_for(self: &Arc<Self>, from: NodeId, vote: Option<Vote>) -> RoundResult {
        let leading = self.leading().await?;
        let mut tally = self.tally(&leading);
        if let Some(vote) = vote {
            tally.note(from, Answer::of(vote <= leading.vote));
        }
        if tally.verdict() != Verdict::Leads && !mutant!("trust_asker") {
            let shared = self.join(Side::Local).await;
            return shared.unwrap_or(Err(ReadError::Stopped));
        }
        let result = self.point_when_known(&leading.position).await;
        if mutant!("share_askers_vote") {
            deliver(self.local.steal(), &result);
        }
        result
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
                let applied = self.time.progress.borrow().applied;
                self.proofs
                    .lock()
                    .add(ConfirmedPoint { asked, point }, applied);
            }
            self.rounds(side).finish(waiting.len());
            deliver(waiting, &result);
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
        let leading = self.leading().await?;
        match self
            .voters
            .confirm(self.tally(&leading), leading.vote)
            .await
        {
            Verdict::Leads => {
                self.note_confirmed(asked);
                self.point_when_known(&leading.position).await
            }
            Verdict::Replaced => Err(ReadError::NoLeader { leader: None }),
            Verdict::Open => Err(ReadError::NoQuorum),
        }
    }

    /// This node's state as a leader. Its position covers everything acknowledged before the call.
    pub(crate) async fn leading(&self) -> Result<LeaderState, ReadError> {
        let seen = match self.leader_cache.get() {
            Ok(cached) => return Ok(cached),
            Err(seen) => seen,
        };
        let leading = self.raft.with_raft_state(LeaderState::of).await;
        let Some(leading) = leading.map_err(|_| ReadError::Stopped)? else {
            let leader = self.leader().filter(|leader| *leader != self.links.node);
            return Err(ReadError::NoLeader { leader });
        };
        Ok(self.leader_cache.store(seen, leading))
    }

    /// A tally with this node's own answer.
    fn tally<'a>(&self, leading: &'a LeaderState) -> Tally<'a> {
        let mut tally = Tally::new(&leading.voters);
        let own = Answer::of(self.submitted_vote.confirms(&leading.vote));
        tally.note(self.links.node, own);
        tally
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
        // Read after the round began, so that it confirms the leader for these reads.
        let vote = self.submitted_vote.get();
        let notices = Notices::None;
        let request = ReadIndexRequest { vote, notices };
        let body = self
            .send(leader, request)
            .await
            .map_err(|error| match error {
                CallError::Bus(BusError::Timeout) => ReadError::Timeout,
                error => ReadError::Unreachable(error.to_string()),
            })?;
        let reply = ReadIndexReply::decode(body)
            .map_err(|error| ReadError::Unreachable(error.to_string()))?;
        match reply {
            ReadIndexReply::Point(point, committed) => {
                if let Some((vote, committed)) = vote.zip(committed) {
                    self.commits.pass_on(vote, committed);
                }
                Ok(point)
            }
            ReadIndexReply::NotLeader(leader) => Err(ReadError::NoLeader { leader }),
            ReadIndexReply::NoQuorum => Err(ReadError::NoQuorum),
        }
    }

    /// Sends the request at once.
    fn send(
        &self,
        leader: NodeId,
        request: ReadIndexRequest,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let kind = RaftKind::ReadIndex;
        let request = message::encode_request(kind, self.links.group, &request);
        // The leader waits one election timeout for its quorum; allow as much for the network.
        let deadline = self.links.timing.election_max.saturating_mul(2);
        let call = self
            .links
            .call(leader, PeerClass::Control, kind, request, deadline);
        self.distance.measure(call)
    }

    /// Adds the current time, which followers sync to. A leader may not know it until its first
    /// entry is applied, which the read must wait for anyway.
    async fn point_when_known(&self, position: &LogId) -> RoundResult {
        if self.time.known_now().is_some() {
            return Ok(self.point_at(position));
        }
        let time_max = self.links.timing.election_max;
        match tokio::time::timeout(time_max, self.time.known()).await {
            Ok(true) => Ok(self.point_at(position)),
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

fn deliver(waiters: Vec<Waiter>, result: &RoundResult) {
    for waiter in waiters {
        // A waiter whose deadline passed is gone.
        drop(waiter.send(result.clone()));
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
