//! A node whose apply or whose disk reads are stuck, as its clients and operators see it.

use std::time::Duration;

use kelp_node::administration::AccessRequest;
use kelp_wire::{ReadOptions, Request, Scan, Status, Watch};

use super::*;
use crate::cluster::{eventually, wait_until};
use crate::raw::{self, RawConnection, until_readyz};

const DEADLINE: Option<Duration> = Some(Duration::from_millis(300));

/// Fails instead of waiting for ever.
async fn in_time<T>(work: impl Future<Output = T>) -> T {
    let work = tokio::time::timeout(Duration::from_secs(30), work);
    work.await.expect("a deadline fires")
}

/// The status of one request on a new connection to the client port.
async fn status_of(address: &str, request: &Request<'_>) -> Status {
    let mut connection = RawConnection::open(address).await;
    connection.send(&raw::hello()).await;
    let hello = connection.next().await.expect("a reply");
    assert_eq!(hello.status, Status::Ok);
    connection.send(&raw::request(2, request)).await;
    in_time(connection.next()).await.expect("a reply").status
}

fn read_options() -> ReadOptions {
    ReadOptions {
        deadline: DEADLINE,
        ..ReadOptions::default()
    }
}

/// A subscribed, a tracking and a blocked client.
async fn waiting_clients(address: &str) -> Vec<Wire> {
    let mut wires = Vec::new();
    for (lines, replies) in [
        ("SUBSCRIBE c", "[subscribe c :1]"),
        ("CLIENT TRACKING ON; GET k", "OK; nil"),
        ("PING; BLPOP q 0", "PONG"),
    ] {
        let mut wire = Wire::open(address).await;
        wire.check(lines, replies).await;
        wires.push(wire);
    }
    let mut observer = Wire::open(address).await;
    observer.until("CLIENT LIST", "flags=b").await;
    wires
}

#[test]
fn a_follower_whose_apply_is_stuck_refuses_reads_is_not_ready_and_closes_waiting_clients() {
    let mut cluster = TestCluster::start(3);
    let at = (cluster.wait_for_leader() + 1) % 3;
    let executor = cluster.restart_holdable(at);
    runtime().block_on(async {
        let mut wires = wires(&cluster).await;
        let (node, member) = (&cluster.nodes[at], &cluster.nodes[at].member);
        until_readyz(&member.http, 200, "ok").await;
        let waiting = waiting_clients(&node.resp).await;
        executor.hold_apply();
        wires[(at + 1) % 3].check("SET k v", "OK").await;

        let get = Request::Get {
            database: 0,
            key: b"k",
            without_value: false,
            options: read_options(),
        };
        let watch = Request::Watch(Watch {
            key: b"k",
            deadline: DEADLINE,
            ..Watch::default()
        });
        for request in [get, watch] {
            let status = status_of(&member.client, &request).await;
            assert_eq!(status, Status::Unavailable, "{request:?}");
        }
        for line in ["GET k", "EVAL return(1) 0"] {
            let reply = in_time(wires[at].ask(line)).await;
            assert!(reply.starts_with("-TRYAGAIN"), "{line}: {reply}");
        }
        until_readyz(&member.http, 503, "has stopped applying").await;
        let client = cluster.client(at);
        let report = tokio::time::timeout(Duration::from_secs(5), client.status());
        let report = report.await.expect("a stuck node reports").unwrap();
        assert!(report.contains(r#""behind":"has stopped"#), "{report}");
        for mut wire in waiting {
            assert_eq!(in_time(wire.next()).await, None);
        }

        executor.release();
        until_readyz(&member.http, 200, "ok").await;
        wires[at].check("GET k", "v").await;
    });
}

#[test]
fn reads_that_wait_for_the_disk_are_refused_at_their_deadline() {
    let mut cluster = TestCluster::configured(1, |options| options.small_tables = true);
    let executor = cluster.restart_holdable(0);
    runtime().block_on(async {
        let node = &cluster.nodes[0];
        let mut wire = Wire::open(&node.resp).await;
        wire.until("SET k v", "OK").await;
        executor.hold_blocking_work();
        let scan = Request::Scan(Scan {
            options: read_options(),
            ..Scan::default()
        });
        // It is served from memory until the key is flushed.
        wait_until(async || status_of(&node.member.client, &scan).await == Status::Unavailable)
            .await;
        // More than a connection passes to the disk at a time.
        wire.start(&["KEYS *"; 10].join("; ")).await;
        for _ in 0..10 {
            let reply = in_time(wire.next()).await.unwrap();
            assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
        }
        executor.release();
        wire.check("KEYS *; PING", "[k]; PONG").await;
    });
}

#[test]
fn backup_steps_and_audit_pages_that_wait_for_the_disk_are_refused_in_time() {
    let mut cluster = TestCluster::start(1);
    let executor = cluster.restart_holdable(0);
    runtime().block_on(async {
        let (client, address) = (cluster.client(0), &cluster.nodes[0].member.client);
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        wire.until("SET k v", "OK").await;
        let begun = eventually(async || client.backup_step("\"begin\"").await.ok()).await;
        let copy = u64::from_be_bytes(*begun.first_chunk().unwrap());
        let step = serde_json::json!({"read": {"copy": copy, "file": 0, "offset": 0}});
        let step = step.to_string();
        let read = |deadline| Request::Backup {
            step: step.as_bytes(),
            deadline,
        };
        let page = AccessRequest::Audit {
            first: 0,
            last_count: None,
        };
        let page = page.encode();
        let audit = Request::Members {
            change: page.as_bytes(),
            deadline: None,
        };
        for request in [&read(None), &audit] {
            assert_eq!(status_of(address, request).await, Status::Ok);
        }
        executor.hold_blocking_work();
        for request in [&read(DEADLINE), &audit] {
            assert_eq!(status_of(address, request).await, Status::Unavailable);
        }
        executor.release();
    });
}
