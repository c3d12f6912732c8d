//! What clients see of a stall with `resp_outage = "reconnect"`, and the role of a node in it.

use kelp_node::node::RespOutage;

use super::*;

fn reconnecting() -> ClusterOptions {
    ClusterOptions::with(|options| options.resp_outage = RespOutage::Reconnect)
}

#[test]
fn commands_wait_for_a_slow_leader_and_an_unknown_outcome_closes_the_connection() {
    let (cluster, mut wire) = alone_with(reconnecting());
    let address = &cluster.nodes[0].resp;
    let mut other = Wire::open(address);
    wire.until("RPUSH l a", ":1");
    let held = cluster.nodes[0].disk.syncs.hold();
    wire.start("INCR n; GET n");
    other.start("BLMOVE l m LEFT LEFT 0");
    // Longer than a reply may take with `errors`.
    thread::sleep(Duration::from_secs(3));
    drop(held);
    wire.expect(":1; 1");
    other.expect("a");

    other.check("SUBSCRIBE c", "[subscribe c :1]");
    let held = cluster.nodes[0].disk.syncs.hold();
    wire.start("PING; INCR n; ECHO late; PUBLISH c behind");
    let replies = wire.rest();
    // It is not sent if a write of the node itself is ahead of it.
    let is_refused = |reply: &String| reply.starts_with("-LOADING ");
    assert!(
        replies == ["PONG"] || is_refused(&replies[1]),
        "{replies:?}"
    );
    let closed = metrics::failures(&cluster.nodes[0].member.http, &["outcome_unknown"]);
    assert_eq!(closed, u64::from(replies == ["PONG"]), "{replies:?}");
    drop(held);
    Wire::open(address).check("PUBLISH c after", ":1");
    other.expect("[message c after]");
}

#[test]
fn without_a_leader_commands_get_loading_and_nothing_behind_them_runs() {
    let mut cluster = TestCluster::start_with(3, reconnecting());
    let [mut wire, ..] = wires(&cluster);
    let address = cluster.nodes[0].resp.clone();
    cluster.kill(1);
    cluster.kill(2);
    wire.until("GET k", "voters do not answer");
    for line in [
        "GET k",
        "SET k v",
        "LPOP l",
        "BRPOP l 0",
        "EVAL return 0",
        "CONFIG SET maxmemory 1",
    ] {
        wire.check_start(line, "-LOADING ");
        wire.check("PING", "PONG");
    }
    let mut piped = Wire::open(&address);
    piped.send(b"SET k v\r\nPUBLISH c m\r\nCLIENT SETNAME n\r\nINCR n\r\nINC");
    for _ in 0..4 {
        // It is surely not executed.
        piped.expect_start("-LOADING ");
    }
    // The pipeline continues while the leader returns, with a command always incomplete.
    let rest = thread::spawn(move || {
        loop {
            piped.send(b"R n\r\nINC");
            match piped.next() {
                Some(reply) => assert!(reply.starts_with("-LOADING "), "{reply}"),
                None => return,
            }
            thread::sleep(Duration::from_millis(10));
        }
    });
    cluster.start_node(1);
    rest.join().expect("no command of it has run");
    wire.until("EXISTS k n", ":0");
    wire.check("INCR n", ":1");
}

#[test]
fn the_errors_of_a_script_are_not_those_of_an_outage() {
    let (_cluster, mut wire) = alone_with(reconnecting());
    wire.until("RPUSH l a", ":1");
    let script = "EVAL redis.call('incr','n');return{err='INDOUBT\\32own'} 0";
    let lines = format!("{script}; {script}; GET n");
    wire.check(&lines, "-INDOUBT own; -INDOUBT own; 2");
}

#[test]
fn a_node_that_cannot_serve_is_no_master() {
    let mut cluster = TestCluster::start(3);
    let [mut wire, ..] = wires(&cluster);
    let mut becomes = |role: &str| {
        wait_until(|| {
            let (info, own) = (wire.ask("INFO"), wire.ask("ROLE"));
            let is_in_info = info.contains(&format!("\r\nrole:{role}\r\n"));
            is_in_info && own.starts_with(&format!("[\"{role}\""))
        });
    };
    becomes("master");
    cluster.kill(1);
    cluster.kill(2);
    becomes("slave");
    cluster.start_node(1);
    becomes("master");
}
