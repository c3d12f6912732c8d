//! Clients of both ports that together want more memory than the node's ceiling.

use kelp_wire::Status;

use super::*;
use crate::raw::{RawConnection, get, hello, metric};
use crate::socket::Socket;
use crate::terminal::program;

const CLOSED: &str = "kelp_memory_shortages_total{action=\"closed\"}";
const REPLIES: &str = "kelp_memory_used_bytes{use=\"replies\"}";

/// The smallest shares: 29 MiB for replies, 18 MiB for input and 7 MiB for subscribers. Below
/// 512 MiB a node ignores the resident memory, which here is that of all tests.
fn small_node() -> (TestCluster, Wire) {
    let options = ClusterOptions::with(|options| options.memory_bytes = Some(256 << 20));
    let (cluster, mut wire) = alone_with(options);
    wire.until("SETRANGE big 8388607 v", ":8388608");
    wire.check("SET small 1", "OK");
    (cluster, wire)
}

/// Connections that send `bytes` and read nothing.
fn silent(count: usize, address: &str, bytes: &[u8]) -> Vec<RawConnection> {
    let mut connections = Vec::new();
    for _ in 0..count {
        let mut connection = RawConnection::open(address);
        connection.send(bytes);
        connections.push(connection);
    }
    connections
}

#[test]
fn a_process_stays_below_its_ceiling_with_slow_readers() {
    let kelp = program().with_variables(&[("KELP_MEMORY", "1GiB")]);
    let cluster = kelp.start_cluster(2);
    let node = cluster.node(1).unwrap();
    let (http, resp) = (&node.http, node.resp.as_ref().unwrap());
    assert_eq!(metric(http, "kelp_memory_limit_bytes"), 512 << 20);

    let mut wire = Wire::open(resp);
    wire.until("SETRANGE big 8388607 v", ":8388608");
    let _readers = silent(100, resp, b"MGET big big\r\n");
    wait_until(|| metric(http, CLOSED) > 0);
    wire.until("STRLEN big", ":8388608");
    let info = wire.ask("INFO memory");
    let (_, peak) = info.split_once("used_memory_peak:").unwrap();
    let bytes: u64 = peak.split_whitespace().next().unwrap().parse().unwrap();
    assert!(bytes < 512 << 20, "{bytes} bytes");
}

#[test]
fn slow_readers_of_the_client_port_are_closed_and_small_gets_are_served() {
    let (cluster, _wire) = small_node();
    let address = &cluster.nodes[0].member.client;
    let _readers = silent(12, address, &[hello(), get(2, b"big")].concat());
    let mut other = RawConnection::greeted(address);
    wait_until(|| {
        assert_eq!(other.ask(&get(2, b"small")).status, Status::Ok);
        assert!(cluster.metric(0, REPLIES) < 40 << 20);
        cluster.metric(0, CLOSED) > 0
    });
    eventually(|| block_on(cluster.client(0).get("big")).ok());
}

#[test]
fn a_read_that_can_never_fit_is_refused_and_a_smaller_one_is_answered() {
    let (_cluster, mut wire) = small_node();
    let script = "EVAL return(redis.call('mget','big','big','big')) 0";
    for command in ["MGET big big big", script] {
        wire.check_start(command, "-OOM the request needs");
    }
    assert!(wire.ask("MGET big big").len() > 16 << 20);
}

#[test]
fn large_requests_take_turns_and_all_succeed() {
    let (cluster, _wire) = small_node();
    // Its length is known only at its end.
    let key = vec![b'k'; 30_000];
    let words = [vec![&b"EXISTS"[..]], vec![&key[..]; 200]].concat();
    let command = encode(&words);
    let command = &command;
    thread::scope(|scope| {
        for mut wire in [(); 8].map(|()| cluster.wire(0)) {
            scope.spawn(move || {
                wire.send(command);
                wire.expect(":0");
            });
        }
    });
}

#[test]
fn half_sent_requests_are_closed_with_a_reason_when_others_need_their_memory() {
    let (cluster, mut wire) = small_node();
    let command = encode(&[b"SET", b"k", &vec![b'v'; 8 << 20]]);
    let address = &cluster.nodes[0].resp;
    let mut stuck = [Wire::open(address), Wire::open(address)];
    for wire in &mut stuck {
        wire.send(&command[..20_000]);
    }
    let input = "kelp_memory_used_bytes{use=\"input\"}";
    wait_until(|| cluster.metric(0, input) > 16 << 20);
    wire.send(&command);
    wire.expect("OK");
    let closed = eventually(|| stuck.iter().position(Wire::has_input));
    stuck[closed].expect_start("-OOM this node closes");
}

#[test]
fn only_so_many_tls_connections_wait_for_memory_with_their_buffers() {
    let cluster = TestCluster::configured(1, |options| {
        options.memory_bytes = Some(256 << 20);
        options.logins = true;
    });
    // The share for input allows 460 of them.
    let tls = cluster.client_tls(0, Some(&cluster.certificate("admin")));
    let mut wires = Vec::new();
    for _ in 0..500 {
        let mut wire = Wire::on(Socket::open(&cluster.nodes[0].resp).with_tls(&tls));
        wire.until("PING", "PONG");
        wires.push(wire);
    }
    let command = encode(&[b"SET", b"k", &vec![b'v'; 8 << 20]]);
    for wire in &mut wires {
        wire.send(&command[..20_000]);
    }
    let is_refusal = |reply: &str| reply.starts_with("-OOM") && reply.contains("with TLS");
    wait_until(|| {
        let mut answered = wires.extract_if(.., |wire| wire.has_input());
        answered.any(|mut wire| is_refusal(&wire.next().unwrap()))
    });
}

#[test]
fn a_pipeline_that_is_larger_than_its_share_is_slowed_down() {
    let (cluster, mut wire) = small_node();
    let command = encode(&[b"EXISTS", &vec![b'k'; 30_000]]);
    wire.start("BLPOP queue 2");
    let mut most = 0;
    for _ in 0..15 {
        wire.send(&command.repeat(100));
        most = most.max(cluster.metric(0, "kelp_resp_read_ahead_bytes"));
    }
    assert!(most < 18 << 20, "{most} bytes were read ahead");
    wire.expect(&format!("nil{}", "; :0".repeat(1_500)));
}

#[test]
fn a_message_counts_once_and_slow_subscribers_are_closed() {
    let (cluster, mut wire) = small_node();
    let _subscribers = silent(20, &cluster.nodes[0].resp, b"SUBSCRIBE c\r\n");
    wire.until("PUBLISH c m", ":20");
    let publish = encode(&[b"PUBLISH", b"c", &vec![b'm'; 200_000]]);
    for sent in 0..100 {
        wire.send(&publish);
        let receivers = wire.next().unwrap();
        assert!(sent > 32 || receivers == ":20", "{receivers} of {sent}");
    }
    assert!(cluster.metric(0, CLOSED) > 0);
    let used = "kelp_memory_used_bytes{use=\"subscribers\"}";
    wait_until(|| cluster.metric(0, used) == 0);
}

#[test]
fn tracked_keys_are_invalidated_beyond_their_share() {
    let (cluster, mut wire) = small_node();
    wire.ask("HELLO 3");
    wire.check("CLIENT TRACKING ON", "OK");
    for number in 0..200 {
        wire.start(&format!("GET {number:030000}"));
        while wire.next().unwrap() != "nil" {}
    }
    let used = cluster.metric(0, "kelp_memory_used_bytes{use=\"tracking\"}");
    let share = cluster.metric(0, "kelp_memory_share_bytes{use=\"tracking\"}");
    assert!((share / 2..=share).contains(&used), "{used} of {share}");
}
