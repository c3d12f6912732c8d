//! The outcomes and refusal reasons that a lane reports.

use kelp_state::StateError;

use crate::ports::connections::mailbox::ServedRead;
use crate::replica::proposer::outbox::WriteOutcome;

pub(crate) enum RequestOutcome {
    Written(WriteOutcome),
    /// A disk read or another pending request has finished.
    Served(Result<ServedRead, StateError>),
    /// It was not executed.
    Refused(LaneRefusal),
}

/// The reason why the lane refused a request. It was certainly not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LaneRefusal {
    /// There has been no leader for too long.
    Leaderless,
    /// The node is stopping.
    Stopping,
    /// The deadline of a read has passed.
    LateRead,
    /// The deadline of a read has passed while it waited for the disk or for other reads.
    LateDisk,
    /// The deadline of a write has passed while it waited for an earlier read, or for the proposer.
    LateWrite,
    /// A write has waited too long for a held key or for eviction.
    Held,
    /// This node skipped the state that the piggybacked read had to see.
    PiggybackLost,
}

impl LaneRefusal {
    /// The error message. For [`Leaderless`](Self::Leaderless) the port has a more detailed one.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Leaderless => "no leader",
            Self::Stopping => "this node is stopping, try another",
            Self::LateRead => {
                "deadline passed before a quorum confirmed the read, or this node is behind; try again"
            }
            Self::LateDisk => {
                "deadline passed while the read waited for the disk or for other reads; try again"
            }
            Self::LateWrite => {
                "deadline passed while the write waited in this node for those before it; it was not \
                 executed, try again"
            }
            Self::Held => {
                "a write waited too long for a copy of its key, or for eviction; not executed"
            }
            Self::PiggybackLost => {
                "this node passed over the state that the read waited for; try again"
            }
        }
    }
}
