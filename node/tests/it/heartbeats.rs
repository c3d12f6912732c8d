//! Heartbeats of real nodes over loopback.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use kelp_admin::status_report::{ReportedHeartbeat, ReportedRole};
use kelp_server::node::TelemetryMode;
use kelp_test_kit::Metrics;

use crate::cluster::{TestCluster, wait_until};

/// Waits until all peer heartbeats in a node's report match the predicate.
fn heard(
    cluster: &TestCluster,
    at: usize,
    is_wanted: impl Fn(&ReportedHeartbeat) -> bool,
) -> Vec<ReportedHeartbeat> {
    let report = cluster.report_when(at, |report| {
        let heartbeats = &report.heartbeats;
        heartbeats.iter().all(&is_wanted) && heartbeats.len() + 1 == cluster.nodes.len()
    });
    report.heartbeats
}

fn arrives(heartbeat: &ReportedHeartbeat) -> bool {
    heartbeat.state == "arriving" && heartbeat.round_trip_us.is_some()
}

#[test]
fn three_nodes_hear_each_other_and_say_so() {
    let mut cluster = TestCluster::start(3);
    for at in 0..3 {
        let heartbeats = heard(&cluster, at, arrives);
        for heartbeat in heartbeats {
            assert!(heartbeat.age_ms.is_some(), "{heartbeat:?}");
            assert!(heartbeat.clock_offset_ms.is_some(), "{heartbeat:?}");
            assert_eq!(
                heartbeat.version.as_deref(),
                Some(env!("CARGO_PKG_VERSION"))
            );
            assert!(heartbeat.memory_bytes.is_none_or(|bytes| bytes > 1 << 20));
        }
    }
    let leader = cluster.wait_for_leader();
    let leader_id = cluster.nodes[leader].id.get();
    let of_leader = heard(&cluster, (leader + 1) % 3, |heartbeat| {
        (heartbeat.role == Some(ReportedRole::Leader)) == (heartbeat.peer == leader_id)
    });
    assert!(of_leader.iter().all(|heartbeat| heartbeat.term >= Some(1)));
    let page = Metrics::scrape_blocking(&cluster.nodes[leader].member.http).unwrap();
    let other = cluster.nodes[(leader + 1) % 3].id;
    for name in ["age_seconds", "round_trip_seconds", "lost_ratio"] {
        let name = format!("kelp_heartbeat_{name}{{peer=\"{other}\"}}");
        assert!(page.value(&name).is_some(), "{name}");
    }
    // A restarted node has a new boot and new connections.
    cluster.kill((leader + 1) % 3);
    cluster.report_when(leader, |report| {
        let gone = |heartbeat: &&ReportedHeartbeat| heartbeat.state == "missing";
        report.heartbeats.iter().filter(gone).count() == 1
    });
    cluster.start_node((leader + 1) % 3);
    for at in 0..3 {
        heard(&cluster, at, arrives);
    }
}

#[test]
fn a_cluster_whose_udp_is_blocked_serves_and_says_so() {
    let cluster = TestCluster::configured(3, |options| options.udp_blocked = true);
    for at in 0..3 {
        cluster.put(at, &format!("key{at}"));
    }
    for at in 0..3 {
        heard(&cluster, at, |heartbeat| heartbeat.state == "blocked");
    }
    for node in &cluster.nodes {
        node.transport.block_udp(false);
    }
    for at in 0..3 {
        heard(&cluster, at, arrives);
    }
}

#[test]
fn telemetry_is_accepted_and_garbage_is_counted() {
    let cluster = TestCluster::configured(1, |options| options.telemetry = TelemetryMode::Local);
    let member = &cluster.nodes[0].member;
    let target: SocketAddr = member.peer.parse().expect("an address");
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port is free");
    wait_until(|| {
        for datagram in [
            &b"\xa1\x05\x00\x0dqueue.depth=3"[..],
            b"\xa1\x06\x00\x00",
            b"noise",
        ] {
            socket.send_to(datagram, target).expect("it leaves");
        }
        std::thread::sleep(Duration::from_millis(20));
        let page = Metrics::scrape_blocking(&member.http).unwrap();
        let value = page.value("kelp_telemetry_value{name=\"queue.depth\"}");
        let refused = page.value("kelp_heartbeat_refused_total{reason=\"malformed\"}");
        value == Some(3.0) && refused >= Some(2.0)
    });
}
