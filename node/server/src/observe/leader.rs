//! Logs each leader change, with the reason as far as this node knows it.

use std::time::Duration;

use kelp_raft::{FormerLeader, Raft, RaftStatus, Timing};
use kelp_state::{NodeId, Term};
use tokio::time::Instant;

/// Poll interval. A silent leader causes no status change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Election timeouts after which a silent leader is lost and a leadership transfer has ended.
const SILENCE_ELECTIONS: u32 = 4;

/// The reason for a leader change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// This node knows of no previous leader.
    First,
    /// The same node was elected again.
    Again,
    /// The previous leader transferred leadership.
    HandedOver(NodeId),
    /// The previous leader's process ended.
    Ended(NodeId),
    /// The previous leader was silent.
    Silent(FormerLeader),
    /// This node still heard the previous leader; the others did not.
    Outvoted(NodeId),
    /// This node led, and too few answered it.
    LostMajority,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::First => formatter.write_str("it is the first that this node hears of"),
            Self::Again => formatter.write_str("it was elected again"),
            Self::HandedOver(node) => write!(formatter, "node {node} handed over"),
            Self::Ended(node) => write!(formatter, "the process of node {node} ended"),
            Self::Silent(FormerLeader { node, silence }) => {
                let seconds = silence.as_secs_f64();
                write!(formatter, "node {node} had been silent for {seconds:.1} s")
            }
            Self::Outvoted(node) => {
                write!(formatter, "a majority did not hear node {node} any more")
            }
            Self::LostMajority => formatter.write_str("too few nodes answered this one, which led"),
        }
    }
}

/// The state when a new leader is first seen.
struct Change {
    own: NodeId,
    leader: NodeId,
    /// The last leader that this node logged.
    logged: Option<NodeId>,
    /// The previous leader that this node heard from.
    former: Option<FormerLeader>,
    has_handed_over: bool,
    has_ended: bool,
    election_min: Duration,
}

fn reason(change: &Change) -> Reason {
    let Some(before) = change.before() else {
        return Reason::First;
    };
    if before == change.leader || change.logged == Some(change.leader) {
        return Reason::Again;
    }
    if change.has_handed_over {
        return Reason::HandedOver(before);
    }
    match change.former {
        _ if before == change.own => Reason::LostMajority,
        _ if change.has_ended => Reason::Ended(before),
        Some(former) if former.silence >= change.election_min => Reason::Silent(former),
        _ => Reason::Outvoted(before),
    }
}

/// Logs each new leader until Raft stops. Warns once if there is no leader for long.
pub(crate) async fn log_leaders(raft: Raft, timing: Timing) {
    let silence_max = timing.election_max * SILENCE_ELECTIONS;
    let mut status_watch = raft.status_watch();
    let mut logged: Option<(Term, NodeId)> = None;
    let mut heard_at = Instant::now();
    let mut is_lost = false;
    loop {
        let status = raft.status();
        let is_heard = match status.leader_contact {
            Some(silence) => silence <= silence_max,
            // It has just got the votes of a majority.
            None => status.leader == Some(status.node),
        };
        if let Some(leader) = status.leader.filter(|_| is_heard) {
            heard_at = Instant::now();
            let (term, earlier) = (status.term, logged);
            logged = Some((term, leader));
            if earlier != logged {
                let reason = reason(&Change::seen(&raft, &status, leader, earlier, timing));
                tracing::info!(%leader, term = term.get(), %reason, "a node leads");
            } else if is_lost {
                tracing::info!(%leader, "the leader is heard again");
            }
            is_lost = false;
        } else if !is_lost && logged.is_some() && heard_at.elapsed() > silence_max {
            is_lost = true;
            tracing::warn!("no leader is heard of: writes and linearizable reads wait");
        }
        tokio::select! {
            changed = status_watch.changed() => if changed.is_err() { return },
            () = raft.ticks().next(POLL_INTERVAL) => {}
        }
    }
}

impl Change {
    fn seen(
        raft: &Raft,
        status: &RaftStatus,
        leader: NodeId,
        logged: Option<(Term, NodeId)>,
        timing: Timing,
    ) -> Self {
        let former = raft.leader_before(leader);
        let logged = logged.map(|(_, leader)| leader);
        let mut change = Self {
            own: status.node,
            leader,
            logged,
            former,
            has_handed_over: false,
            has_ended: false,
            election_min: timing.election_min,
        };
        let within = timing.election_max * SILENCE_ELECTIONS;
        change.has_handed_over = change
            .before()
            .is_some_and(|before| raft.has_handed_over(before, within));
        change.has_ended = change
            .before()
            .is_some_and(|before| raft.has_ended(before, within));
        change
    }

    /// The previous leader. If this node led, `former` is stale.
    fn before(&self) -> Option<NodeId> {
        match self.logged {
            Some(logged) if logged == self.own => Some(logged),
            _ => self.former.map(|former| former.node).or(self.logged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u16) -> NodeId {
        NodeId::new(id)
    }

    /// Why node 2 leads, as node 3 sees it.
    fn change(logged: Option<u16>, former: Option<(u16, u64)>) -> Change {
        Change {
            own: node(3),
            leader: node(2),
            logged: logged.map(node),
            former: former.map(|(id, millis)| FormerLeader {
                node: node(id),
                silence: Duration::from_millis(millis),
            }),
            has_handed_over: false,
            has_ended: false,
            election_min: Duration::from_millis(250),
        }
    }

    #[test]
    fn the_reason_is_what_became_of_the_leader_before() {
        let check = |change: Change, expected: &str| {
            assert_eq!(reason(&change).to_string(), expected);
        };
        check(
            change(None, None),
            "it is the first that this node hears of",
        );
        check(change(Some(2), None), "it was elected again");
        check(
            change(Some(1), Some((1, 1_240))),
            "node 1 had been silent for 1.2 s",
        );
        check(
            change(Some(1), Some((1, 20))),
            "a majority did not hear node 1 any more",
        );
        let handed_over = Change {
            has_handed_over: true,
            ..change(Some(1), Some((1, 20)))
        };
        let ended = Change {
            has_ended: true,
            ..change(Some(1), Some((1, 20)))
        };
        check(ended, "the process of node 1 ended");
        check(handed_over, "node 1 handed over");
        check(
            change(Some(3), Some((1, 90_000))),
            "too few nodes answered this one, which led",
        );
    }
}
