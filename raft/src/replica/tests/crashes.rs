//! Power cuts: nothing acknowledged is lost and no replica differs.

use kelp_state::testing::seed_count;

use super::*;

/// Each seed picks a different set of unsynced writes that survive.
fn seeds() -> std::ops::Range<u64> {
    0..u64::from(seed_count(6))
}

async fn start(seed: u64) -> Cluster {
    let mut options = ClusterOptions::new(3);
    options.seed = seed;
    Cluster::start(options).await
}

#[tokio::test(start_paused = true)]
async fn three_nodes_elect_a_leader_and_hold_the_same() {
    let mut cluster = start(1).await;
    let keys = cluster.put_many("key", "value", 30).await;
    cluster.assert_present(&keys).await;
    let members = cluster.members();
    for status in cluster.statuses() {
        assert_eq!(status.members, members);
        assert_eq!(status.committed, status.applied);
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_of_any_one_node_loses_nothing() {
    for seed in seeds() {
        let mut cluster = start(seed).await;
        let mut keys = cluster.put_many("before", "value", 10).await;
        let (leader, follower) = cluster.leader_and_follower().await;
        let victim = if seed % 2 == 0 { leader } else { follower };
        cluster.crash(victim);
        keys.extend(cluster.put_many("during", "value", 10).await);
        cluster.restart(victim).await;
        keys.extend(cluster.put_many("after", "value", 10).await);
        cluster.assert_present(&keys).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_of_all_nodes_loses_nothing() {
    for seed in seeds() {
        let mut cluster = start(seed).await;
        let mut keys = Vec::new();
        for round in 0..3 {
            let prefix = format!("round{round}");
            keys.extend(cluster.put_many(&prefix, "value", 10).await);
            cluster.restart_all().await;
        }
        keys.extend(cluster.put_many("after", "value", 3).await);
        cluster.assert_present(&keys).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_while_proposals_are_in_flight_keeps_what_was_acknowledged() {
    for seed in seeds() {
        let mut cluster = start(seed).await;
        let leader = cluster.leader().await;
        let raft = cluster.raft(leader).clone();
        let mut proposals = Vec::new();
        for number in 0..50 {
            let key = format!("key-{number}");
            let sub_batch = cluster.sub_batch(&[put(&key, "value")]);
            let proposal = propose(&raft, &sub_batch).await.unwrap();
            proposals.push((key, sub_batch, proposal));
        }
        // Wait for only some of them, then cut the power on all nodes.
        let mut acknowledged = Vec::new();
        let mut unknown = Vec::new();
        let answered = usize::try_from(seed).unwrap() * 8;
        for (position, (key, sub_batch, proposal)) in proposals.into_iter().enumerate() {
            if position < answered {
                proposal.await.unwrap();
                acknowledged.push(key);
            } else {
                unknown.push((key, sub_batch));
            }
        }
        for node in cluster.live() {
            cluster.power_cycle(node).await;
        }
        // Those without an answer are sent again, unchanged: each is executed once.
        for (key, sub_batch) in unknown {
            cluster.submit(&sub_batch).await;
            acknowledged.push(key);
        }
        cluster.assert_present(&acknowledged).await;
    }
}
