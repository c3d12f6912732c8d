//! Handles the peer requests of one Raft group: forwarded writes, membership changes, discovery,
//! disk state and hashes.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::{HandleError, NODE_KIND_FIRST, PeerHandler, PeerRequest, Raft, Role, SendPermit};
use kelp_seams::Clock;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId};
use tokio::time::sleep;

use super::{PendingReply, ready};
use crate::ports::services::members::{self, MemberService};
use crate::replica::discovery::{self, Addresses, DiscoveryReply, MemberStatus};
use crate::replica::disk_space::{self, DiskSpace};
use crate::replica::integrity;
use crate::replica::proposer::forward::{self, RequestError};
use crate::replica::proposer::packer::{Packer, SubmitError};
use crate::replica::rollback::Exchange;

/// Timeout for a majority to confirm whether the sender is a member.
const MEMBER_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Delay of the reply to a Raft message during startup, so that the sender does not busy-retry.
const UNCHECKED_PAUSE: Duration = Duration::from_millis(100);

/// Answers the requests for one group.
pub(in crate::node) struct GroupService {
    pub(in crate::node) id: GroupId,
    pub(in crate::node) raft: Raft,
    /// The handler of Raft messages.
    pub(in crate::node) messages: Arc<dyn PeerHandler>,
    pub(in crate::node) packer: Packer,
    pub(in crate::node) members: MemberService,
    pub(in crate::node) disk_space: Arc<DiskSpace>,
    pub(in crate::node) disks: Arc<Exchange>,
    pub(in crate::node) addresses: Arc<dyn Addresses>,
    pub(in crate::node) clock: Arc<dyn Clock>,
}

impl GroupService {
    /// Queues the sub-batch before it returns, so that a link's order is kept.
    pub(super) fn forward(
        &self,
        from: NodeId,
        request: &PeerRequest,
    ) -> Result<PendingReply, HandleError> {
        let clock = Arc::clone(&self.clock);
        let sub_batch = match forward::decode_request(from, &request.body) {
            Ok(sub_batch) => sub_batch,
            Err(error @ RequestError::Unreadable(_)) => {
                let reason = error.source().map(ToString::to_string);
                tracing::warn!(peer = %from, reason, "cannot read a forwarded sub-batch");
                let unreadable = Err(SubmitError::Unreadable);
                return Ok(ready(forward::encode_reply(clock.wall(), &unreadable)));
            }
            Err(error @ RequestError::OfAnother) => {
                return Err(HandleError::Malformed(error.to_string()));
            }
        };
        let answer = self.packer.submit(sub_batch, SendPermit::default());
        Ok(async move { Ok(forward::encode_reply(clock.wall(), &answer.await)) }.boxed())
    }

    /// Returns the peer addresses and whether the sender is a member.
    pub(super) fn discover(
        &self,
        from: NodeId,
        request: &PeerRequest,
    ) -> Result<PendingReply, HandleError> {
        let address = discovery::decode_request(&request.body)?;
        if let Some(address) = address {
            self.addresses.suggest(from, &address);
        }
        let (mut addresses, group) = (self.addresses.known(), request.group);
        if let Some(state) = self.raft.shard_state().filter(|_| group != self.id) {
            // A restored node must find shard 0, and the members that it is about to replace.
            let is_asked = |shard| shard != self.id && [FIRST_SHARD, group].contains(&shard);
            let listed = state.map.nodes().filter(|(shard, ..)| is_asked(*shard));
            addresses.extend(listed.map(|(_, node, member)| (node, member.peer.clone())));
        }
        let (raft, clock) = (self.raft.clone(), Arc::clone(&self.clock));
        let answer = async move {
            let has_log = raft.status().last_log.is_some();
            let member_status = if has_log {
                member_status(&raft, from, group).await
            } else {
                MemberStatus::Unknown
            };
            let reply = DiscoveryReply {
                has_log,
                member_status,
                addresses,
            };
            Ok(discovery::encode_reply(clock.wall(), &reply))
        };
        Ok(answer.boxed())
    }

    pub(super) fn change_members(&self, request: &PeerRequest) -> PendingReply {
        let answer = self.members.clone().answer_peer(request.body.clone());
        let clock = Arc::clone(&self.clock);
        async move { Ok(members::encode_reply(clock.wall(), &answer.await)) }.boxed()
    }

    /// Records whether the sender's disk is full. A leader replies whether data may be added.
    pub(super) fn disk_space(
        &self,
        from: NodeId,
        request: &PeerRequest,
    ) -> Result<Bytes, HandleError> {
        let is_full = disk_space::decode_request(&request.body)?;
        let now = self.clock.monotonic();
        self.disk_space.report(from, is_full, now);
        let status = self.raft.status();
        let leads = status.role == Role::Leader;
        let refusal = leads.then(|| {
            self.disk_space
                .refusal_for_all(&status, &self.raft.answering(), now)
        });
        let (wall, refusal) = (self.clock.wall(), refusal.flatten());
        Ok(disk_space::encode_reply(wall, leads, refusal.as_deref()))
    }

    /// Returns this replica's hash at a log index.
    pub(super) fn hash(&self, request: &PeerRequest) -> Result<PendingReply, HandleError> {
        let (subject, index) = integrity::decode_request(&request.body)?;
        let (raft, clock) = (self.raft.clone(), Arc::clone(&self.clock));
        let answer = async move {
            let hash = integrity::own_hash(&raft, subject, index).await;
            Ok(integrity::encode_reply(clock.wall(), hash))
        };
        Ok(answer.boxed())
    }

    /// Executes nothing for a removed node, but keeps the link on which it asks whether it is one.
    pub(super) fn refuse_removed(&self, kind: u8) -> PendingReply {
        let reply = if kind == forward::FORWARD {
            let refusal = Err(SubmitError::NotLeader { leader: None });
            forward::encode_reply(self.clock.wall(), &refusal)
        } else {
            Bytes::new()
        };
        sleep(UNCHECKED_PAUSE).map(|()| Ok(reply)).boxed()
    }

    /// Executes nothing for another group. The link stays, because a split needs it.
    pub(super) fn refuse_foreign(&self, group: GroupId, kind: u8) -> PendingReply {
        if kind < NODE_KIND_FIRST && self.raft.status().last_log.is_none() {
            let raft = self.raft.clone();
            tokio::spawn(async move { raft.enter_if_empty(group).await });
        }
        self.refuse_removed(kind)
    }

    /// Sends a delayed empty reply while this node does not take part in Raft yet. The sender
    /// treats it as a failed call and retries on the same connection.
    pub(super) fn answer_later(&self) -> PendingReply {
        let gate = Arc::clone(self.disks.gate());
        let answer = async move {
            tokio::select! {
                () = gate.opened() => {}
                () = sleep(UNCHECKED_PAUSE) => {}
            }
            Ok(Bytes::new())
        };
        answer.boxed()
    }
}

/// Whether `node`, which runs in `group`, belongs to the cluster.
async fn member_status(raft: &Raft, node: NodeId, group: GroupId) -> MemberStatus {
    if group != raft.group() {
        // The map may be behind in all else, but an abort is final.
        let is_aborted = raft
            .shard_state()
            .is_some_and(|state| state.map.is_aborted(group));
        return if is_aborted {
            MemberStatus::NotMember
        } else {
            MemberStatus::Unknown
        };
    }
    let is_member = raft.is_member(node, MEMBER_CHECK_TIMEOUT).await;
    // An empty node runs in group 0 until its own leader reaches it.
    let shard = raft
        .shard_state()
        .and_then(|state| state.map.shard_of(node));
    match is_member {
        Ok(true) => MemberStatus::Member,
        Ok(false) if shard.is_none_or(|shard| shard == group) => MemberStatus::NotMember,
        _ => MemberStatus::Unknown,
    }
}
