//! The keys in the reports of the client port.

use kelp_client::{Operation, Transaction};
use kelp_server::observe::reports::{ReportKind, ReportRequest};
use kelp_test_kit::redis_line;

use super::*;
use crate::cluster::wait_until;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn slow_requests_of_any_node_have_only_the_keys_that_the_user_may_read() {
    let cluster = TestCluster::start(2);
    let open = accepted(&cluster, 0, &As::Nobody).await;
    let mut users = Vec::new();
    for (name, rules, expected) in [
        ("metrics", "", [false, false]),
        ("tenant", "+@read ~a:*", [true, false]),
        ("database", "+@read ~* db=1", [false, false]),
        ("reader", "+@read ~*", [true, true]),
    ] {
        let login = add_user(&open, name, &format!("on +@metrics {rules}")).await;
        users.push((login, expected));
    }
    // A delete of many keys is listed however quick it is.
    let keys = ["a:own", "b:secret"];
    for key in keys {
        let delete = format!("DEL{}", format!(" {key}").repeat(2_000));
        assert_eq!(redis_line(&cluster.nodes[0].resp, &delete).unwrap(), ":0");
    }
    let (report, node) = (ReportKind::SlowLog, 1);
    let relayed = ReportRequest { report, node }.encode();
    for (login, expected) in users {
        for (at, request) in [(0, Request::SlowLog), (1, members(&relayed))] {
            let connection = accepted(&cluster, at, &login).await;
            let (_, text) = call(&connection, &request).await.unwrap();
            assert_eq!(text.matches(r#""del""#).count(), 2, "{text}");
            assert_eq!(keys.map(|key| text.contains(key)), expected, "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn audit_records_and_findings_show_keys_only_to_a_reader_of_all() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    let rights = "--role metrics,operate --rules +kelp.audit";
    let watcher = add_login(&kelp, "watcher", rights);
    let delete = Transaction::new().then(Operation::delete_range("secret:", "secret;"));
    cluster.client(0).transact(&delete).await.unwrap();
    wait_until(|| kelp.succeeds("audit").contains("secret:"));
    let records = kelp.succeeds(&format!("audit {watcher}"));
    assert!(records.contains("delete a range of keys in database 0"));
    assert!(!records.contains("secret"), "{records}");
    let check = format!("shard check 1s {watcher}");
    kelp.check(&check, 5, "No permissions to access all keys");
    kelp.succeeds("user set watcher --role metrics,operate,read");
    kelp.check(&check, 0, "");
}
