//! Replies to writes that no majority has confirmed.

use super::*;

/// Increments a key, retrying without a leader, and returns the sum. Counts unknown outcomes.
fn increment(address: &str, in_doubt: &mut usize) -> usize {
    eventually(|| {
        let reply = Wire::open(address).ask("INCR n");
        *in_doubt += usize::from(reply.starts_with("-INDOUBT"));
        reply.strip_prefix(':')?.parse().ok()
    })
}

#[test]
fn a_write_that_was_answered_as_not_executed_is_never_executed() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let address = cluster.nodes[leader].resp.clone();
    let mut in_doubt = 0;
    let before = increment(&address, &mut in_doubt);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.kill(other);
    }
    let mut wire = Wire::open(&address);
    wire.send(&encode(&[b"INCR", b"n"]).repeat(20));
    for _ in 0..20 {
        let reply = wire.next().expect("every command has a reply");
        let code = reply.split(' ').next().unwrap_or_default();
        assert!(
            ["-INDOUBT", "-CLUSTERDOWN", "-TRYAGAIN"].contains(&code),
            "{reply}"
        );
        in_doubt += usize::from(code == "-INDOUBT");
    }
    cluster.start_node(others[0]);
    // A node's writes execute in order, so this one follows all the others.
    let after = increment(&address, &mut in_doubt);
    assert!(
        (1..=1 + in_doubt).contains(&(after - before)),
        "{before} {in_doubt} {after}"
    );
}
