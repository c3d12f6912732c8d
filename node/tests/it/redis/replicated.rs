//! Three nodes that take writes at the same time.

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
