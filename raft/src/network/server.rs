//! The receiving side of the peer messages of Raft.
//!
//! Requests are decoded in arrival order and passed to openraft on their first poll, so a leader's
//! appends reach the core in the order they were sent. A leader's or candidate's message is refused
//! unless it names the node whose connection it came on.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_seams::{Clock, mutant};
use kelp_state::{GroupId, NodeId};
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteResponse};

use crate::applier::Applier;
use crate::base::codec::Codec;
use crate::base::type_config::{LogId, LogPayload, TypeConfig, Vote, index_of, node_of};
use crate::log::backlog::Backlog;
use crate::log::conflict::ConflictCheck;
use crate::log::submitted_vote::SubmittedVote;
use crate::network::demand::Demands;
use crate::network::failover::Failover;
use crate::network::leader_contact::LeaderContact;
use crate::reads::clocks::ReplicatedClock;
use crate::reads::commits::vote_of;
use crate::reads::read_index::ReadIndex;
use crate::rpc::bus::{HandleError, PeerClass, PeerHandler};
use crate::rpc::message::{
    AppendReply, Candidacy, ClockReply, ConfirmReply, ConfirmRequest, PeerReply, PeerRequest,
    RaftKind, ReadIndexRequest, SnapshotBegin, SnapshotReply, SyncNoticeReply,
};
use crate::snapshot::Receiver;
use crate::snapshot::state_machine::OpenRaft;

/// Answers the Raft messages of peers.
pub(crate) struct Server {
    pub(crate) group: GroupId,
    pub(crate) raft: OpenRaft,
    pub(crate) reads: Arc<ReadIndex>,
    pub(crate) time: Arc<ReplicatedClock>,
    pub(crate) backlog: Backlog,
    pub(crate) conflicts: Arc<ConflictCheck>,
    pub(crate) demands: Arc<Demands>,
    pub(crate) applier: Applier,
    pub(crate) snapshots: Arc<Receiver>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) contact: Arc<LeaderContact>,
    pub(crate) submitted_vote: Arc<SubmittedVote>,
    pub(crate) failover: Arc<Failover>,
}

impl PeerHandler for Server {
    fn handle(
        &self,
        from: NodeId,
        _class: PeerClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>> {
        let (kind, answer) = match self.dispatch(from, request) {
            Ok(started) => started,
            Err(error) => return std::future::ready(Err(error)).boxed(),
        };
        let clock = Arc::clone(&self.clock);
        async move {
            let body = answer.await?;
            let (kind, wall) = (kind as u8, clock.wall());
            Ok(PeerReply { kind, wall, body }.encode())
        }
        .boxed()
    }
}

type Answer = BoxFuture<'static, Result<Bytes, HandleError>>;

impl Server {
    fn dispatch(&self, from: NodeId, request: Bytes) -> Result<(RaftKind, Answer), HandleError> {
        let request = PeerRequest::decode(request).map_err(|error| malformed(&error))?;
        let PeerRequest { kind, group, body } = request;
        if group != self.group {
            return Err(HandleError::Malformed(format!("group {group} is not here")));
        }
        let kind = RaftKind::from_u8(kind)
            .ok_or_else(|| HandleError::Malformed(format!("kind {kind} is unknown")))?;
        let receiver = || Arc::clone(&self.snapshots);
        let answer = match kind {
            RaftKind::Append => self.append(from, body)?,
            RaftKind::Vote | RaftKind::PreVote => self.vote(from, kind, body)?,
            RaftKind::Transfer => self.transfer(from, body)?,
            RaftKind::ReadIndex => self.read_index(from, decode(body)?),
            RaftKind::Confirm => self.confirm(from, body)?,
            RaftKind::SyncNotice => self.sync_notice(from, decode(body)?)?,
            RaftKind::Clock => self.replicated_clock(),
            RaftKind::SnapshotBegin => self.snapshot_begin(from, body)?,
            RaftKind::SnapshotChunk => snapshot_step(receiver().chunk(from, decode(body)?)),
            RaftKind::SnapshotFinish => snapshot_step(receiver().finish(from, decode(body)?)),
        };
        Ok((kind, answer))
    }

    fn append(&self, from: NodeId, body: Bytes) -> Result<Answer, HandleError> {
        let mut request = decode::<AppendEntriesRequest<TypeConfig>>(body)?;
        check_sender(from, &request.vote)?;
        self.conflicts.append(&request)?;
        let previous = request.prev_log_id;
        let last_before = previous.map(index_of);
        let is_refused = !request.entries.is_empty() && self.backlog.is_full_after(last_before);
        if is_refused {
            request.entries.clear();
        }
        for entry in &request.entries {
            if let LogPayload::Membership(members) = &entry.payload {
                self.failover.hold.before(&request.vote, members);
            }
        }
        if !request.entries.is_empty() && !mutant!("forget_waiters") {
            self.reads.demand_notices_if(|| self.applier.has_waiters());
        }
        let committed = request.leader_commit.map(index_of);
        let raft = self.raft.clone();
        let contact = Arc::clone(&self.contact);
        let clock = Arc::clone(&self.clock);
        let answer = async move {
            // Appends must enter the core in arrival order, so the first poll must not yield to
            // tokio's cooperative budget. Otherwise a later append could overtake this one, and its
            // conflict would follow this one's acknowledgement, as if the log had shrunk.
            let reply = tokio::task::unconstrained(raft.append_entries(request));
            let reply = match reply.await.map_err(stopped)? {
                // The leader tries again after a pause.
                Ok(_) if is_refused => AppendReply::PartialSuccess(previous),
                Ok(_) => AppendReply::Success,
                Err(AppendError::Conflict { .. }) => AppendReply::Conflict,
                Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
            };
            if !matches!(reply, AppendReply::HigherVote(_)) {
                contact.note_committed(committed);
                contact.note(from, clock.monotonic());
            }
            Ok(reply.encode())
        };
        Ok(answer.boxed())
    }

    fn vote(&self, from: NodeId, kind: RaftKind, body: Bytes) -> Result<Answer, HandleError> {
        let request = decode::<Candidacy>(body)?.request(self.submitted_vote.get());
        check_sender(from, &request.vote)?;
        if matches!(kind, RaftKind::PreVote) {
            self.failover.note_candidate(request.last_log_id);
        }
        let raft = self.raft.clone();
        let revived = self.failover.revived_leader();
        let answer = async move {
            let reply = match (kind, revived) {
                (RaftKind::PreVote, Some(vote)) => Ok(VoteResponse::new(vote, None, false)),
                (RaftKind::PreVote, None) => raft.pre_vote(request).await,
                _ => raft.vote(request).await,
            };
            Ok(reply.map_err(stopped)?.encode())
        };
        Ok(answer.boxed())
    }

    fn transfer(&self, from: NodeId, body: Bytes) -> Result<Answer, HandleError> {
        let request = decode::<TransferLeaderRequest<TypeConfig>>(body)?;
        check_sender(from, request.from_leader())?;
        self.contact.note_transfer(from, self.clock.monotonic());
        let raft = self.raft.clone();
        let answer = async move {
            let reply = raft.handle_transfer_leader(request).await;
            Ok(reply.map_err(stopped)?.encode())
        };
        Ok(answer.boxed())
    }

    fn read_index(&self, from: NodeId, request: ReadIndexRequest) -> Answer {
        self.demands.note(from, request.notices);
        let reads = Arc::clone(&self.reads);
        async move { Ok(reads.answer_peer(from, request.vote).await.encode()) }.boxed()
    }

    fn sync_notice(&self, from: NodeId, synced: LogId) -> Result<Answer, HandleError> {
        check_sender(from, &vote_of(synced))?;
        let reads = Arc::clone(&self.reads);
        let answer = async move {
            let has_committed = reads.commits.commit_when_synced(synced).await;
            Ok(SyncNoticeReply { has_committed }.encode())
        };
        Ok(answer.boxed())
    }

    /// Answered from memory, because the core and the disk may both be blocked.
    fn confirm(&self, from: NodeId, body: Bytes) -> Result<Answer, HandleError> {
        let request = decode::<ConfirmRequest>(body)?;
        check_sender(from, &request.vote)?;
        let reply = ConfirmReply {
            round: request.round,
            confirms: self.submitted_vote.confirms(&request.vote),
        };
        Ok(std::future::ready(Ok(reply.encode())).boxed())
    }

    fn replicated_clock(&self) -> Answer {
        let reply = ClockReply(self.time.answer_leader());
        std::future::ready(Ok(reply.encode())).boxed()
    }

    fn snapshot_begin(&self, from: NodeId, body: Bytes) -> Result<Answer, HandleError> {
        let begin = decode::<SnapshotBegin>(body)?;
        check_sender(from, &begin.vote)?;
        let last = begin.meta.last_log_id;
        // openraft panics on a snapshot that no leader can have made.
        if !begin.vote.committed || last.is_none_or(|last| last.leader_id > begin.vote.leader_id) {
            let message = format!("node {from} cannot lead with a snapshot at {last:?}");
            return Err(HandleError::Malformed(message));
        }
        self.conflicts.snapshot(last)?;
        self.failover
            .hold
            .before(&begin.vote, begin.meta.last_membership.membership());
        let step = Arc::clone(&self.snapshots).begin(from, begin);
        Ok(snapshot_step(step))
    }
}

/// Runs a step of the receiver to completion, even if its connection breaks.
fn snapshot_step(step: impl Future<Output = SnapshotReply> + Send + 'static) -> Answer {
    let answer = async move {
        let stopped = |_| SnapshotReply::Failed("the receiver stops".to_owned());
        let reply = tokio::spawn(step).await.unwrap_or_else(stopped);
        Ok(reply.encode())
    };
    answer.boxed()
}

/// A vote names the node that leads or wants to; only that node may send it.
fn check_sender(from: NodeId, vote: &Vote) -> Result<(), HandleError> {
    let claimed = node_of(vote.leader_id.node_id);
    if claimed == from {
        return Ok(());
    }
    Err(HandleError::Malformed(format!(
        "node {from} speaks for node {claimed}"
    )))
}

fn decode<T: Codec>(body: Bytes) -> Result<T, HandleError> {
    T::decode(body).map_err(|error| malformed(&error))
}

fn malformed(error: &dyn std::error::Error) -> HandleError {
    HandleError::Malformed(error.to_string())
}

fn stopped<E>(_error: E) -> HandleError {
    HandleError::Stopped
}
