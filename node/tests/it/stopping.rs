//! A graceful shutdown leaves no write with an unknown outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kelp_wire::{FEATURE_STOP_NOTICE, Hello, Request, Status};
use tokio::task::JoinSet;

use crate::cluster::{TestCluster, runtime, wait_until};
use crate::raw::{self, RawConnection};

#[test]
fn only_a_client_that_asked_for_it_gets_the_stop_notice() {
    let mut cluster = TestCluster::start(1);
    let runtime = runtime();
    let connections = [0, FEATURE_STOP_NOTICE].map(|features| {
        runtime.block_on(async {
            let mut connection = RawConnection::open(&cluster.nodes[0].member.client).await;
            let hello = Hello {
                features,
                ..Hello::default()
            };
            connection
                .send(&raw::request(1, &Request::Hello(hello)))
                .await;
            assert_eq!(connection.next().await.expect("a reply").status, Status::Ok);
            connection
        })
    });
    cluster.stop(0);
    let last = connections.map(|mut connection| {
        let replies = runtime.block_on(connection.rest()).into_iter();
        let replies = replies.map(|reply| (reply.id, reply.status));
        replies.collect::<Vec<_>>()
    });
    assert_eq!(last, [vec![], vec![(0, Status::Unavailable)]]);
}

#[test]
fn writes_without_a_session_survive_a_rolling_restart() {
    let mut cluster = TestCluster::start(3);
    let runtime = runtime();
    let acknowledged = Arc::new(AtomicI64::new(0));
    let is_over = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for _ in 0..8 {
        let client = cluster.client_of(0..3, false);
        let (acknowledged, is_over) = (Arc::clone(&acknowledged), Arc::clone(&is_over));
        let writer = async move {
            while !is_over.load(Ordering::Relaxed) {
                client.increment("sum", 1).await?;
                acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Ok::<_, kelp_client::ClientError>(())
        };
        writers.spawn_on(writer, runtime.handle());
    }
    for at in 0..3 {
        let before = acknowledged.load(Ordering::Relaxed);
        runtime.block_on(async {
            // A linearizable read shows that each node has caught up.
            for at in 0..3 {
                let read = cluster.client(at).get("sum").await;
                read.expect("served");
            }
            let writes_continue = || acknowledged.load(Ordering::Relaxed) > before + 16;
            wait_until(async || writes_continue()).await;
        });
        cluster.stop(at);
        cluster.start_node(at);
    }
    is_over.store(true, Ordering::Relaxed);
    runtime.block_on(async {
        for result in writers.join_all().await {
            result.expect("each write is acknowledged");
        }
        let sum = cluster.client(0).get("sum").await;
        let sum = sum.expect("served").expect("written").value;
        assert_eq!(sum, acknowledged.load(Ordering::Relaxed).to_string());
    });
}
