//! A member of a group, as operators see it.

use super::StampMillis;

/// One member of a group and how to reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// The operator's name for the node.
    pub name: String,
    /// Address of the peer port, `host:port`.
    pub peer: String,
    /// Address of the client port, `host:port`.
    pub client: String,
    /// Address of the HTTP port, `host:port`.
    pub http: String,
    /// True for a voter, false for a learner.
    pub voter: bool,
    /// Whether it stays a learner instead of being promoted once it has caught up.
    pub stays_learner: bool,
    /// The replicated time at which a learner that never started is removed; `None`: never.
    pub join_by: Option<StampMillis>,
}
