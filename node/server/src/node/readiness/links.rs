//! Whether this node can dial the members that its requests depend on.
//!
//! A node may hear the leader over a connection that the leader has dialled, and still be unable
//! to forward a write. Links to other members do not count, so one dead member makes no other
//! node unready.

use kelp_raft::RaftStatus;
use kelp_state::NodeId;

use crate::ports::http::ReadinessCheck;
use crate::replica::leadership::LeaderLocation;

/// `failure` returns why a member cannot be dialled.
pub(super) fn check(
    route: Option<LeaderLocation>,
    status: &RaftStatus,
    failure: impl Fn(NodeId) -> Option<String>,
) -> ReadinessCheck {
    let voters = status.members.iter().filter(|(_, member)| member.voter);
    let voters: Vec<NodeId> = voters.map(|(node, _)| *node).collect();
    let missing = missing_link(route, &voters, failure);
    ReadinessCheck {
        name: "links",
        ready: missing.is_none(),
        detail: missing.unwrap_or_else(|| "no link that requests need has failed".to_owned()),
    }
}

fn missing_link(
    route: Option<LeaderLocation>,
    voters: &[NodeId],
    failure: impl Fn(NodeId) -> Option<String>,
) -> Option<String> {
    let described = |node: &NodeId| Some(format!("cannot dial node {node}: {}", failure(*node)?));
    if let Some(LeaderLocation::Peer(leader)) = route {
        return described(&leader);
    }
    let failures: Vec<String> = voters.iter().filter_map(described).collect();
    let has_majority = voters.len() - failures.len() > voters.len() / 2;
    (!has_majority && !failures.is_empty()).then(|| failures.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(route: LeaderLocation, failing: &[u16]) -> Option<String> {
        let failure = |node: NodeId| failing.contains(&node.get()).then(|| "refused".to_owned());
        missing_link(Some(route), &[1, 2, 3].map(NodeId::new), failure)
    }

    #[test]
    fn a_follower_needs_only_the_leader() {
        let route = LeaderLocation::Peer(NodeId::new(2));
        assert_eq!(missing(route, &[3]), None);
        let expected = "cannot dial node 2: refused".to_owned();
        assert_eq!(missing(route, &[2]), Some(expected));
    }

    #[test]
    fn a_leader_needs_a_majority_of_the_voters() {
        assert_eq!(missing(LeaderLocation::Here, &[3, 4]), None);
        assert!(missing(LeaderLocation::Here, &[2, 3]).is_some());
    }
}
