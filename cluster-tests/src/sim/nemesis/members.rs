//! Membership changes. The cluster starts added nodes; removed nodes exit by themselves.

use std::time::Duration;

use kelp_raft::MemberChange;
use kelp_state::NodeId;

use super::Remedy;
use crate::sim::SimRng;
use crate::sim::certificates::NODE_COUNT;
use crate::sim::cluster::Cluster;

/// Time for one change.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(5);

/// How many nodes a cluster may have beyond those that it began with.
const MORE_MAX: usize = 2;

/// Asks the leader to add or remove a node, which it may refuse. A leader that is asked to remove
/// itself only transfers leadership.
pub(super) fn change(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let leader = cluster.leader()?;
    let status = cluster.statuses().remove(&leader)?;
    let first: Vec<NodeId> = cluster.setup().nodes().collect();
    let newest = cluster.newest_id()?;
    let may_grow = status.members.len() < first.len() + MORE_MAX && newest.get() < NODE_COUNT;
    let change = if may_grow && rng.chance(500) {
        MemberChange::Add {
            node: None,
            member: cluster.setup().learner(NodeId::new(newest.get() + 1)),
        }
    } else {
        // Clients know the first nodes only, so most of those stay.
        let still_here = first
            .iter()
            .filter(|node| status.members.contains_key(node));
        let may_lose_first = still_here.count() > first.len() / 2 + 1;
        let members = status.members.keys();
        let removable = members.filter(|node| may_lose_first || !first.contains(node));
        let removable: Vec<NodeId> = removable.copied().collect();
        if removable.is_empty() || status.members.len() == 1 {
            return None;
        }
        MemberChange::Remove {
            node: *rng.pick(&removable),
            force: false,
        }
    };
    cluster.change_members(leader, change, CHANGE_TIME_MAX);
    Some(Vec::new())
}
