//! SCAN returns every key that exists throughout, despite concurrent writes and node changes.

use std::collections::BTreeSet;

use super::*;

/// Cursor and keys of a page.
fn page(wire: &mut Wire, line: &str) -> (String, Vec<String>) {
    let reply = wire.ask(line);
    let (cursor, keys) = reply
        .strip_prefix("[\"")
        .and_then(|rest| rest.split_once("\" ["))
        .expect("a cursor and keys");
    let keys = keys.trim_end_matches(']');
    let keys = keys.split_whitespace();
    (
        cursor.to_owned(),
        keys.map(|key| key.trim_matches('"').to_owned()).collect(),
    )
}

fn fill(wire: &mut Wire, prefix: &str, count: usize) {
    let sets = (0..count).map(|number| format!("SET {prefix}{number:04} v"));
    let sets: Vec<_> = sets.collect();
    wire.check(&sets.join("; "), &vec!["OK"; count].join("; "));
}

#[test]
fn every_key_is_found_once_through_changing_nodes_while_others_come_and_go() {
    const KEYS: usize = 500;
    let cluster = TestCluster::start(3);
    let mut wires = [0, 1, 2].map(|at| cluster.wire(at));
    fill(&mut wires[0], "stays:", KEYS);
    fill(&mut wires[0], "goes:", KEYS);
    let mut cursor = "0".to_owned();
    let mut found = Vec::new();
    for round in 0.. {
        let wire = &mut wires[round % 3];
        let line = format!("SCAN {cursor} COUNT 50");
        let (next, keys) = page(wire, &line);
        found.extend(keys.into_iter().filter(|key| key.starts_with("stays:")));
        wire.check(&format!("DEL goes:{round:04}"), ":1");
        assert_eq!(wire.ask(&format!("SET comes:{round} v")), "OK");
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found.len(), KEYS);
    assert_eq!(found.iter().collect::<BTreeSet<_>>().len(), KEYS);
}

#[test]
fn a_scan_whose_node_is_gone_begins_again_and_misses_nothing() {
    const KEYS: usize = 100;
    let mut cluster = TestCluster::start(3);
    let [_, gone, other] = cluster.roles();
    let mut wire = cluster.wire(gone);
    fill(&mut wire, "key:", KEYS);
    let (cursor, keys) = page(&mut wire, "SCAN 0 COUNT 60");
    assert_eq!(keys.len(), 60);
    cluster.kill(gone);
    let mut wire = cluster.wire(other);
    let (cursor, keys) = page(&mut wire, &format!("SCAN {cursor} COUNT 60"));
    assert_eq!(keys.first().map(String::as_str), Some("key:0000"));
    let (cursor, rest) = page(&mut wire, &format!("SCAN {cursor} COUNT 60"));
    assert_eq!((cursor.as_str(), keys.len() + rest.len()), ("0", KEYS));
    // An unknown cursor is treated like an expired one.
    let (_, keys) = page(&mut wire, "SCAN 12345 COUNT 60");
    assert_eq!(keys.first().map(String::as_str), Some("key:0000"));
}

#[test]
fn patterns_types_and_databases_narrow_a_scan() {
    let (_cluster, mut wire) = alone();
    fill(&mut wire, "a:", 20);
    fill(&mut wire, "b:", 20);
    let count = |wire: &mut Wire, options: &str| {
        let (cursor, keys) = page(wire, &format!("SCAN 0 COUNT 1000 {options}"));
        assert_eq!(cursor, "0");
        keys.len()
    };
    assert_eq!(count(&mut wire, "MATCH a:*"), 20);
    assert_eq!(count(&mut wire, "MATCH *5"), 4);
    assert_eq!(count(&mut wire, "MATCH a:001[0-4]"), 5);
    assert_eq!(count(&mut wire, "MATCH a:* TYPE string"), 20);
    assert_eq!(count(&mut wire, "TYPE list"), 0);
    let long = format!("SCAN 0 MATCH {}", "a".repeat(2_000));
    wire.check_start(&long, "-ERR a pattern has at most");
    let (cursor, keys) = page(&mut wire, "SCAN 0");
    assert_eq!(keys.len(), 10);
    // A cursor from another database is not valid in this one.
    assert_eq!(wire.ask("SELECT 1"), "OK");
    assert_eq!(wire.ask("SET only v"), "OK");
    let (cursor, keys) = page(&mut wire, &format!("SCAN {cursor}"));
    assert_eq!(cursor, "0");
    assert_eq!(keys, ["only"]);
}
