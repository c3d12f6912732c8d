//! openraft's network over the peer bus.
//!
//! There is one client per peer and purpose. Log entries use the append connection; heartbeats,
//! votes and leadership transfers use the control connection, so that a large append never delays a
//! heartbeat. Snapshots have their own, rate-limited connection. Appends are pipelined: the bus
//! preserves call order, so several can be in flight.

mod commit_notice;
pub(crate) mod demand;
pub(crate) mod election_hold;
pub(crate) mod failover;
pub(crate) mod heartbeat;
pub(crate) mod leader_contact;
mod pipeline;
pub(crate) mod server;
pub(crate) mod sync_notice;
mod thrift;
mod window;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::try_join_all;
use kelp_state::NodeId;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};

use crate::base::codec::Codec;
use crate::base::type_config::{LogId, MemberNode, TypeConfig, Vote, empty_append, node_of};
use crate::log::conflict::TermBoundaries;
use crate::log::leader_cache::LeaderCache;
use crate::log::store::LogStore;
use crate::rpc::bus::PeerClass;
use crate::rpc::links::{Links, decode_reply};
use crate::rpc::message::{self, AppendReply, Candidacy, RaftKind};
use crate::snapshot::{self, Image, Shipping, Snapshot};

use commit_notice::MergedNotices;
use demand::{Demand, Demands};
use pipeline::Pipeline;
use window::Window;

/// What openraft receives for one append.
type Appended = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Makes the clients of a replica.
pub(crate) struct Network {
    links: Arc<Links>,
    shipping: Arc<Shipping>,
    leader_cache: Arc<LeaderCache>,
    term_boundaries: Arc<TermBoundaries>,
    pub(crate) demands: Arc<Demands>,
}

impl Network {
    pub(crate) fn new(links: Arc<Links>, shipping: Arc<Shipping>, store: &LogStore) -> Self {
        Self {
            links,
            shipping,
            leader_cache: Arc::clone(&store.leader_cache),
            term_boundaries: Arc::clone(&store.term_boundaries),
            demands: Arc::default(),
        }
    }

    fn client(&self, target: u64, class: PeerClass) -> Client {
        self.leader_cache.note_replication();
        Client {
            links: Arc::clone(&self.links),
            shipping: Arc::clone(&self.shipping),
            leader_cache: Arc::clone(&self.leader_cache),
            term_boundaries: Arc::clone(&self.term_boundaries),
            demand: self.demands.of(node_of(target)),
            target: node_of(target),
            append_class: class,
            window: Window::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, _node: &MemberNode) -> Client {
        self.client(target, PeerClass::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &MemberNode) -> Client {
        self.client(target, PeerClass::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, _node: &MemberNode) -> Client {
        self.client(target, PeerClass::Snapshot)
    }
}

/// Reaches one peer for one purpose.
pub(crate) struct Client {
    links: Arc<Links>,
    shipping: Arc<Shipping>,
    leader_cache: Arc<LeaderCache>,
    term_boundaries: Arc<TermBoundaries>,
    demand: Arc<Demand>,
    target: NodeId,
    append_class: PeerClass,
    window: Window,
}

impl Client {
    /// Every append that leaves is encoded here, so that reads cover the commit that it announces.
    fn encode_append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Bytes {
        self.leader_cache.note_committed(request.leader_commit);
        message::encode_request(RaftKind::Append, self.links.group, request)
    }

    /// Deadline of an append, given the `bytes` in flight up to and including it.
    fn append_deadline(&self, bytes: usize) -> Duration {
        match self.append_class {
            PeerClass::Control => self.links.heartbeat_deadline(),
            _ => self.links.append_deadline(bytes),
        }
    }

    /// Sends each term boundary as the commit index of a heartbeat, which every release accepts.
    /// A peer that has committed other entries refuses it.
    async fn announce_term_boundaries(&self, vote: Vote) -> Result<(), RPCError<TypeConfig>> {
        let (links, deadline) = (&self.links, self.links.append_deadline(0));
        let calls = self.term_boundaries.ids().into_iter().map(|id| {
            let kind = RaftKind::Append;
            let bytes = self.encode_append(&empty_append(vote, Some(id)));
            links.call(self.target, PeerClass::Control, kind, bytes, deadline)
        });
        let replies = try_join_all(calls).await;
        replies
            .map(drop)
            .map_err(|error| links.rpc_error(error, self.target, RPCTypes::AppendEntries, deadline))
    }

    /// A small request on the control connection.
    async fn control<T: Codec>(
        &self,
        kind: RaftKind,
        action: RPCTypes,
        request: impl Codec,
    ) -> Result<T, RPCError<TypeConfig>> {
        let (links, deadline) = (&self.links, self.links.election_deadline());
        let bytes = message::encode_request(kind, links.group, &request);
        let call = links.call(self.target, PeerClass::Control, kind, bytes, deadline);
        let failed = |error| links.rpc_error(error, self.target, action, deadline);
        decode_reply(call.await.map_err(failed)?)
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = Image;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Appended {
        let (links, kind, action) = (&self.links, RaftKind::Append, RPCTypes::AppendEntries);
        let bytes = self.encode_append(&request);
        let deadline = self.append_deadline(bytes.len());
        let call = links.call(self.target, self.append_class, kind, bytes, deadline);
        let failed = |error| links.rpc_error(error, self.target, action, deadline);
        let reply = decode_reply(call.await.map_err(failed)?)?;
        appended(reply, request.prev_log_id, last_of(&request))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let requests = MergedNotices::new(input, Arc::clone(&self.demand));
        let replies: BoxStream<'s, _> = Box::pin(Pipeline::new(self, requests));
        Box::pin(std::future::ready(Ok(replies)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.control(RaftKind::Vote, RPCTypes::Vote, Candidacy::of(&request))
            .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.control(
            RaftKind::PreVote,
            RPCTypes::PreVote,
            Candidacy::of(&request),
        )
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        // Its timeout covers the entire transfer, which is useless for large states.
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.shipping.followers.gets_snapshot(self.target);
        self.announce_term_boundaries(vote).await?;
        let (links, shipping) = (&self.links, &self.shipping);
        snapshot::send(links, shipping, self.target, vote, snapshot, cancel).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // The next leader must have all entries.
        self.demand.demand_entries();
        self.control(RaftKind::Transfer, RPCTypes::TransferLeader, request)
            .await
    }
}

/// Where the follower's log matches if it accepts all of `request`.
fn last_of(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    let last = request.entries.last().map(|entry| entry.log_id);
    last.or(request.prev_log_id)
}

/// Converts the reply to a request with the entries after `previous` up to `last`.
fn appended(reply: AppendReply, previous: Option<LogId>, last: Option<LogId>) -> Appended {
    Ok(match (reply, previous) {
        (AppendReply::Success, _) => Ok(last),
        (AppendReply::PartialSuccess(matching), _) => Ok(matching),
        (AppendReply::Conflict, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
        (AppendReply::Conflict, None) => {
            let error = NetworkError::from_string("conflict before the first entry");
            return Err(RPCError::Network(error));
        }
        (AppendReply::HigherVote(vote), _) => Err(AppendError::HigherVote(vote)),
    })
}
