//! `kelp shard`, and the slot rule on all ports.

use std::io::{BufRead, BufReader};

use kelp_client::{Operation, ScanOptions, Status};
use kelp_test_kit::{Process, Signal};
use serde_json::Value;

use super::*;
use crate::cluster::assert_refused;

const A_AND_B: &str = "'a' is in slot 15495, 'b' in slot 3300";
const READS_B: &str = "EVAL return(redis.call('get','b')) 1 a";
const WRITES_B: &str = "EVAL return(redis.call('incr','b')) 1 a";

fn shard(cluster: &TestCluster, command: &str) -> String {
    cluster.kelp().succeeds(&format!("shard {command}"))
}

#[test]
fn every_node_refuses_from_enable_until_disable_and_after_a_restart() {
    let (mut cluster, _) = three();
    assert_eq!(shard(&cluster, "status"), "the slot rule is disabled\n");
    assert_eq!(shard(&cluster, "enable"), "the slot rule is enabled\n");
    cluster.restart(1);
    let mut wires = wires(&cluster);
    for wire in &mut wires {
        for line in [
            "MSET a 1 b 2",
            "SINTER a b",
            "BLPOP a b 0",
            READS_B,
            WRITES_B,
        ] {
            wire.check_part(line, A_AND_B);
        }
        wire.check("MULTI; SET a 1; SET b 2", "OK; QUEUED; QUEUED");
        wire.check_start("EXEC", "-CROSSSLOT ");
        wire.check("WATCH a; MULTI; GET b", "OK; OK; QUEUED");
        wire.check_part("EXEC", A_AND_B);
        // A refused WATCH must not leave its transaction unguarded.
        wire.check_part("WATCH a b", A_AND_B);
        wire.check("MULTI; SET a 1; EXEC", "OK; QUEUED; nil");
        wire.check(
            "MGET a b; MSET a 1 {a}b 2; DEL a b {a}b",
            "[nil nil]; OK; :2",
        );
        wire.check("SELECT 1; MSET a 1 b 2; SELECT 0", "OK; OK; OK");
    }
    assert!(shard(&cluster, "disable -o json").contains(r#""enabled":false"#));
    for wire in &mut wires {
        wire.until("MSET a 1 b 2", "OK");
    }
    cluster.kelp().check("audit", 0, "shard enable");
}

#[test]
fn the_log_refuses_what_a_node_has_accepted_that_is_behind() {
    let mut cluster = TestCluster::start(3);
    let [leader, at, _] = cluster.roles();
    let executor = cluster.restart_holdable(at);
    let mut wires = wires(&cluster);
    executor.hold_apply();
    let kelp = cluster.kelp();
    let kelp = kelp.with_endpoints(&cluster.nodes[leader].member.client);
    kelp.check(
        "shard enable",
        0,
        &format!("node {} has not confirmed", at + 1),
    );
    wires[at].check_part("MSET a 1 b 2", A_AND_B);
    wires[at].check_part("MSETNX a 1 b 2", A_AND_B);
    kelp.check("shard check 1s", 3, "the check is incomplete");
    executor.release();
    wires[leader].check("EXISTS a b", ":0");
}

#[test]
fn the_client_port_and_the_cluster_mode_port_keep_the_rule() {
    let (cluster, mut wire) = alone_with(ClusterOptions::with(|options| {
        options.cluster_port_count = 1;
    }));
    wire.until("MSETNX p1 1 p2 2 p3 3", ":1");
    shard(&cluster, "enable");
    let mut cluster_mode = Wire::open(&cluster.nodes[0].resp_cluster.unwrap().to_string());
    cluster_mode.check_part("MGET a b", A_AND_B);
    cluster_mode.check("MGET a {a}b", "[nil nil]");
    block_on(async {
        let (client, refused) = (cluster.client(0), Status::BadRequest);
        let deletes = ["a", "b"].map(Operation::delete);
        assert_refused(client.batch(&deletes).await, refused, A_AND_B);
        let snapshot = |prefix| {
            client.scan(ScanOptions {
                snapshot: true,
                ..ScanOptions::prefix(prefix)
            })
        };
        assert_refused(snapshot("p").entries().await, refused, "from 'p' on");
        assert_refused(
            client.watch_prefix("p").await.map(drop),
            refused,
            "from 'p' on",
        );
        client.watch_key("p").await.unwrap();
        let mut watch = client.watch_prefix("{a}").await.unwrap();
        client
            .batch(&["{a}1", "{a}2"].map(|key| Operation::put(key, "v")))
            .await
            .unwrap();
        assert_eq!(watch.next_events().await.unwrap().events.len(), 2);
        assert_eq!(snapshot("{a}").entries().await.unwrap().len(), 2);
    });
    let kelp = cluster.kelp();
    kelp.check(
        &format!("redis {}", READS_B.replace("EVAL", "EVAL_RO")),
        2,
        A_AND_B,
    );
    assert_eq!(kelp.succeeds("del --prefix p"), "3\n");
    wire.check("KEYS *", "[{a}1 {a}2]");
}

#[test]
fn a_check_refuses_nothing_and_counts_each_violation_of_all_nodes_once() {
    let (cluster, mut wires) = three();
    let kelp = cluster.kelp();
    let mut check = Process::start_piped(&mut kelp.command("shard check 1h -o json")).unwrap();
    let mut messages = BufReader::new(check.child().stderr.take().unwrap()).lines();
    assert!(messages.next().unwrap().unwrap().contains("watching"));
    for (number, wire) in wires.iter_mut().enumerate() {
        // The read makes the node apply the start of the check.
        wire.check("MGET x y", "[nil nil]");
        wire.check(
            &format!("MSET cart:{number} 1 b 2; {READS_B}; {WRITES_B}; {WRITES_B}"),
            "OK; 2; :3; :4",
        );
        wire.check("MULTI; SET a 1; GET b; EXEC", "OK; QUEUED; QUEUED; [OK 4]");
    }
    check.end(Signal::INT).unwrap();
    let summary: Value = serde_json::from_str(&check.finish().unwrap().output).unwrap();
    let findings = summary["findings"].as_array().unwrap();
    let lines = findings.iter().map(|found| {
        format!(
            "{} {:.12}",
            found["count"],
            found["request"].as_str().unwrap()
        )
    });
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            "6 incr in eval",
            "3 get in a tra",
            "3 get in eval ",
            "3 mset"
        ]
    );
    assert_eq!(findings[0]["example"], A_AND_B);

    for part in ["mset", "another database", "kelp shard enable --force"] {
        kelp.check("shard enable", 5, part);
    }
    assert_eq!(shard(&cluster, "status"), "the slot rule is disabled\n");
    for command in ["enable --force", "enable", "disable"] {
        shard(&cluster, command);
    }
    assert_eq!(
        shard(&cluster, "check 1s"),
        "no request broke the slot rule\n"
    );
    assert_eq!(shard(&cluster, "enable"), "the slot rule is enabled\n");
    kelp.check("redis SCAN 0", 2, "`kelp scan --limit 10`");
    kelp.check("shard check 33d", 2, "32 days");
}
