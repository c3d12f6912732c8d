//! Where a request belongs that this node's shard has not served, and what its client is told.

use kelp_raft::Raft;
use kelp_state::shard::{Coverage, Target};
use kelp_state::{GroupId, ReplyStatus};

use crate::ports::failure::{Effect, Failure};
use crate::replica::proposer::outbox::WriteOutcome;

/// Only then does the node wait for all shards to have the change.
pub(crate) const SHARED_ALONE: &str =
    "with several shards, functions are changed only outside of transactions";

/// The shard that serves a [`Target`], by this node's copy of the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// A split has been aborted since, so the request can be sent again.
    Here,
    /// A split is not decided.
    Paused,
    Shard(GroupId),
    /// The request needs several shards.
    Nowhere,
}

impl Owner {
    pub(crate) fn of(raft: &Raft, target: Target, coverage: Coverage) -> Self {
        let state = raft.shard_state();
        let Some((served, state)) = state.and_then(|state| Some((state.served_part()?, state)))
        else {
            return Self::Here;
        };
        match state.map.owner_of(target) {
            _ if served.check(target, coverage).is_ok() => Self::Here,
            None if coverage == Coverage::Cluster => Self::Nowhere,
            Some(shard) if !served.is_paused(target) => Self::Shard(shard),
            _ => Self::Paused,
        }
    }

    /// The error for a request that a split has overtaken. It can be sent again.
    pub(crate) fn refusal(self, raft: &Raft, target: Target) -> Failure {
        let is_rejoining = raft.shard_state().is_some_and(|state| state.is_rejoining);
        let cause = match self {
            Self::Shard(_) => "a split has just moved",
            _ if is_rejoining => "a recovery has suspended",
            _ => "a split has suspended",
        };
        Failure::unavailable(format!("{cause} {}; not executed", target.subject()))
    }
}

/// What a write needs, if apply has refused it for that.
#[inline]
pub(crate) fn unserved(outcome: &WriteOutcome) -> Option<Target> {
    match outcome {
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Moved => {
            match Failure::parse(&reply.value).effect {
                Effect::Moved(target) => Some(target),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Waits while `target` is paused.
pub(crate) async fn decided(raft: &Raft, target: Target, coverage: Coverage) -> Owner {
    let mut states = raft.shard_watch();
    loop {
        let owner = Owner::of(raft, target, coverage);
        if owner != Owner::Paused || states.changed().await.is_err() {
            return owner;
        }
    }
}
