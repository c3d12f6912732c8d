//! openraft's network over the peer bus.
//!
//! There is one client per peer and purpose. Log entries use the append connection; heartbeats,
//! votes and leadership transfers use the control connection, so that a large append never delays a
//! heartbeat. Snapshots have their own, rate-limited connection. Appends are pipelined: the bus
//! preserves call order, so several can be in flight.

mod commit_notice;
pub(crate) mod early_reply;
pub(crate) mod election_hold;
pub(crate) mod failover;
pub(crate) mod leader_contact;
mod pipeline;
pub(crate) mod server;
mod window;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::try_join_all;
use kelp_state::NodeId;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};

use crate::base::codec::Codec;
use crate::base::type_config::{MemberNode, TypeConfig, Vote, empty_append, node_of};
use crate::log::conflict::TermBoundaries;
use crate::log::sole_voter::SoleVoter;
use crate::log::store::LogStore;
use crate::rpc::bus::{BusError, PeerClass};
use crate::rpc::links::{CallError, Links, decode_reply};
use crate::rpc::message::{self, ConfirmRequest, RaftKind};
use crate::snapshot::{self, Image, Shipping, Snapshot};

use commit_notice::MergedNotices;
use pipeline::Pipeline;
use window::Window;

type Probe = BoxFuture<'static, Result<(), RPCError<TypeConfig>>>;

/// Makes the clients of a replica.
pub(crate) struct Network {
    links: Arc<Links>,
    shipping: Arc<Shipping>,
    sole_voter: Arc<SoleVoter>,
    term_boundaries: Arc<TermBoundaries>,
}

impl Network {
    pub(crate) fn new(links: Arc<Links>, shipping: Arc<Shipping>, store: &LogStore) -> Self {
        Self {
            links,
            shipping,
            sole_voter: Arc::clone(&store.sole_voter),
            term_boundaries: Arc::clone(&store.term_boundaries),
        }
    }

    fn client(&self, target: u64, class: PeerClass) -> Client {
        self.sole_voter.note_replication();
        Client {
            links: Arc::clone(&self.links),
            shipping: Arc::clone(&self.shipping),
            term_boundaries: Arc::clone(&self.term_boundaries),
            target: node_of(target),
            append_class: class,
            window: Window::default(),
            unanswered: None,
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
    term_boundaries: Arc<TermBoundaries>,
    target: NodeId,
    append_class: PeerClass,
    window: Window,
    /// The vote of an append that timed out, until a [probe](Self::probe) has passed.
    unanswered: Option<Vote>,
}

impl Client {
    /// Deadline of an append, given the `bytes` in flight up to and including it.
    fn append_deadline(&self, bytes: usize) -> Duration {
        match self.append_class {
            PeerClass::Control => self.links.heartbeat_deadline(),
            _ => self.links.append_deadline(bytes),
        }
    }

    /// Fails if the peer is silent. Other failures are left to the request that follows.
    ///
    /// Unlike an append, this does not renew the follower's lease. openraft stops the heartbeats of
    /// a leader that hears no replies, but its repeated appends would still prevent an election.
    fn probe(&self, vote: Vote) -> Probe {
        let (links, target, kind) = (Arc::clone(&self.links), self.target, RaftKind::Confirm);
        let bytes = message::encode_request(kind, links.group, &ConfirmRequest { round: 0, vote });
        let deadline = links.append_deadline(0);
        let call = links.call(target, PeerClass::Control, kind, bytes, deadline);
        Box::pin(async move {
            match call.await {
                Err(error @ CallError::Bus(BusError::Timeout)) => {
                    Err(links.rpc_error(error, target, RPCTypes::AppendEntries, deadline))
                }
                _ => Ok(()),
            }
        })
    }

    /// Sends each term boundary as the commit index of a heartbeat, which every release accepts.
    /// A peer that has committed other entries refuses it.
    async fn announce_term_boundaries(&self, vote: Vote) -> Result<(), RPCError<TypeConfig>> {
        let (links, deadline) = (&self.links, self.links.append_deadline(0));
        let calls = self.term_boundaries.ids().into_iter().map(|id| {
            let kind = RaftKind::Append;
            let bytes = message::encode_request(kind, links.group, &empty_append(vote, Some(id)));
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
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (links, kind, action) = (&self.links, RaftKind::Append, RPCTypes::AppendEntries);
        let bytes = message::encode_request(kind, links.group, &request);
        let deadline = self.append_deadline(bytes.len());
        let call = links.call(self.target, self.append_class, kind, bytes, deadline);
        let failed = |error| links.rpc_error(error, self.target, action, deadline);
        decode_reply(call.await.map_err(failed)?)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let replies: BoxStream<'s, _> = Box::pin(Pipeline::new(self, MergedNotices::new(input)));
        Box::pin(std::future::ready(Ok(replies)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.control(RaftKind::Vote, RPCTypes::Vote, request).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.control(RaftKind::PreVote, RPCTypes::Vote, request)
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
        self.probe(vote).await?;
        self.announce_term_boundaries(vote).await?;
        let (links, shipping) = (&self.links, &self.shipping);
        snapshot::send(links, shipping, self.target, vote, snapshot, cancel).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.control(RaftKind::Transfer, RPCTypes::TransferLeader, request)
            .await
    }
}
