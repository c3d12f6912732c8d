//! What clients see of a stall with `resp_outage = "reconnect"`, and the role of a node in it.

use std::time::Duration;

use kelp_node::node::RespOutage;

use super::*;
use crate::cluster::wait_until;

fn reconnecting() -> ClusterOptions {
    ClusterOptions::with(|options| options.resp_outage = RespOutage::Reconnect)
}

#[test]
fn commands_wait_for_a_slow_leader_and_an_unknown_outcome_closes_the_connection() {
    on_one(reconnecting(), async |mut wire, cluster| {
        let address = &cluster.nodes[0].resp;
        let mut other = Wire::open(address).await;
        wire.until("RPUSH l a", ":1").await;
        let held = cluster.nodes[0].disk.syncs.hold();
        wire.start("INCR n; GET n").await;
        other.start("BLMOVE l m LEFT LEFT 0").await;
        // Longer than a reply may take with `errors`.
        tokio::time::sleep(Duration::from_secs(3)).await;
        drop(held);
        wire.expect(":1; 1").await;
        other.expect("a").await;

        other.check("SUBSCRIBE c", "[subscribe c :1]").await;
        let held = cluster.nodes[0].disk.syncs.hold();
        wire.start("PING; INCR n; ECHO late; PUBLISH c behind")
            .await;
        let replies = wire.rest().await;
        // It is not sent if a write of the node itself is ahead of it.
        let is_refused = |reply: &String| reply.starts_with("-LOADING ");
        assert!(
            replies == ["PONG"] || is_refused(&replies[1]),
            "{replies:?}"
        );
        let closed = metrics::failures(&cluster.nodes[0].member.http, &["outcome_unknown"]).await;
        assert_eq!(closed, u64::from(replies == ["PONG"]), "{replies:?}");
        drop(held);
        Wire::open(address)
            .await
            .check("PUBLISH c after", ":1")
            .await;
        other.expect("[message c after]").await;
    });
}

#[test]
fn without_a_leader_commands_get_loading_and_nothing_behind_them_runs() {
    let mut cluster = TestCluster::start_with(3, reconnecting());
    let runtime = runtime();
    let [mut wire, ..] = runtime.block_on(wires(&cluster));
    let address = cluster.nodes[0].resp.clone();
    cluster.kill(1);
    cluster.kill(2);
    let mut piped = runtime.block_on(async {
        wire.until("GET k", "voters do not answer").await;
        for line in [
            "GET k",
            "SET k v",
            "LPOP l",
            "BRPOP l 0",
            "EVAL return 0",
            "CONFIG SET maxmemory 1",
        ] {
            wire.check_start(line, "-LOADING ").await;
            wire.check("PING", "PONG").await;
        }
        let mut piped = Wire::open(&address).await;
        piped
            .send(b"SET k v\r\nPUBLISH c m\r\nCLIENT SETNAME n\r\nINCR n\r\nINC")
            .await;
        for _ in 0..4 {
            // It is surely not executed.
            piped.expect_start("-LOADING ").await;
        }
        piped
    });
    // The pipeline continues while the leader returns, with a command always incomplete.
    let rest = runtime.spawn(async move {
        loop {
            piped.send(b"R n\r\nINC").await;
            match piped.next().await {
                Some(reply) => assert!(reply.starts_with("-LOADING "), "{reply}"),
                None => return,
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    cluster.start_node(1);
    runtime.block_on(async {
        rest.await.expect("no command of it has run");
        wire.until("EXISTS k n", ":0").await;
        wire.check("INCR n", ":1").await;
    });
}

#[test]
fn the_errors_of_a_script_are_not_those_of_an_outage() {
    on_one(reconnecting(), async |mut wire, _| {
        wire.until("RPUSH l a", ":1").await;
        let script = "EVAL redis.call('incr','n');return{err='INDOUBT\\32own'} 0";
        let lines = format!("{script}; {script}; GET n");
        wire.check(&lines, "-INDOUBT own; -INDOUBT own; 2").await;
    });
}

#[test]
fn a_node_that_cannot_serve_is_no_master() {
    let (mut cluster, runtime) = (TestCluster::start(3), runtime());
    let [mut wire, ..] = runtime.block_on(wires(&cluster));
    let mut becomes = |role: &str| {
        runtime.block_on(wait_until(async || {
            let (info, own) = (wire.ask("INFO").await, wire.ask("ROLE").await);
            let is_in_info = info.contains(&format!("\r\nrole:{role}\r\n"));
            is_in_info && own.starts_with(&format!("[\"{role}\""))
        }));
    };
    becomes("master");
    cluster.kill(1);
    cluster.kill(2);
    becomes("slave");
    cluster.start_node(1);
    becomes("master");
}
