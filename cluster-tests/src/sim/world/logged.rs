//! The committed log as the checker of histories reads it.

use bytes::Bytes;
use kelp_history::LoggedEntry;
use kelp_raft::InspectedPayload;
use kelp_state::{GroupId, Term};

use super::World;
use crate::sim::invariants::CommittedEntry;

impl World {
    /// The committed log of a shard, as the checker of histories reads it.
    pub(crate) fn log_of(&self, shard: GroupId) -> Vec<LoggedEntry> {
        self.committed_in(shard).iter().map(entry).collect()
    }
}

fn entry(entry: &CommittedEntry) -> LoggedEntry {
    LoggedEntry {
        index: entry.position.index,
        term: Term::new(entry.position.term.term),
        payload: match &entry.payload {
            InspectedPayload::Normal(bytes) => bytes.clone(),
            // Neither changes a key.
            InspectedPayload::Blank | InspectedPayload::Membership(_) => Bytes::new(),
        },
    }
}
