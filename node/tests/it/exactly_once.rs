//! Retried writes are applied once, regardless of the outcome of earlier attempts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use crate::cluster::{TestCluster, runtime, wait_until};

/// Leaders that are killed while clients count; the others are a majority.
const KILLS: usize = 2;

#[test]
fn additions_across_killed_leaders_and_broken_connections_are_each_counted_once() {
    let mut cluster = TestCluster::start(5);
    let runtime = runtime();
    let (ended, counted) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicI64::new(0)),
    );
    let clients: Vec<_> = (0..4)
        .map(|_| {
            let client = cluster.client_of(0..5, true);
            let (ended, counted) = (Arc::clone(&ended), Arc::clone(&counted));
            runtime.spawn(async move {
                while !ended.load(Ordering::Relaxed) {
                    let added = client.increment("n", 1).await;
                    added.expect("another node knows what became of it");
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    for _ in 0..KILLS {
        let before = counted.load(Ordering::Relaxed);
        runtime.block_on(wait_until(async || {
            counted.load(Ordering::Relaxed) >= before + 20
        }));
        let leader = cluster.wait_for_leader();
        cluster.kill(leader);
    }
    ended.store(true, Ordering::Relaxed);
    runtime.block_on(async {
        for client in clients {
            client.await.expect("no addition failed");
        }
        let client = cluster.client_of(0..5, true);
        let sum = client.increment("n", 0).await;
        assert_eq!(sum.expect("served").value, counted.load(Ordering::Relaxed));
    });
}
