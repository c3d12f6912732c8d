//! Early pre-votes. All times are virtual.

use super::*;
use crate::base::timing::Timing;

/// A cluster that has just committed a write, its leader and its followers.
async fn start(node_count: u16) -> (Cluster, NodeId, Vec<NodeId>) {
    let mut cluster = Cluster::start(ClusterOptions::new(node_count)).await;
    sleep(Duration::from_secs(1)).await;
    cluster.put("key", "value").await;
    let leader = cluster.leader().await;
    let followers = cluster.followers(leader);
    (cluster, leader, followers)
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_process_ended_is_replaced_before_any_election_timeout() {
    for node_count in [3, 5] {
        let (mut cluster, leader, followers) = start(node_count).await;
        // The follower with the first turn lacks an entry, so it cannot win.
        cluster.network.isolate(&followers[followers.len() - 1..]);
        cluster.put("key", "newer").await;
        cluster.crash(leader);
        cluster.network.heal();
        let crashed = Instant::now();
        for follower in followers {
            cluster.network.report_end(follower, leader);
        }
        cluster.put("after", "value").await;
        assert!(crashed.elapsed() < Timing::default().election_min);
        let leader = cluster.leader().await;
        assert_eq!(cluster.read(leader, "key").unwrap(), "newer");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_does_not_wait_out_the_turn_of_one_that_lacks_entries() {
    let (mut cluster, leader, followers) = start(3).await;
    cluster.network.isolate(&followers[1..]);
    cluster.put("key", "newer").await;
    cluster.crash(leader);
    cluster.network.heal();
    for follower in &followers {
        cluster.network.report_end(*follower, leader);
    }
    sleep(Timing::default().heartbeat / 5).await;
    assert_eq!(cluster.status(followers[0]).role, Role::Leader);
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_replaced_after_the_lease_and_before_the_timer_of_openraft() {
    let (mut cluster, leader, _) = start(3).await;
    cluster.crash(leader);
    let (crashed, timing) = (Instant::now(), Timing::default());
    cluster.put("after", "value").await;
    let expected = timing.election_max..timing.election_max + timing.election_min;
    let elapsed = crashed.elapsed();
    assert!(expected.contains(&elapsed), "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_wrong_report_does_not_unseat_a_leader_that_a_majority_hears() {
    let (cluster, leader, followers) = start(3).await;
    let term = cluster.status(leader).term;
    cluster.network.report_end(followers[0], leader);
    sleep(Duration::from_secs(2)).await;
    // That follower's lease has ended. It must still refuse the other one, which hears no leader.
    let deaf = followers[1];
    cluster
        .network
        .lose(move |message| (message.from, message.to) == (leader, deaf));
    sleep(Duration::from_secs(5)).await;
    for status in cluster.statuses() {
        assert_eq!(status.term, term);
    }
}
