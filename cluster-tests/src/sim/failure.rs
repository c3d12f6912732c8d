//! Why a run failed.

use std::time::Duration;

use kelp_history::Refused;
use kelp_state::NodeId;

use super::invariants::InvariantViolation;
use super::workload::{Unanswered, Violation};

/// The reason why a run failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// Code panicked.
    #[error("a panic: {0}")]
    Panic(String),
    /// An invariant is broken.
    #[error("an invariant is broken: {0}")]
    Invariant(#[from] InvariantViolation),
    /// A healed majority made no progress.
    #[error("nodes {core:?} were whole for {deadline:?}, a majority, and nothing was acknowledged")]
    Stuck {
        /// The majority.
        core: Vec<NodeId>,
        /// The time limit.
        deadline: Duration,
    },
    /// A healthy node served no write or no read.
    #[error("node {node} was healthy for {deadline:?} and does not serve: {reason}")]
    NotServing {
        /// The node.
        node: NodeId,
        /// The time limit.
        deadline: Duration,
        /// How its last attempt ended.
        reason: String,
    },
    /// A running node left a request without a reply.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    /// A scenario did not reach the situation that it tests.
    #[error("the script is void: within {deadline:?} it did not come to this: {situation}")]
    NotStaged {
        /// The expected situation.
        situation: String,
        /// The time limit.
        deadline: Duration,
    },
    /// An assertion of a scenario failed.
    #[error("against the script: {0}")]
    Demand(String),
    /// The nodes did not converge after all faults were healed.
    #[error("nodes do not become equal: {0}")]
    Apart(String),
    /// The membership is still changing long after all faults were healed.
    #[error("the members are not settled: {0}")]
    Unsettled(String),
    /// The last reads were not answered.
    #[error("the last reads of workload {0} were not answered")]
    NoLastReads(&'static str),
    /// The history checker rejected a reply.
    #[error("{0}")]
    Answer(Box<Refused>),
    /// A workload found a violation.
    #[error(transparent)]
    Workload(#[from] Violation),
    /// The run proves too little: too few operations, faults or checked keys.
    #[error("the run is void: {0}")]
    Void(String),
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        Self::Answer(Box::new(refused))
    }
}
