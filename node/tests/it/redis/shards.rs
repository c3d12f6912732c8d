//! What clients see of a split. The key `a` goes to the child, and `b` stays.
//!
//! A test node does not restart by itself, so each test decides how long the suspension lasts.

mod relay;

use kelp_client::Status;
use kelp_server::node::RespOutage;
use kelp_server::ports::services::administration::{AccessRequest, SplitRequest};

use super::*;
use crate::cluster::{assert_has, assert_refused, long_timeout};

const LIBRARY: &[u8] = b"#!lua name=own\nredis.register_function('seven', function() return 7 end)";

fn undivided() -> (TestCluster, Wire) {
    alone_with(ClusterOptions::with(|options| {
        options.cluster_port_count = 2;
        // So a command for a suspended slot is answered soon.
        options.resp_outage = RespOutage::Errors;
    }))
}

fn send(cluster: &TestCluster, request: SplitRequest) {
    let request = AccessRequest::Shards(request).encode();
    block_on(cluster.client(0).change_members(&request, &long_timeout())).expect("it is valid");
}

/// Plans the split of a cluster of one. The new node does not run yet.
fn plan(cluster: &mut TestCluster) {
    cluster.kelp().succeeds("shard enable");
    let at = cluster.newcomer(2);
    let members = vec![(&cluster.nodes[at].member).into()];
    send(
        cluster,
        SplitRequest::Split {
            shard: 0,
            at: None,
            numbers: None,
            members,
        },
    );
}

/// Splits a cluster of one, up to the moment when the new node must restart.
fn suspend(cluster: &mut TestCluster) {
    plan(cluster);
    cluster.start_node(1);
    assert_eq!(cluster.wait_for_failure(1), "the node enters another shard");
}

/// Lets the child form, and returns a connection to it and the redirection of `a`.
fn commit(cluster: &mut TestCluster) -> (Wire, String) {
    cluster.start_node(1);
    let moved = format!("-MOVED 15495 {}", cluster.nodes[1].resp_cluster.unwrap());
    cluster_mode(cluster, 0).until("GET a", &moved);
    let mut child = cluster_mode(cluster, 1);
    child.until("EXISTS {a}none", ":0");
    (child, moved)
}

fn cluster_mode(cluster: &TestCluster, at: usize) -> Wire {
    Wire::open(&cluster.nodes[at].resp_cluster.unwrap().to_string())
}

#[test]
fn the_usage_covers_all_shards_and_counts_a_relayed_request_once() {
    use serde_json::json;
    use usage::{columns, usage};

    let (mut cluster, mut plain) = undivided();
    plain.check("MSET p:{a} 1 p:{b} 22", "OK");
    suspend(&mut cluster);
    commit(&mut cluster);
    plain.check("GET p:{a}; GET p:{a}; GET p:{a}; GET p:{b}", "1; 1; 1; 22");
    let through = |at: usize| {
        format!(
            "--prefix p: --endpoints {}",
            cluster.nodes[at].member.client
        )
    };
    let lines = [through(0), through(1)];
    for options in &lines {
        let report = usage(&cluster, options);
        let busiest = columns(&report["busiest"], &["key", "shard", "requests"]);
        assert_eq!(busiest, json!([["p:{a}", 1, 3], ["p:{b}", 0, 2]]));
        let largest = columns(&report["largest"], &["key", "shard"]);
        assert_eq!(largest, json!([["p:{b}", 0], ["p:{a}", 1]]));
        assert_eq!(
            columns(&report["prefixes"], &["keys", "exact"]),
            json!([[2, true]])
        );
    }
    cluster.kill(1);
    let kelp = cluster.kelp();
    kelp.check(
        &format!("usage {}", lines[0]),
        3,
        "no node of shard 1 has measured",
    );
}

#[test]
fn the_cluster_mode_port_serves_its_own_slots_and_redirects_the_others() {
    let (mut cluster, mut plain) = undivided();
    plain.check(
        "MSET a 1 b 2; SELECT 1; SET a 3; SELECT 0",
        "OK; OK; OK; OK",
    );
    suspend(&mut cluster);
    let mut flushing = cluster_mode(&cluster, 0);
    flushing.start("PING; FLUSHALL");
    flushing.expect("PONG");
    plain.check("GET b", "2");
    let (mut child, moved) = commit(&mut cluster);
    flushing.expect_start("-TRYAGAIN ");
    let mut parent = cluster_mode(&cluster, 0);
    parent.check("MULTI; INCR a", &format!("OK; {moved}"));
    parent.check_start("EXEC", "-EXECABORT");
    child.check("KEYS *; DBSIZE; RANDOMKEY; SCAN 0", "[a]; :1; a; [0 [a]]");
    child.check_part("CLUSTER NODES", "connected 0-8191");
    child.check("INCR a; FLUSHDB; DBSIZE", ":2; OK; :0");
    plain.check("GET b; SELECT 1; GET a", "2; OK; 3");
    cluster
        .kelp()
        .check("shard disable", 5, "cannot be disabled");
}

#[test]
fn a_split_that_is_cancelled_in_its_suspension_leaves_all_as_it_was() {
    let (mut cluster, mut plain) = undivided();
    plain.check(
        "SET a 1; ACL SETUSER reader on >password +kelp.status",
        "OK; OK",
    );
    suspend(&mut cluster);
    let cancel = AccessRequest::Shards(SplitRequest::Cancel { shard: 0 }).encode();
    let denied = block_on(
        cluster
            .client_as("reader", "password")
            .change_members(&cancel, &long_timeout()),
    );
    assert_refused(denied, Status::Refused, "permissions");
    let [mut flushing, mut waiting] = [(); 2].map(|()| cluster_mode(&cluster, 0));
    flushing.start("FLUSHDB");
    plain.check_start("INCR a", "-TRYAGAIN a split has suspended slot 15495");
    flushing.expect_start("-TRYAGAIN ");
    waiting.start("INCR a; GET a");
    send(&cluster, SplitRequest::Cancel { shard: 0 });
    waiting.expect(":2; 2");
    plain.check("KEYS *", "[a]");
    assert_has(&cluster.start_refused(1), "not a member");
    cluster.report_when(0, |report| report.members.len() == 1);
    let kelp = cluster.kelp();
    kelp.succeeds("shard disable");
    kelp.succeeds("backup copy");
}

#[test]
fn a_split_onto_a_disk_that_is_too_small_is_aborted_with_the_cause() {
    let (mut cluster, mut plain) = undivided();
    plan(&mut cluster);
    cluster.nodes[1].disk.set_free(0);
    cluster.start_node(1);
    let kelp = cluster.kelp();
    let cause = "the disk of node 2 is too small";
    wait_until(|| kelp.succeeds("shard list").contains(cause));
    plain.check("SET a 1; KEYS *", "OK; [a]");
}
