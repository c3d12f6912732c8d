//! `kelp backup` keeps a good backup, and a restored cluster keeps its applications.

use std::collections::BTreeMap;

use super::*;
use crate::cluster::flip_bit;

/// The files of the directory `backup`.
fn files(host: &Host) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(host.path("backup")).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect()
}

#[track_caller]
fn check_kept(host: &Host, reason: &str) {
    let before = files(host);
    host.check("backup backup", 5, reason);
    assert!(files(host) == before, "the directory has changed");
}

fn revision(host: &Host, directory: &str) -> u64 {
    let summary = host.run(&format!("backup {directory} -o json"));
    let summary: serde_json::Value = serde_json::from_str(&summary).unwrap();
    summary["revision"].as_u64().unwrap()
}

#[test]
fn a_backup_is_not_replaced_by_that_of_an_emptied_or_another_cluster() {
    let mut cluster = TestCluster::start(1);
    let host = Host::of(&cluster);
    for number in 0..12 {
        host.run(&format!("put order {number}"));
    }
    let reached = revision(&host, "backup");
    host.run("del order");
    check_kept(&host, "the cluster has none");

    cluster.stop(0);
    cluster.nodes[0].empty_directory();
    cluster.start_node(0);
    check_kept(&host, "it has lost");
    // The applications write on, and the new history passes the revision of the old one.
    host.run("put new 1");
    while revision(&host, "other") <= reached {}
    check_kept(&host, "does not continue its history");

    cluster.stop(0);
    cluster.nodes[0].empty_directory();
    cluster.change_authority();
    cluster.start_node(0);
    check_kept(&host, "the node belongs to cluster 0808");
    host.run("backup backup --force");
    host.check("backup verify backup", 0, "cluster 0808");
    host.run("backup backup");
}

#[test]
fn damaged_files_of_the_earlier_backup_are_not_kept() {
    let cluster = TestCluster::start(1);
    let host = Host::of(&cluster);
    host.run("put key value");
    host.run("backup backup");
    let mut tables = files(&host).into_keys();
    assert!(flip_bit(
        &tables.find(|path| path.extension().is_some()).unwrap()
    ));
    host.check("backup verify backup", 5, "is damaged");
    host.run("backup backup");
    host.run("backup verify backup");

    assert!(flip_bit(&host.path("backup/BACKUP")));
    check_kept(&host, "--force");
}

#[test]
fn the_last_node_of_a_closed_cluster_gives_a_stale_backup_and_records_its_recovery() {
    let mut cluster = TestCluster::start(3);
    let host = Host::of(&cluster);
    host.run("put key value");
    fs::write(host.path("secret"), "a long password of ann").unwrap();
    host.run("user add ann --role admin --new-password-file secret");
    let ann = "--user ann --password-file secret";
    host.run(&format!("{ann} auth enable"));
    host.run(&format!("{ann} backup backup"));
    cluster.kill(1);
    cluster.kill(2);
    let stale = format!("{ann} backup backup --consistency stale");
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.restart(0);
        }
        host.run(&stale);
        host.run(&format!("{stale}:600000"));
    }
    host.check(&format!("{stale}:1 --timeout 2s"), 3, "");
    host.check("backup open --consistency stale", 5, "login refused");
    host.run("backup verify backup");

    cluster.stop(0);
    cluster.nodes[0].recover();
    cluster.start_node(0);
    host.check(&format!("{ann} audit"), 0, "recover --unsafe after entry");
    host.run(&format!("{ann} backup backup"));
}

#[test]
fn a_restored_cluster_refuses_the_old_nodes_and_serves_applications_with_the_old_ca() {
    let host = Host::new();
    host.certify("old", "");
    host.run("certs issue --ca-dir old --node 2 --out old2");
    let (node, _) = host.start("--dir data --certs old1", &[]);
    fs::write(host.path("secret"), "a long password of app").unwrap();
    host.run("user add app --role write --new-password-file secret");
    let application = "--ca old/ca.crt --user app --password-file secret";
    host.run(&format!("{application} put key value"));
    let old = host.run("backup backup");
    let old = old.split(' ').nth(3).unwrap();
    drop(node);

    host.certify("new", "");
    host.run("restore backup --dir restored --certs new1");
    let _node = host.start("--dir restored --certs new1 --client-certs old1", &[]);
    host.check(&format!("{application} get key"), 0, "value");
    let record = format!("restore the backup of cluster {old}");
    host.check("--certs new1 audit", 0, &record);
    assert!(!host.run("--certs new1 status").contains(old));

    host.check("--certs old1 get key", 5, "which is another cluster");

    // Certificates of the old CA give no rights. A new one works beside the old ca.crt.
    let shown = |stem: &str| format!("--ca old/ca.crt --cert {stem}.crt --key {stem}.key get key");
    host.check(&shown("old2/node"), 5, "login refused");
    host.run("certs issue --ca-dir new --client app --out app");
    host.check(&shown("app/client"), 0, "value");

    let other = Host::new();
    let line = format!(
        "start --dir data2 --certs old2 --client {} --peer {} --http {} --join {}",
        other.client, other.peer, other.http, host.peer
    );
    let refused = host.kelp.check(&line, 5, "");
    assert!(refused.errors.contains("is another cluster"), "{refused:?}");
}
