//! A restarted leader that lost entries which its followers hold.
//!
//! The leader sends entries before they are durable locally. If followers commit one and the leader
//! loses it in a power loss, it must not resume its term: it would write a different entry with the
//! same log id, and Raft would not detect that.

use super::*;
use crate::replica::options::LeaderRestore;

/// Commits OLD without the leader's disk, cuts the leader's power, restarts it before an election
/// starts, and commits NEW.
async fn lose_the_tail_of_the_leader(restore: LeaderRestore) -> Cluster {
    let mut options = ClusterOptions::new(3);
    options.fixed.restore = restore;
    let mut cluster = Cluster::settled(options).await;
    let leader = cluster.leader().await;
    cluster.pause(leader, Part::Disk, true);
    cluster.put("key", "OLD").await;
    cluster.power_cycle(leader).await;
    // Use another sender: a gap in the sub-batch numbers would reveal the lost entry.
    let id = kelp_state::testing::id(9, 1, 1);
    cluster.submit(&sub_batch(id, &[put("key", "NEW")])).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_that_lost_its_tail_does_not_rewrite_it() {
    let cluster = lose_the_tail_of_the_leader(LeaderRestore::Never).await;
    cluster.assert_agreement().await;
    for node in cluster.live() {
        assert_eq!(cluster.read(node, "key").unwrap(), "NEW", "on node {node}");
    }
}

#[tokio::test(start_paused = true)]
async fn leader_restore_would_cause_divergence_that_the_chain_hash_detects() {
    let cluster = lose_the_tail_of_the_leader(LeaderRestore::Allowed).await;
    let histories = cluster.settle().await;
    let first = histories[0].1;
    assert!(
        histories.iter().any(|(_, history)| *history != first),
        "expected divergence, found agreement: {histories:?}"
    );
}
