//! Whether a node should get traffic.

mod links;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kelp_state::LogIndex;

use crate::peer::PeerBook;
use crate::ports::http::{ReadinessCheck, ReadinessSource};
use crate::replica::Replica;
use crate::replica::leadership::LeaderLocation;

/// A node is ready if it knows a leader, has caught up with it and is not stopping.
pub(super) struct Readiness {
    replica: Arc<Replica>,
    peers: Arc<PeerBook>,
    stopping: Arc<AtomicBool>,
    committed_at_start: Option<LogIndex>,
}

impl Readiness {
    pub(super) fn new(
        replica: Arc<Replica>,
        peers: Arc<PeerBook>,
        stopping: Arc<AtomicBool>,
        committed_at_start: Option<LogIndex>,
    ) -> Self {
        Self {
            replica,
            peers,
            stopping,
            committed_at_start,
        }
    }
}

impl ReadinessSource for Readiness {
    fn checks(&self) -> Vec<ReadinessCheck> {
        let status = self.replica.raft.status();
        let leader = self.replica.leadership.route().map(|route| match route {
            LeaderLocation::Here => "this node leads".to_owned(),
            LeaderLocation::Peer(leader) => format!("node {leader} leads"),
        });
        let index = |index: Option<LogIndex>| {
            index.map_or("none".to_owned(), |index| index.get().to_string())
        };
        let behind = self.replica.behind();
        let reason = behind.map_or(String::new(), |behind| format!("; this node {behind}"));
        let mut checks = vec![
            ReadinessCheck {
                name: "leader",
                ready: leader.is_some(),
                detail: leader.unwrap_or_else(|| "no leader is known".to_owned()),
            },
            ReadinessCheck {
                name: "applied",
                ready: status.applied >= self.committed_at_start && behind.is_none(),
                detail: format!(
                    "applied {}, committed at start {}{reason}",
                    index(status.applied),
                    index(self.committed_at_start),
                ),
            },
            links::check(self.replica.leadership.route(), &status, |node| {
                self.peers.dial_failure(node)
            }),
            running(self.stopping.load(Ordering::Relaxed)),
        ];
        let state = self.replica.raft.shard_state();
        let is_new =
            state.is_some_and(|state| state.is_undecided() || state.is_new_node(status.node));
        let rejoining = self.replica.shards.rejoin_progress();
        let cause = rejoining
            .map(|progress| format!("this shard has not rejoined its cluster: {progress}"))
            .or(is_new.then(|| "this is a new node of a split that is not committed".to_owned()));
        checks.extend(cause.map(|detail| ReadinessCheck {
            name: "shard",
            ready: false,
            detail,
        }));
        checks
    }
}

fn running(is_stopping: bool) -> ReadinessCheck {
    let detail = if is_stopping {
        "asked to stop: hands over and drains"
    } else {
        "not asked to stop"
    };
    ReadinessCheck {
        name: "running",
        ready: !is_stopping,
        detail: detail.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopping_node_says_that_it_was_asked_to() {
        let running = [running(false), running(true)].map(|check| (check.ready, check.detail));
        assert_eq!(running[0], (true, "not asked to stop".to_owned()));
        assert_eq!(
            running[1],
            (false, "asked to stop: hands over and drains".to_owned())
        );
    }
}
