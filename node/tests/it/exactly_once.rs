//! Retried writes are applied once, regardless of the outcome of earlier attempts.

use crate::cluster::TestCluster;
use crate::counting::{COUNTER, Counting};

/// Leaders that are killed while clients count; the others are a majority.
const KILLS: usize = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn additions_across_killed_leaders_and_broken_connections_are_each_counted_once() {
    let mut cluster = TestCluster::start(5);
    let counting = Counting::start((0..4).map(|_| cluster.client_of(0..5, true)));
    for _ in 0..KILLS {
        counting.continues();
        let leader = cluster.wait_for_leader();
        cluster.kill(leader);
    }
    let count = counting.finish().await;
    let sum = cluster.client_of(0..5, true).increment(COUNTER, 0).await;
    assert_eq!(sum.expect("served").value, count);
}
