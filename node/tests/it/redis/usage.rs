//! `kelp usage`, and the keys that `kelp shard slots` names.

use serde_json::{Value, json};

use super::*;
use crate::access::add_login;
use crate::cluster::assert_has;

/// The report, with these options.
pub(super) fn usage(cluster: &TestCluster, options: &str) -> Value {
    let kelp = cluster.kelp();
    serde_json::from_str(&kelp.succeeds(&format!("usage -o json {options}"))).expect("it is JSON")
}

/// Some fields of each row of a list.
pub(super) fn columns(list: &Value, names: &[&str]) -> Value {
    let rows = list.as_array().expect("it is a list").iter();
    rows.map(|row| Value::from_iter(names.iter().map(|name| row[name].clone())))
        .collect()
}

fn through(cluster: &TestCluster, at: usize) -> String {
    format!("--endpoints {}", cluster.nodes[at].member.client)
}

#[test]
fn any_node_adds_up_all_nodes_ports_and_databases_and_names_one_that_is_down() {
    let (mut cluster, mut wires) = three();
    wires[0].ask(&format!("RPUSH jobs/mail{}", " element".repeat(300)));
    wires[0].ask("SETRANGE bits 0 x");
    wires[0].ask(&format!("APPEND bits {}", "x".repeat(30_000)));
    for wire in &mut wires {
        for _ in 0..5 {
            wire.check("GET spread; MGET first spread", "nil; [nil nil]");
        }
    }
    cluster.put_often(1, "spread", 7);
    wires[2].ask("SELECT 3");
    for _ in 0..20 {
        wires[2].send_words(&[b"INCR", b"\xff\x1b[2J\n"]);
        wires[2].next();
    }
    let binary = json!({"b64": "/xtbMkoK"});
    for at in 0..3 {
        let report = usage(&cluster, &format!("--limit 3 {}", through(&cluster, at)));
        let busiest = columns(&report["busiest"], &["db", "key", "requests"]);
        assert_eq!(
            busiest,
            json!([[0, "spread", 37], [3, binary, 20], [0, "first", 15]])
        );
        let largest = columns(&report["largest"], &["key", "type", "items", "exact"]);
        assert_eq!(largest[0], json!(["bits", "string", null, true]));
        assert_eq!(largest[1], json!(["jobs/mail", "list", 300, true]));
        let prefixes = columns(&report["prefixes"], &["db", "prefix", "keys"]);
        assert_eq!(prefixes, json!([[0, "", 2], [0, "jobs/", 1], [3, "", 1]]));
        assert_eq!(
            (&report["complete"], &report["notes"]),
            (&json!(true), &json!([]))
        );
    }
    let text = cluster.kelp().succeeds("usage --database 3");
    assert_has(&text, r"\xff\x1b[2J\n");
    assert!(
        !text.contains(['\x1b', '\u{fffd}']) && !text.contains("spread"),
        "{text}"
    );
    let jobs = usage(&cluster, "--prefix jobs/");
    assert_eq!(columns(&jobs["busiest"], &["key"]), json!([["jobs/mail"]]));

    // The last node answers without a majority.
    cluster.kill(2);
    cluster.kill(1);
    let report = usage(&cluster, &through(&cluster, 0));
    assert_eq!(report["missing_nodes"], json!([2, 3]));
    assert_eq!(report["complete"], false);
    assert_eq!(report["busiest"][0]["requests"], 10);
    assert_eq!(report["largest"][0]["key"], "bits");
    let text = cluster
        .kelp()
        .succeeds(&format!("usage {}", through(&cluster, 0)));
    assert_has(&text, "node 3 does not answer");
}

#[test]
fn a_user_sees_only_the_keys_that_it_may_list() {
    let cluster = TestCluster::configured(2, |options| options.logins = true);
    let (kelp, mut wire) = (cluster.kelp(), cluster.wire(1));
    wire.until("CONFIG SET maxmemory 0", "OK");
    wire.check(
        "MSET app:1 1 app:secret 22 secret:1 333; GET app:1",
        "OK; 1",
    );
    wire.check("SELECT 1; SET app:2 4444", "OK; OK");
    let login = |name: &str, rights: &str| add_login(&kelp, name, rights);
    for (name, options, keys) in [
        ("prefix", "--role read --prefix app:1", json!([["app:1"]])),
        (
            "glob",
            "--rules +@read --rules ~app:?",
            json!([["app:2"], ["app:1"]]),
        ),
        ("database", "--role read --database 1", json!([["app:2"]])),
    ] {
        let report = usage(&cluster, &login(name, options));
        assert!(!report.to_string().contains("secret"), "{report}");
        assert_eq!(columns(&report["largest"], &["key"]), keys);
        let count = keys.as_array().unwrap().len();
        assert_eq!(report["total"]["keys"], count);
        assert_eq!(report["busiest"].as_array().unwrap().len(), count);
    }
    let metrics = login("metrics", "--role metrics");
    kelp.check(&format!("usage {metrics}"), 5, "kelp.scan");
    let slots = |login: &str| kelp.succeeds(&format!("shard slots {login}"));
    assert!(!slots(&metrics).contains("app:"));
    let own = slots(&login("own", "--role metrics,read --prefix app:"));
    assert_has(&own, ": app:1\n");
}

#[test]
fn the_busiest_slot_leads_to_a_key_that_a_long_pipeline_reads() {
    let (cluster, mut wire) = alone();
    let reads = (0..10_000).map(|number| match number % 5 {
        0 => "flag:hot".to_owned(),
        _ => format!("cold:{number}"),
    });
    let reads = reads.flat_map(|key| encode(&[b"GET", key.as_bytes()]));
    wire.send(&Vec::from_iter(reads));
    for _ in 0..10_000 {
        wire.next();
    }
    let text = cluster.kelp().succeeds("shard slots");
    assert_has(&text, "the busiest keys of slot 6973: flag:hot");
    let busiest = usage(&cluster, "")["busiest"].take();
    assert_eq!(busiest[0]["key"], "flag:hot");
    assert!((1_000..3_000).contains(&busiest[0]["requests"].as_u64().unwrap()));
    assert_eq!(busiest[1]["requests"], 1, "a sampled cold key is not busy");
}
