//! Three nodes: any of them accepts any command, and a majority is required.

use super::*;

#[test]
fn any_node_counts_and_no_increment_is_lost_or_done_twice() {
    const INCREMENTS: usize = 100;
    let cluster = TestCluster::start(3);
    let mut wires = [0, 1, 2].map(|at| cluster.wire(at));
    for wire in &mut wires {
        wire.send(&encode(&[b"INCR", b"n"]).repeat(INCREMENTS));
    }
    for mut wire in wires {
        let mut last = 0;
        for _ in 0..INCREMENTS {
            let reply = wire.next().expect("a reply");
            let number = reply[1..].parse::<usize>().expect("a number");
            assert!(number > last, "{number} after {last}");
            last = number;
        }
    }
    let expected = format!("\"{}\"", 3 * INCREMENTS);
    for node in &cluster.nodes {
        let mut wire = Wire::open(&node.resp);
        assert_eq!(wire.ask("GET n"), expected);
    }
}

#[test]
fn without_a_majority_commands_are_refused_and_info_says_that_it_is_loading() {
    let mut cluster = TestCluster::start(3);
    cluster.kill(1);
    cluster.kill(2);
    let mut wire = cluster.wire(0);
    for line in ["SET k v", "GET k", "FLUSHDB", "SCAN 0"] {
        let reply = eventually(|| {
            let reply = wire.ask(line);
            reply.starts_with("-CLUSTERDOWN").then_some(reply)
        });
        assert!(reply.contains("2 of 3 voters do not answer"), "{reply}");
    }
    assert_eq!(wire.ask("PING"), "PONG");
    wire.check_part("INFO", "\r\nloading:1\r\n");
}
