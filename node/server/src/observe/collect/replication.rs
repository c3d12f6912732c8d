//! How many entries each follower lacks, as the leader exports it.

use kelp_raft::RaftStatus;
use kelp_state::{LogIndex, NodeId};

use super::entries_between;
use crate::observe::samples::{Samples, number};
use crate::observe::{Sources, metrics};

pub(super) fn lags(group: &str, status: &RaftStatus, sources: &dyn Sources) -> Samples {
    let mut lags = Samples::new(metrics::RAFT_REPLICATION_LAG);
    for (peer, matched) in status.replication.iter().take(metrics::PEERS_MAX) {
        let last = matched.or_else(|| estimated_last(*peer, sources));
        let lag = entries_between(last, status.last_log);
        lags.add(&[group, &peer.to_string()], number(lag));
    }
    lags
}

/// The last entry of a member that has acknowledged nothing to this leader, such as the dead leader
/// before it. Without a heartbeat of it, only the entries of this term are known to be missing.
fn estimated_last(peer: NodeId, sources: &dyn Sources) -> Option<LogIndex> {
    let mut peers = sources.heartbeats().peers.into_iter();
    let heard = peers.find(|heard| heard.node == peer);
    match heard.and_then(|heard| heard.reported) {
        Some(reported) => reported.committed.max(reported.applied).map(LogIndex::new),
        None => sources.term_start()?.previous(),
    }
}
