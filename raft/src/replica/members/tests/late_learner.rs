//! Learners that acknowledge late while the log grows.

use super::*;
use crate::rpc::bus::PeerClass;
use crate::testing::Verdict;

/// Whether a learner whose entries arrive `delay` late votes after 4 s of steady writes.
async fn votes_under_load(delay: Duration, write_pause: Duration) -> bool {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    cluster.put("before", "1").await;
    change(&cluster, add(2)).await.unwrap();
    cluster.network.apply(Verdict::Delay(delay), |message| {
        message.to == node(2) && message.class == PeerClass::Append
    });
    cluster.join(node(2)).await;
    let until = tokio::time::Instant::now() + Duration::from_secs(4);
    while tokio::time::Instant::now() < until {
        cluster.put("key", "value").await;
        if cluster.raft(node(1)).status().members[&node(2)].voter {
            return true;
        }
        tokio::time::sleep(write_pause).await;
    }
    false
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_is_many_entries_but_little_time_behind_votes() {
    assert!(votes_under_load(Duration::from_millis(100), Duration::from_millis(1)).await);
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_is_few_entries_but_much_time_behind_does_not_vote() {
    let delay = lag::LAG_MAX + Duration::from_millis(300);
    assert!(!votes_under_load(delay, Duration::from_millis(200)).await);
}
