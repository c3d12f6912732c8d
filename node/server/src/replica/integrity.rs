//! Detects diverged replicas and quarantines them.
//!
//! Each node checks only itself. It requests the voters' hashes at an index that it has applied. If
//! a majority agrees on a different hash, this node quarantines its database and exits, as for disk
//! corruption. If no majority agrees, an alarm is raised and all nodes continue.
//!
//! ```text
//! compare: own hash --as of entry N--> each voter, which waits until it has applied N
//!             '--> verdict: agreed | open | split | in the minority --> quarantine
//! pass:    the leader has the log ask all replicas to hash one range of the state after the other
//! ```
//!
//! The hashes are defined in `kelp_raft` (`raft/src/applier/integrity.rs`).

mod compare;
mod message;
mod pass;
mod verdict;

pub(crate) use compare::{CompareParts, Compared, Comparison, compare};
pub(crate) use message::{HASHES, Subject, decode_request, encode_reply};
pub(crate) use pass::pass;

use std::time::Duration;

use kelp_raft::Raft;
use kelp_state::LogIndex;

/// Time to wait for the requested index. A follower learns of a commit within one heartbeat.
const APPLY_TIME_MAX: Duration = Duration::from_millis(500);

/// The hash of this replica as of an entry, if it knows it.
pub(crate) async fn own_hash(raft: &Raft, subject: Subject, index: LogIndex) -> Option<u128> {
    match subject {
        Subject::Chain => {
            let chain = raft.chain_hash_at(index, APPLY_TIME_MAX).await;
            chain.map(kelp_state::ChainHash::get)
        }
        Subject::Range => {
            let hashes = raft.range_hashes();
            let hashes = hashes.borrow();
            let mut newest_first = hashes.iter().rev();
            let found = newest_first.find(|found| found.index == index);
            found.map(|found| found.hash)
        }
    }
}

#[cfg(test)]
mod tests;
