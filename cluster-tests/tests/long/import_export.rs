//! Imports part of the Debian package index through one node and exports it unchanged from another.

use std::collections::BTreeMap;
use std::fs;

use kelp_test_kit::{DevCluster, Kelp, output};

use crate::driver::{client_of, program};

const INDEX: &str = include_str!("../../testdata/debian-packages.txt");

/// Package names and their stanzas, as `kelp` shall hold them.
fn packages() -> BTreeMap<String, String> {
    let stanzas = INDEX.trim_end().split("\n\n");
    stanzas
        .map(|stanza| {
            let first = stanza.lines().next().expect("a stanza has lines");
            let name = first
                .strip_prefix("Package: ")
                .expect("a stanza begins with its name");
            (name.to_owned(), format!("{stanza}\n"))
        })
        .collect()
}

fn json_lines<'a>(records: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let mut lines = String::new();
    for (key, value) in records {
        lines += &serde_json::json!({"key": key, "value": value}).to_string();
        lines.push('\n');
    }
    lines
}

/// Runs commands against the node `id`.
fn through(kelp: &Kelp, cluster: &DevCluster, id: u16) -> Kelp {
    let node = cluster.node(id).expect("cluster.json");
    kelp.with_endpoints(&node.client).with_long_timeout()
}

#[tokio::test]
async fn every_package_comes_back_byte_for_byte_through_other_nodes() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let [first, second, third] = [1, 2, 3].map(|id| through(&kelp, &cluster, id));
    let packages = packages();
    assert!(
        packages.len() > 30,
        "the extract has {} packages",
        packages.len()
    );
    let input = kelp.path("packages.jsonl");
    fs::write(&input, json_lines(&packages)).expect("writable");

    second.succeeds("import packages.jsonl");
    for (name, stanza) in &packages {
        let found = third.succeeds(&format!("-o raw get {name}"));
        assert_eq!(found, *stanza, "{name}");
    }
    let exported = first.succeeds("export --format jsonl");
    assert!(
        exported == json_lines(&packages),
        "the export differs from the import"
    );

    third.succeeds("export packages.tsv");
    let client = client_of(&cluster.node(1).unwrap().client);
    for name in packages.keys() {
        assert!(client.delete(name).await.unwrap().existed, "{name}");
    }
    first.succeeds("import packages.tsv");
    let again = second.succeeds("export --format jsonl");
    assert!(
        again == exported,
        "a round trip through tsv changes something"
    );
    cluster.stop().expect("it stops gracefully");
}

#[test]
fn an_import_that_fails_says_how_far_it_came_and_resumes_from_there() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let node = through(&kelp, &cluster, 1);
    let packages = packages();
    let (half, rest): (Vec<_>, Vec<_>) = packages
        .iter()
        .enumerate()
        .partition(|(number, _)| *number < packages.len() / 2);
    let half = json_lines(half.into_iter().map(|(_, record)| record));
    let rest = json_lines(rest.into_iter().map(|(_, record)| record));
    let input = kelp.path("packages.jsonl");
    fs::write(&input, format!("{half}{{\"key\": broken\n{rest}")).expect("writable");

    let failed = node.run("import packages.jsonl");
    let message = &failed.errors;
    assert!(!failed.is_success(), "{message}");
    let offset = half.len().to_string();
    assert!(
        message.contains(&offset),
        "{message:?} names {offset}, where the good part ends"
    );

    fs::write(&input, format!("{half}{rest}")).expect("writable");
    node.succeeds(&format!("import --resume-from {offset} packages.jsonl"));
    let exported = node.succeeds("export --format jsonl");
    assert!(
        exported == json_lines(&packages),
        "nothing is missing after the resumption"
    );
}

#[test]
fn what_spreadsheets_save_comes_in_and_deadlines_come_back() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let node = through(&kelp, &cluster, 1);

    let table = kelp.path("People.CSV");
    let rows = "\u{feff}id;name;age\r\n7;\"Ann;\r\nB.\";30\r\n;;\r\n8;-----;40\r\n";
    let units = rows.encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&table, units.collect::<Vec<u8>>()).expect("writable");
    let refused = node.run("import People.CSV");
    let message = &refused.errors;
    assert_eq!(refused.code, Some(2), "{message}");
    assert!(message.contains("line 1: no column 'key'"), "{message}");
    node.succeeds("import People.CSV --key id --value name");
    let records = node.succeeds("export");
    assert_eq!(records, "7\tAnn;\\r\\nB.\n8\t-----\n");

    output(
        node.command("put session")
            .args(["-----BEGIN\n", "--ttl", "1h"]),
    )
    .expect("it is written");
    node.succeeds("export all.tsv --deadlines");
    node.succeeds("del session");
    node.succeeds("import all.tsv");
    let left = node.succeeds("-o json ttl session");
    let left: serde_json::Value = serde_json::from_str(&left).expect("JSON");
    let left = left["ttl_ms"].as_u64().expect("a time");
    assert!((3_400_000..=3_600_000).contains(&left), "{left}");
    assert_eq!(node.succeeds("ttl 7"), "never\n");
    cluster.stop().expect("it stops gracefully");
}
