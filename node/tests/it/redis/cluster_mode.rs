//! The port for clients of Redis Cluster. Two of three nodes have one.

use super::*;

fn start() -> (TestCluster, [Wire; 2]) {
    let options = ClusterOptions::with(|options| options.cluster_port_count = 2);
    let cluster = TestCluster::start_with(3, options);
    let wires = [0, 1].map(|at| {
        let address = cluster.nodes[at].resp_cluster.expect("it has the port");
        let mut wire = Wire::open(&address.to_string());
        wire.until("CONFIG SET notify-keyspace-events KE$", "OK");
        wire.until("CLUSTER INFO", "cluster_size:2");
        wire
    });
    (cluster, wires)
}

#[test]
fn slots_are_divided_among_the_live_nodes() {
    let (mut cluster, [mut one, mut other]) = start();
    let port = cluster.nodes[1]
        .resp_cluster
        .expect("it has the port")
        .port();
    let (id, slots) = (other.ask("CLUSTER MYID"), one.ask("CLUSTER SLOTS"));
    assert!(
        slots.ends_with(&format!("[:8192 :16383 [\"127.0.0.1\" :{port} {id} []]]]")),
        "{slots}"
    );
    assert_eq!(other.ask("CLUSTER SLOTS"), slots);
    for (line, part) in [
        ("CLUSTER NODES", "myself,master - 0 0 1 connected 0-8191\n"),
        ("CLUSTER SHARDS", "\"slots\" [:0 :8191]"),
        ("INFO", "redis_mode:cluster\r\n"),
        ("INFO", "cluster_enabled:1\r\n"),
        ("HELLO", "\"mode\" \"cluster\""),
    ] {
        one.check_part(line, part);
    }
    one.check(
        "READONLY; READWRITE; ASKING; SELECT 0; SELECT 1",
        "OK; OK; OK; OK; -ERR SELECT is not allowed in cluster mode",
    );
    let mut ordinary = cluster.wire(0);
    for line in ["CLUSTER SLOTS", "READONLY", "ASKING"] {
        ordinary.check(line, "-ERR This instance has cluster support disabled");
    }
    cluster.stop(1);
    one.until("CLUSTER NODES", "connected 0-16383\n");
    cluster.start_node(1);
    one.until("CLUSTER NODES", "connected 8192-16383\n");
}

#[test]
fn a_node_takes_any_key_but_lists_and_notifies_only_its_own() {
    let (_cluster, [mut one, mut other]) = start();
    one.check(
        "CLUSTER KEYSLOT foo; CLUSTER KEYSLOT a{bar}{b}; CLUSTER KEYSLOT {}",
        ":12182; :5061; :15257",
    );
    one.check(
        "MSET foo 1 bar 2; SADD {bar}s m; MGET foo bar",
        "OK; :1; [1 2]",
    );
    one.check(
        "KEYS *; SCAN 0; DBSIZE",
        "[bar {bar}s]; [0 [bar {bar}s]]; :2",
    );
    other.check("KEYS *; SCAN 0; DBSIZE", "[foo]; [0 [foo]]; :1");
    one.check(
        "CLUSTER COUNTKEYSINSLOT 5061; CLUSTER GETKEYSINSLOT 5061 1; CLUSTER COUNTKEYSINSLOT 16384",
        ":2; [bar]; -ERR Invalid slot",
    );
    other.check(
        "CONFIG GET maxmemory; PSUBSCRIBE *",
        "[maxmemory 0]; [psubscribe * :1]",
    );
    one.check("SET bar 3; SET foo 4", "OK; OK");
    other.expect("[pmessage * __keyspace@0__:foo set]; [pmessage * __keyevent@0__:set foo]");
}

#[test]
fn each_node_takes_the_same_change_of_a_library() {
    let (cluster, mut wires) = start();
    let load = |wire: &mut Wire, result: u8| {
        let source =
            format!("#!lua name=l\nredis.register_function('f', function() return {result} end)");
        wire.send_words(&[b"FUNCTION", b"LOAD", source.as_bytes()]);
    };
    let exists = "-ERR Library 'l' already exists";
    let mut ordinary = cluster.wire(0);
    for wire in &mut wires {
        load(wire, 1);
        load(wire, 2);
        wire.expect(&format!("l; {exists}"));
    }
    load(&mut ordinary, 1);
    ordinary.expect(exists);
    for wire in &mut wires {
        wire.check(
            "FUNCTION DELETE l; FCALL f 0",
            "OK; -ERR Function not found",
        );
    }
    ordinary.check("FUNCTION DELETE l", "-ERR Library not found");
}
