//! Any node serves, whatever happens to the others.

use std::thread;
use std::time::{Duration, Instant};

use kelp_admin::status_report::ReportedRole;
use kelp_client::{ScanOptions, ScanRange};
use kelp_wire::Status;

use crate::cluster::{TIMEOUT, TestCluster};
use crate::raw::{self, RawConnection};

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
