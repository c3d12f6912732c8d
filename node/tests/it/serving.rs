//! Any node serves, whatever happens to the others.

use std::time::Duration;

use bytes::BytesMut;
use kelp_client::{Executed, RequestOptions, ScanOptions, ScanRange};
use kelp_node::status_report::ReportedRole;
use kelp_wire::{ReadOptions, Request, Status};
use tokio::task::JoinSet;

use crate::cluster::{TestCluster, eventually, runtime};
use crate::raw::{self, RawConnection};

#[test]
fn a_write_through_any_node_is_read_through_every_node() {
    let cluster = TestCluster::start(3);
    runtime().block_on(async {
        let clients = [0, 1, 2].map(|at| cluster.client(at));
        for (at, writer) in clients.iter().enumerate() {
            let key = format!("from-{at}");
            writer.put(&key, b"value").await.expect("executed");
            for (at, reader) in clients.iter().enumerate() {
                let found = reader.get(&key).await.expect("served");
                assert_eq!(found.expect("there").value, "value", "{key} through {at}");
            }
        }
        for (client, existed) in clients.iter().zip([true, false]) {
            let deleted = client.delete("from-1").await.expect("executed");
            assert_eq!(deleted.existed, existed);
        }
        assert_eq!(cluster.client(2).get("from-1").await.expect("served"), None);
    });
}

#[test]
fn a_scan_pages_through_a_range_in_both_directions() {
    let cluster = TestCluster::start(3);
    runtime().block_on(async {
        let client = cluster.client(1);
        let keys: Vec<String> = (0..50).map(|number| format!("p/{number:03}")).collect();
        for key in &keys {
            client.put(key, key).await.expect("executed");
        }
        client.put("a", "before").await.expect("executed");
        client.put("q", "behind").await.expect("executed");
        let ranges = [
            ScanRange::Prefix(b"p/".to_vec().into()),
            ScanRange::Between {
                start: b"p/".to_vec().into(),
                end: Some(b"p0".to_vec().into()),
            },
        ];
        for (range, reverse) in ranges
            .into_iter()
            .flat_map(|range| [(range.clone(), false), (range, true)])
        {
            let options = ScanOptions {
                range,
                reverse,
                page_records_max: Some(7),
                ..ScanOptions::default()
            };
            let mut scan = cluster.client(2).scan(options);
            let mut found = Vec::new();
            while let Some(page) = scan.next_page().await.expect("served") {
                assert!(page.records.len() <= 7);
                found.extend(
                    page.records
                        .into_iter()
                        .map(|record| String::from_utf8_lossy(&record.key).into_owned()),
                );
            }
            if reverse {
                found.reverse();
            }
            assert_eq!(found, keys, "reverse: {reverse}");
        }
    });
}

#[test]
fn writes_are_refused_without_a_majority_and_resume_with_it() {
    let mut cluster = TestCluster::start(3);
    let runtime = runtime();
    cluster.stop(0);
    cluster.stop(1);
    let brief = RequestOptions {
        timeout: Some(Duration::from_secs(5)),
        ..RequestOptions::default()
    };
    let refused = runtime.block_on(eventually(async || {
        let error = cluster.client(2).put_with("k", "v", &brief).await.err()?;
        (error.executed() == Executed::No).then(|| error.to_string())
    }));
    assert!(
        refused.contains("n1") && refused.contains("n2"),
        "the missing voters are named: {refused}"
    );

    cluster.start_node(1);
    runtime.block_on(async {
        cluster
            .client(2)
            .put("k", "after")
            .await
            .expect("two of three suffice");
        let found = cluster.client(1).get("k").await.expect("served");
        assert_eq!(found.expect("there").value, "after");
    });
}

/// Sends the same request again and again, until the answer is that there is no leader.
async fn ask_until_leaderless(address: String, frame: BytesMut) {
    let mut connection = RawConnection::open(&address).await;
    connection.send(&raw::hello()).await;
    connection.next().await.expect("the hello is answered");
    loop {
        connection.send(&frame).await;
        let reply = connection.next().await.expect("the connection stays");
        if reply.status == Status::NoLeader {
            return;
        }
    }
}

/// Reads may wait for writes in flight, which never complete without a majority.
#[test]
fn reads_beside_writes_are_refused_long_before_their_deadline_without_a_majority() {
    const READERS: usize = 8;
    let mut cluster = TestCluster::start(3);
    let runtime = runtime();
    let address = cluster.nodes[2].member.client.clone();
    let get = raw::request(
        2,
        &Request::Get {
            database: 0,
            key: b"k",
            without_value: false,
            options: ReadOptions {
                deadline: Some(Duration::from_mins(1)),
                ..ReadOptions::default()
            },
        },
    );
    let put = raw::put(2, b"k", b"v");
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        runtime.spawn(ask_until_leaderless(address.clone(), put.clone()));
        let reader = ask_until_leaderless(address.clone(), get.clone());
        readers.spawn_on(reader, runtime.handle());
    }
    runtime.block_on(async {
        for _ in 0..100 {
            cluster.client(2).put("k", "v").await.expect("executed");
        }
    });
    cluster.kill(0);
    cluster.kill(1);
    runtime.block_on(async {
        let all = async { while readers.join_next().await.is_some() {} };
        let refused = tokio::time::timeout(Duration::from_secs(30), all).await;
        refused.expect("nobody waits for the deadline");
    });
}

#[test]
fn a_leader_transfers_leadership_before_it_stops() {
    let mut cluster = TestCluster::start(2);
    let leader = cluster.wait_for_leader();
    let other = 1 - leader;
    cluster.stop(leader);
    // An election needs the stopped node's vote, so the transfer happened before it stopped.
    let report = runtime().block_on(cluster.report(other));
    assert_eq!(report.expect("it runs").role, ReportedRole::Leader);
}

#[test]
fn everything_survives_a_restart_of_all() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "k");
    cluster.stop_all();
    cluster.start_all();
    cluster.wait_for_leader();
    runtime().block_on(async {
        for at in 0..3 {
            let found = cluster.client(at).get("k").await.expect("served");
            assert_eq!(found.expect("there").value, "v");
        }
    });
}
