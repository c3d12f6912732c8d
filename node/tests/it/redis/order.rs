//! Replies in the order of commands, and what a pipeline may rely on.

use super::*;

/// Commands in one pipeline; enough to span several entries.
const ROUNDS: usize = 300;

/// Writes and reads of one key in turn: each read sees the write before it and none after.
fn alternate(wire: &mut Wire) {
    let mut bytes = Vec::new();
    for round in 0..ROUNDS {
        let value = round.to_string();
        bytes.extend_from_slice(&encode(&[b"SET", b"k", value.as_bytes()]));
        bytes.extend_from_slice(&encode(&[b"GET", b"k"]));
        bytes.extend_from_slice(&encode(&[b"INCR", b"n"]));
        bytes.extend_from_slice(b"PING\r\n");
    }
    wire.send(&bytes);
    for round in 0..ROUNDS {
        let expected = [
            "OK",
            &format!("\"{round}\""),
            &format!(":{}", round + 1),
            "PONG",
        ];
        for expected in expected {
            assert_eq!(wire.next().as_deref(), Some(expected), "round {round}");
        }
    }
}

#[test]
fn a_pipeline_is_answered_in_order_on_the_leader_and_on_a_follower() {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    for at in [leader, (leader + 1) % 3] {
        let mut wire = cluster.wire(at);
        wire.check_start("DEL n k", ":");
        alternate(&mut wire);
    }
}

#[test]
fn many_keys_are_set_and_deleted_all_at_once() {
    let cluster = TestCluster::start(3);
    let mut wire = cluster.wire(0);
    let writer = thread::spawn(move || {
        for round in 0..200 {
            wire.check(&format!("MSET a {round} b {round} c {round}"), "OK");
            if round % 10 == 9 {
                assert_eq!(wire.ask("DEL a b c"), ":3");
            }
        }
    });
    let mut wire = cluster.wire(1);
    for _ in 0..200 {
        let reply = wire.ask("MGET a b c");
        let values: Vec<_> = reply.trim_matches(['[', ']']).split(' ').collect();
        assert!(values.iter().all(|value| *value == values[0]), "{reply}");
        let count = wire.ask("EXISTS a b c");
        assert!([":0", ":3"].contains(&count.as_str()), "{count}");
    }
    writer.join().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_binary_protocol_sees_the_same_keys() {
    let (cluster, mut wire) = alone();
    let client = cluster.client(0);
    assert_eq!(wire.ask("SET from-redis 1"), "OK");
    let found = client.get("from-redis").await.expect("read");
    assert_eq!(found.map(|found| found.value.to_vec()), Some(b"1".to_vec()));
    client.put("from-binary", "2").await.expect("executed");
    assert_eq!(wire.ask("INCR from-binary"), ":3");
    assert_eq!(wire.ask("SELECT 1"), "OK");
    assert_eq!(wire.ask("GET from-binary"), "nil");
}

#[test]
fn clearing_a_large_database_is_done_before_what_stands_behind_it() {
    const KEYS: usize = 25_000;
    let (_cluster, mut wire) = alone();
    let mut lines = Vec::new();
    for start in (0..KEYS).step_by(1_000) {
        let pairs = (start..start + 1_000).map(|key| format!("key:{key} v"));
        lines.push(format!("MSET {}", pairs.collect::<Vec<_>>().join(" ")));
    }
    lines.push("DBSIZE; FLUSHDB; DBSIZE; SET k v; DBSIZE".to_owned());
    let replies = format!("{}:{KEYS}; OK; :0; OK; :1", "OK; ".repeat(KEYS / 1_000));
    wire.check(&lines.join("; "), &replies);
}
