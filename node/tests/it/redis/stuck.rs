//! A node whose apply or whose disk reads are stuck, as its clients and operators see it.

use std::time::Instant;

use kelp_server::node::RespOutage::Errors;
use kelp_wire::{ReadOptions, Request, Scan, Status, Watch};

use super::*;
use crate::access;
use crate::cluster::TIMEOUT;
use crate::raw::{self, RawConnection, until_readyz};

const DEADLINE: Option<Duration> = Some(Duration::from_millis(300));

/// The status of one request on a new connection to the client port. Fails if only the longest
/// deadline ends the wait.
fn status_of(address: &str, request: &Request<'_>) -> Status {
    let (mut connection, started) = (RawConnection::greeted(address), Instant::now());
    let reply = connection.ask(&raw::request(2, request));
    assert!(started.elapsed() < TIMEOUT, "no deadline has fired");
    reply.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_follower_whose_apply_is_stuck_refuses_reads_and_reports_it() {
    let mut cluster = TestCluster::configured(3, |options| options.resp_outage = Errors);
    let [_, at, _] = cluster.roles();
    let executor = cluster.restart_holdable(at);
    let mut wires = wires(&cluster);
    let member = &cluster.nodes[at].member;
    until_readyz(&member.http, 200, "ok");
    executor.hold_apply();
    wires[(at + 1) % 3].check("SET k v", "OK");

    let get = raw::get_request(b"k", DEADLINE);
    let watch = Request::Watch(Watch {
        key: b"k",
        deadline: DEADLINE,
        ..Watch::default()
    });
    for request in [get, watch] {
        let status = status_of(&member.client, &request);
        assert_eq!(status, Status::Unavailable, "{request:?}");
    }
    until_readyz(&member.http, 503, "has stopped applying");
    let client = cluster.client(at);
    let report = tokio::time::timeout(Duration::from_secs(5), client.status());
    let report = report.await.expect("a stuck node reports").unwrap();
    assert!(report.contains(r#""behind":"has stopped"#), "{report}");

    executor.release();
    until_readyz(&member.http, 200, "ok");
    wires[at].check("GET k", "v");
}

#[test]
fn a_scan_that_waits_for_the_disk_is_refused_at_its_deadline() {
    let mut cluster = TestCluster::configured(1, |options| options.small_tables = true);
    let executor = cluster.restart_holdable(0);
    let node = &cluster.nodes[0];
    let mut wire = Wire::open(&node.resp);
    wire.until("SET k v", "OK");
    executor.hold_blocking_work();
    let scan = Request::Scan(Scan {
        options: ReadOptions {
            deadline: DEADLINE,
            ..ReadOptions::default()
        },
        ..Scan::default()
    });
    // It is served from memory until the key is flushed.
    wait_until(|| status_of(&node.member.client, &scan) == Status::Unavailable);
    executor.release();
}

#[test]
fn backup_steps_and_audit_pages_that_wait_for_the_disk_are_refused_in_time() {
    let mut cluster = TestCluster::start(1);
    let executor = cluster.restart_holdable(0);
    let address = &cluster.nodes[0].member.client;
    let mut wire = cluster.wire(0);
    wire.until("SET k v", "OK");
    let begun = eventually(|| block_on(cluster.client(0).backup_step("\"begin\"")).ok());
    let copy = u64::from_be_bytes(*begun.first_chunk().unwrap());
    let step = serde_json::json!({"read": {"copy": copy, "file": 0, "offset": 0}});
    let step = step.to_string();
    let read = |deadline| Request::Backup {
        step: step.as_bytes(),
        deadline,
    };
    let page = access::audit().encode();
    let audit = access::members(&page);
    for request in [&read(None), &audit] {
        assert_eq!(status_of(address, request), Status::Ok);
    }
    executor.hold_blocking_work();
    for request in [&read(DEADLINE), &audit] {
        assert_eq!(status_of(address, request), Status::Unavailable);
    }
    executor.release();
}
