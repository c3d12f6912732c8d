//! Clients of both ports that together want more memory than the node's ceiling.

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use kelp_wire::Status;

use super::wire::encode;
use super::*;
use crate::cluster::{eventually, wait_until};
use crate::raw::{RawConnection, get, hello, metric};
use crate::terminal::program;

const CLOSED: &str = "kelp_memory_shortages_total{action=\"closed\"}";
const REPLIES: &str = "kelp_memory_used_bytes{use=\"replies\"}";

/// The smallest shares: 29 MiB for replies, 18 MiB for input and 7 MiB for subscribers. Below
/// 512 MiB a node ignores the resident memory, which here is that of all tests.
fn small_node(test: impl AsyncFnOnce(Wire, &str, &TestCluster)) {
    let options = ClusterOptions::with(|options| options.memory_bytes = Some(256 << 20));
    on_one(options, async |mut wire, cluster| {
        wire.until("SETRANGE big 8388607 v", ":8388608").await;
        wire.check("SET small 1", "OK").await;
        test(wire, &cluster.nodes[0].member.http, cluster).await;
    });
}

/// Connections that send `bytes` and read nothing.
async fn silent(count: usize, address: &str, bytes: &[u8]) -> Vec<RawConnection> {
    let mut connections = Vec::new();
    for _ in 0..count {
        let mut connection = RawConnection::open(address).await;
        connection.send(bytes).await;
        connections.push(connection);
    }
    connections
}

async fn wait_until_one_is_closed(http: &str) {
    wait_until(async || metric(http, CLOSED).await > 0).await;
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it measures a real process")]
fn a_process_stays_below_its_ceiling_with_slow_readers() {
    let kelp = program().with_variables(&[("KELP_MEMORY", "1GiB")]);
    let cluster = kelp.start_cluster(2);
    let node = cluster.node(1).unwrap();
    let (http, resp) = (&node.http, node.resp.as_ref().unwrap());
    runtime().block_on(async {
        assert_eq!(metric(http, "kelp_memory_limit_bytes").await, 512 << 20);

        let mut wire = Wire::open(resp).await;
        wire.until("SETRANGE big 8388607 v", ":8388608").await;
        let _readers = silent(100, resp, b"MGET big big\r\n").await;
        wait_until_one_is_closed(http).await;
        wire.until("STRLEN big", ":8388608").await;
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", node.pid.unwrap())).unwrap();
        let peak = status
            .split_once("VmHWM:")
            .unwrap()
            .1
            .split_whitespace()
            .next();
        let kibibytes: u64 = peak.unwrap().parse().unwrap();
        assert!(kibibytes < 512 << 10, "{kibibytes} KiB");
    });
}

#[test]
fn slow_readers_of_the_client_port_are_closed_and_small_gets_are_served() {
    small_node(async |_, http, cluster| {
        let address = &cluster.nodes[0].member.client;
        let _readers = silent(12, address, &[hello(), get(2, b"big")].concat()).await;
        let mut other = silent(1, address, &hello()).await.remove(0);
        other.next().await.unwrap();
        wait_until(async || {
            other.send(&get(2, b"small")).await;
            assert_eq!(other.next().await.unwrap().status, Status::Ok);
            assert!(metric(http, REPLIES).await < 40 << 20);
            metric(http, CLOSED).await > 0
        })
        .await;
        eventually(async || cluster.client(0).get("big").await.ok()).await;
    });
}

#[test]
fn a_read_that_can_never_fit_is_refused_and_a_smaller_one_is_answered() {
    small_node(async |mut wire, _, _| {
        let script = "EVAL return(redis.call('mget','big','big','big')) 0";
        for command in ["MGET big big big", script] {
            wire.check_start(command, "-OOM the request needs").await;
        }
        assert!(wire.ask("MGET big big").await.len() > 16 << 20);
    });
}

#[test]
fn large_requests_take_turns_and_all_succeed() {
    small_node(async |_, _, cluster| {
        // Its length is known only at its end.
        let key = vec![b'k'; 30_000];
        let words = [vec![&b"EXISTS"[..]], vec![&key[..]; 200]].concat();
        let command = encode(&words);
        let ask = async |_| {
            let mut wire = Wire::open(&cluster.nodes[0].resp).await;
            wire.send(&command).await;
            wire.expect(":0").await;
        };
        join_all((0..8).map(ask)).await;
    });
}

#[test]
fn half_sent_requests_are_closed_with_a_reason_when_others_need_their_memory() {
    small_node(async |mut wire, http, cluster| {
        let command = encode(&[b"SET", b"k", &vec![b'v'; 8 << 20]]);
        let address = &cluster.nodes[0].resp;
        let mut stuck = [Wire::open(address).await, Wire::open(address).await];
        for wire in &mut stuck {
            wire.send(&command[..20_000]).await;
        }
        let input = "kelp_memory_used_bytes{use=\"input\"}";
        wait_until(async || metric(http, input).await > 16 << 20).await;
        wire.send(&command).await;
        wire.expect("OK").await;
        let [one, other] = &mut stuck;
        let reply = tokio::select! {
            reply = one.next() => reply.unwrap(),
            reply = other.next() => reply.unwrap(),
        };
        assert!(reply.starts_with("-OOM this node closes"), "{reply}");
    });
}

#[test]
fn only_so_many_tls_connections_wait_for_memory_with_their_buffers() {
    let cluster = TestCluster::configured(1, |options| {
        options.memory_bytes = Some(256 << 20);
        options.logins = true;
    });
    runtime().block_on(async {
        // The share for input allows 460 of them.
        let mut wires = Vec::new();
        for _ in 0..500 {
            let mut wire = Wire::with_certificate(&cluster, 0, "admin").await;
            wire.until("PING", "PONG").await;
            wires.push(wire);
        }
        let command = encode(&[b"SET", b"k", &vec![b'v'; 8 << 20]]);
        for wire in &mut wires {
            wire.send(&command[..20_000]).await;
        }
        let mut replies: FuturesUnordered<_> = wires.iter_mut().map(Wire::next).collect();
        let is_refusal = |reply: &str| reply.starts_with("-OOM") && reply.contains("with TLS");
        while !is_refusal(&replies.next().await.expect("a refusal").unwrap()) {}
    });
}

#[test]
fn a_pipeline_that_is_larger_than_its_share_is_slowed_down() {
    small_node(async |mut wire, http, _| {
        let command = encode(&[b"EXISTS", &vec![b'k'; 30_000]]);
        wire.start("BLPOP queue 2").await;
        let mut most = 0;
        for _ in 0..15 {
            wire.send(&command.repeat(100)).await;
            most = most.max(metric(http, "kelp_resp_read_ahead_bytes").await);
        }
        assert!(most < 18 << 20, "{most} bytes were read ahead");
        wire.expect(&format!("nil{}", "; :0".repeat(1_500))).await;
    });
}

#[test]
fn a_message_counts_once_and_slow_subscribers_are_closed() {
    small_node(async |mut wire, http, cluster| {
        let _subscribers = silent(20, &cluster.nodes[0].resp, b"SUBSCRIBE c\r\n").await;
        wire.until("PUBLISH c m", ":20").await;
        let publish = encode(&[b"PUBLISH", b"c", &vec![b'm'; 200_000]]);
        for sent in 0..100 {
            wire.send(&publish).await;
            let receivers = wire.next().await.unwrap();
            assert!(sent > 32 || receivers == ":20", "{receivers} of {sent}");
        }
        assert!(metric(http, CLOSED).await > 0);
        let used = "kelp_memory_used_bytes{use=\"subscribers\"}";
        wait_until(async || metric(http, used).await == 0).await;
    });
}

#[test]
fn tracked_keys_are_invalidated_beyond_their_share() {
    small_node(async |mut wire, http, _| {
        wire.ask("HELLO 3").await;
        wire.check("CLIENT TRACKING ON", "OK").await;
        for number in 0..200 {
            wire.start(&format!("GET {number:030000}")).await;
            while wire.next().await.unwrap() != "nil" {}
        }
        let used = metric(http, "kelp_memory_used_bytes{use=\"tracking\"}").await;
        let share = metric(http, "kelp_memory_share_bytes{use=\"tracking\"}").await;
        assert!((share / 2..=share).contains(&used), "{used} of {share}");
    });
}
