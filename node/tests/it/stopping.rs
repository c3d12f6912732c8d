//! A graceful shutdown leaves no write with an unknown outcome.

use kelp_wire::{FEATURE_STOP_NOTICE, Hello, Request, Status};

use crate::cluster::TestCluster;
use crate::counting::{COUNTER, Counting};
use crate::raw::{self, RawConnection};

#[test]
fn only_a_client_that_asked_for_it_gets_the_stop_notice() {
    let mut cluster = TestCluster::start(1);
    let connections = [0, FEATURE_STOP_NOTICE].map(|features| {
        let mut connection = RawConnection::open(&cluster.nodes[0].member.client);
        let hello = Hello {
            features,
            ..Hello::default()
        };
        let reply = connection.ask(&raw::request(1, &Request::Hello(hello)));
        assert_eq!(reply.status, Status::Ok);
        connection
    });
    cluster.stop(0);
    let last = connections.map(|mut connection| {
        let replies = connection.rest().into_iter();
        let replies = replies.map(|reply| (reply.id, reply.status));
        replies.collect::<Vec<_>>()
    });
    assert_eq!(last, [vec![], vec![(0, Status::Unavailable)]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn writes_without_a_session_survive_a_rolling_restart() {
    let mut cluster = TestCluster::start(3);
    let counting = Counting::start((0..8).map(|_| cluster.client_of(0..3, false)));
    for at in 0..3 {
        // A linearizable read shows that each node has caught up.
        for at in 0..3 {
            let read = cluster.client(at).get(COUNTER).await;
            read.expect("served");
        }
        counting.continues();
        cluster.restart(at);
    }
    let count = counting.finish().await;
    let sum = cluster.client(0).get(COUNTER).await;
    let sum = sum.expect("served").expect("written").value;
    assert_eq!(sum, count.to_string());
}
