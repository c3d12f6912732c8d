//! Membership changes, as requested by an operator.

use std::time::Duration;

use kelp_state::{Boot, LogIndex, Member, NodeId};

use kelp_storage::DatabaseId;

/// A membership change. Only one runs at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A node joins as a learner. It becomes a voter by itself once it has caught up, unless it
    /// [stays a learner](Member::stays_learner).
    Add {
        /// Its id, which must never have been used; `None` picks the next free one.
        node: Option<NodeId>,
        /// Its name and addresses. The name defaults to `n` followed by the id.
        member: Member,
    },
    /// A learner becomes a voter.
    Promote {
        /// The learner.
        node: NodeId,
    },
    /// A node is removed permanently.
    Remove {
        /// The node to remove.
        node: NodeId,
        /// Remove it even if the remaining reachable voters are no quorum.
        force: bool,
    },
    /// A node rejoins on its directory, which has lost its data but kept its vote. It is removed if
    /// it is still a member, added as a learner, and promoted once it has caught up.
    Renew {
        /// The node.
        node: NodeId,
        /// The directory, which must be the one that it announced.
        directory: DatabaseId,
        /// Its boot counter, used to reject an old copy of the directory.
        boot: Boot,
        /// Its name and addresses, used if it is no longer a member.
        member: Member,
    },
    /// Updates a member's name or addresses.
    Describe {
        /// The member.
        node: NodeId,
        /// The new name and addresses; the role is unchanged.
        member: Member,
    },
}

/// A change that is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChanged {
    /// The affected node.
    pub node: NodeId,
    /// The entry that completed it.
    pub since: LogIndex,
}

/// Why a membership change failed or has an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MemberError {
    /// Nothing was changed: ask the leader.
    #[error("this node does not lead")]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeId>,
    },
    /// There is no such member.
    #[error("node {0} is not a member")]
    NotMember(NodeId),
    /// The node is already a voter.
    #[error("node {0} has a vote already")]
    VotesAlready(NodeId),
    /// Another node has or had this id.
    #[error("node id {node} was used before; the next free one is {next}")]
    IdUsed {
        /// The id.
        node: NodeId,
        /// The lowest that is free.
        next: NodeId,
    },
    /// The node announced a different directory, or none.
    #[error("node {0} never announced this directory")]
    OtherDirectory(NodeId),
    /// The directory is an old copy: the node has booted since.
    #[error("node {0} has run since this copy of its directory was made")]
    OldCopy(NodeId),
    /// A lagging voter has not yet learned that a node was removed.
    #[error("node {by} has not heard yet that node {node} left")]
    Unheard {
        /// The removed node.
        node: NodeId,
        /// The lagging voter.
        by: NodeId,
    },
    /// All node ids are used.
    #[error("all 65,535 node ids are used")]
    NoIdLeft,
    /// Another member has this address.
    #[error("node {node} has the address {address}")]
    AddressTaken {
        /// That member.
        node: NodeId,
        /// The address.
        address: String,
    },
    /// The learner lags; as a voter it would stall commits as soon as another voter fails.
    #[error("node {node} lags {behind} log entries behind the leader")]
    Lagging {
        /// The learner.
        node: NodeId,
        /// The number of entries it lacks.
        behind: u64,
    },
    /// The membership has changed since the caller read it.
    #[error("the members changed since: at log entry {found}, not at {expected}")]
    Changed {
        /// The membership index that the caller expected.
        expected: LogIndex,
        /// The current membership index.
        found: LogIndex,
    },
    /// Another change is in progress.
    #[error("another change of the members is in progress")]
    Busy,
    /// The remaining voters would have no quorum.
    #[error(
        "without node {node} there are {voters} voters, of which {needed} must answer, and \
         {answering} do"
    )]
    LosesQuorum {
        /// The node to remove.
        node: NodeId,
        /// How many voters would be left.
        voters: usize,
        /// How many of them make a majority.
        needed: usize,
        /// How many of them answer now.
        answering: usize,
    },
    /// The only voter cannot be removed.
    #[error("node {0} is the only voter")]
    OnlyVoter(NodeId),
    /// The group has the maximum number of members.
    #[error("there are {0} members, the most that a cluster can have")]
    Full(usize),
    /// The leader hears from too few voters; nothing was changed.
    #[error("no majority of the voters answers")]
    NoQuorum,
    /// The request is invalid.
    #[error("not possible: {0}")]
    Invalid(String),
    /// The change has started and may still complete: check the member list.
    #[error(
        "the change has begun and has no outcome yet: it may still happen, the list of the members shows it"
    )]
    Unfinished(Duration),
    /// The replica is stopped.
    #[error("raft is stopped")]
    Stopped,
}
