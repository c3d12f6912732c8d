//! openraft's type parameters, and checked conversions to and from Kelp's types.
//!
//! openraft sees node ids as `u64` and a log entry as opaque bytes; everything outside the
//! modules that name openraft sees [`NodeId`] and [`Entry`](kelp_state::Entry).

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use kelp_state::{EntryOutcome, Member, NodeId, StampMillis};
use kelp_storage::raft::{EntryTerm, LogIndex, LogPosition};
use openraft::raft::AppendEntriesRequest;

openraft::declare_raft_types!(
    /// The instantiation of openraft in this crate.
    pub(crate) TypeConfig:
        D = EntryBytes,
        R = EntryOutcome,
        NodeId = u64,
        Node = MemberNode,
);

pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type LogPayload = openraft::EntryPayload<EntryBytes, Membership>;
pub(crate) type RaftEntry = openraft::Entry<LeaderId, LogPayload>;
pub(crate) type Membership = openraft::Membership<u64, MemberNode>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;

/// An encoded [`Entry`](kelp_state::Entry), opaque to openraft.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct EntryBytes(pub(crate) Bytes);

impl fmt::Debug for EntryBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl fmt::Display for EntryBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// A member's data without its role. Kept small, because openraft embeds it in its errors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MemberNode {
    pub(crate) name: Box<str>,
    pub(crate) peer: Box<str>,
    pub(crate) client: Box<str>,
    pub(crate) http: Box<str>,
    pub(crate) stays_learner: bool,
    pub(crate) join_by: Option<StampMillis>,
}

impl From<Member> for MemberNode {
    fn from(member: Member) -> Self {
        Self {
            name: member.name.into(),
            peer: member.peer.into(),
            client: member.client.into(),
            http: member.http.into(),
            stays_learner: member.stays_learner,
            join_by: member.join_by,
        }
    }
}

impl MemberNode {
    /// The member with its role.
    pub(crate) fn member(&self, voter: bool) -> Member {
        Member {
            name: String::from(&*self.name),
            peer: String::from(&*self.peer),
            client: String::from(&*self.client),
            http: String::from(&*self.http),
            voter,
            stays_learner: self.stays_learner,
            join_by: self.join_by,
        }
    }
}

/// An id that no node has. A leader of an earlier release voted for it in order to step down.
pub(crate) const NO_NODE: u64 = 0;

/// An append without entries that matches every log.
pub(crate) fn empty_append(
    vote: Vote,
    leader_commit: Option<LogId>,
) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit,
    }
}

/// A node id as openraft wants it.
pub(crate) fn raft_node(node: NodeId) -> u64 {
    u64::from(node.get())
}

/// Converts a node id from openraft, which only ever holds 16-bit ids.
pub(crate) fn node_of(raft: u64) -> NodeId {
    NodeId::new(u16::try_from(raft).expect("openraft returns only ids that were 16 bits wide"))
}

/// The voter sets that must each reach a majority; two in a joint configuration.
pub(crate) fn voter_sets(membership: &Membership) -> Vec<BTreeSet<NodeId>> {
    let configs = membership.get_joint_config().iter();
    configs
        .map(|voters| voters.iter().copied().map(node_of).collect())
        .collect()
}

/// A log id as storage wants it.
pub(crate) fn position_of(id: &LogId) -> LogPosition {
    LogPosition {
        index: LogIndex::new(id.index),
        term: term_of(&id.leader_id),
    }
}

pub(crate) fn index_of(id: LogId) -> LogIndex {
    LogIndex::new(id.index)
}

/// A log id from storage.
pub(crate) fn log_id_of(position: LogPosition) -> LogId {
    LogId::new(leader_of(position.term), position.index.get())
}

pub(crate) fn term_of(leader: &LeaderId) -> EntryTerm {
    EntryTerm {
        term: leader.term,
        leader: leader.node_id,
    }
}

pub(crate) fn leader_of(term: EntryTerm) -> LeaderId {
    LeaderId {
        term: term.term,
        node_id: term.leader,
    }
}
