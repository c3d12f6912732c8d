//! A restarted leader that lost entries which its followers hold.
//!
//! The leader sends entries before they are durable locally. If followers commit one and the leader
//! loses it in a power loss, it must not resume its term: it would write a different entry with the
//! same log id, and Raft would not detect that.

use super::*;

/// Commits OLD without the leader's disk, cuts the leader's power, restarts it before an election
/// starts, and commits NEW.
#[tokio::test(start_paused = true)]
async fn a_restarted_leader_that_lost_its_tail_does_not_rewrite_it() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    cluster.pause(leader, Part::Disk, true);
    cluster.put("key", "OLD").await;
    cluster.power_cycle(leader).await;
    // Use another sender: a gap in the sub-batch numbers would reveal the lost entry.
    let id = kelp_state::testing::id(9, 1, 1);
    cluster.submit(&sub_batch(id, &[put("key", "NEW")])).await;
    cluster.assert_agreement().await;
    for node in cluster.live() {
        assert_eq!(cluster.read(node, "key").unwrap(), "NEW", "on node {node}");
    }
}
