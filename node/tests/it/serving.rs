//! Any node serves, whatever happens to the others.

use std::thread;
use std::time::{Duration, Instant};

use kelp_admin::status_report::ReportedRole;
use kelp_client::{Executed, RequestOptions, ScanOptions, ScanRange};
use kelp_wire::Status;

use crate::cluster::{TIMEOUT, TestCluster, eventually_async};
use crate::raw::{self, RawConnection};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_write_through_any_node_is_read_through_every_node() {
    let cluster = TestCluster::start(3);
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
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_scan_pages_through_a_range_in_both_directions() {
    let cluster = TestCluster::start(3);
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
    let directions = |range: ScanRange| [(range.clone(), false), (range, true)];
    for (range, reverse) in ranges.into_iter().flat_map(directions) {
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
            found.extend(page.records.into_iter().map(|record| record.key));
        }
        if reverse {
            found.reverse();
        }
        assert_eq!(found, keys, "reverse: {reverse}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn writes_are_refused_without_a_majority_and_resume_with_it() {
    let mut cluster = TestCluster::start(3);
    cluster.stop(0);
    cluster.stop(1);
    let brief = RequestOptions {
        timeout: Some(Duration::from_secs(5)),
        ..RequestOptions::default()
    };
    let refused = eventually_async(async || {
        let error = cluster.client(2).put_with("k", "v", &brief).await.err()?;
        (error.executed() == Executed::No).then(|| error.to_string())
    })
    .await;
    assert!(
        refused.contains("n1") && refused.contains("n2"),
        "the missing voters are named: {refused}"
    );

    cluster.start_node(1);
    let written = cluster.client(2).put("k", "after").await;
    written.expect("two of three suffice");
    let found = cluster.client(1).get("k").await.expect("served");
    assert_eq!(found.expect("there").value, "after");
}

/// Sends the same request again and again, until the answer is that there is no leader.
fn ask_until_leaderless(address: &str, frame: &[u8]) -> thread::JoinHandle<()> {
    let (mut connection, frame) = (RawConnection::greeted(address), frame.to_vec());
    thread::spawn(move || while connection.ask(&frame).status != Status::NoLeader {})
}

/// Reads may wait for writes in flight, which never complete without a majority.
#[test]
fn reads_beside_writes_are_refused_long_before_their_deadline_without_a_majority() {
    const READERS: usize = 8;
    let mut cluster = TestCluster::start(3);
    let address = cluster.nodes[2].member.client.clone();
    let get = raw::request(2, &raw::get_request(b"k", Some(Duration::from_mins(1))));
    let put = raw::put(2, b"k", b"v");
    let _writers = [(); READERS].map(|()| ask_until_leaderless(&address, &put));
    let readers = [(); READERS].map(|()| ask_until_leaderless(&address, &get));
    // Meanwhile each of them gets a request in flight.
    cluster.put_often(2, "k", 20);
    cluster.kill(0);
    cluster.kill(1);
    let started = Instant::now();
    for reader in readers {
        reader.join().unwrap();
    }
    assert!(started.elapsed() < TIMEOUT, "a read has waited too long");
}

#[test]
fn a_leader_transfers_leadership_before_it_stops() {
    let mut cluster = TestCluster::start(2);
    let leader = cluster.wait_for_leader();
    let other = 1 - leader;
    cluster.stop(leader);
    // An election needs the stopped node's vote, so the transfer happened before it stopped.
    let report = cluster.report(other);
    assert_eq!(report.expect("it runs").role, ReportedRole::Leader);
}
