//! Logs must report leader changes with their cause, unreachable nodes, and admin actions.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use kelp_client::{Operation, Transaction};
use kelp_test_kit::{ClusterNode, Process, eventually, kelp_program, redis_line, wait_until};
use tokio::time::timeout;

use crate::driver::{client_of, program, report_when};

/// Far longer than any line takes on a busy machine.
const LOGGED_WITHIN: Duration = Duration::from_secs(50);

/// The lines that a node logs from now on.
struct Log {
    node: ClusterNode,
    seen: usize,
}

impl Log {
    fn of(node: ClusterNode) -> Self {
        let seen = fs::read(&node.log).expect("it has a log").len();
        Self { node, seen }
    }

    /// The new lines that contain all of `texts`.
    fn lines(&self, texts: &[&str]) -> Vec<String> {
        let text = fs::read(&self.node.log).expect("it has a log");
        let text = String::from_utf8_lossy(&text[self.seen..]).into_owned();
        let mut lines: Vec<String> = text.lines().map(ToOwned::to_owned).collect();
        lines.retain(|line| texts.iter().all(|text| line.contains(text)));
        lines
    }

    /// Waits for the first of them.
    async fn line(&self, texts: &[&str]) -> String {
        let logged = eventually(async || self.lines(texts).into_iter().next());
        let logged = timeout(LOGGED_WITHIN, logged).await;
        logged.unwrap_or_else(|_| panic!("no {texts:?} in {:#?}", self.lines(&[])))
    }
}

/// Waits until the node names a leader that is not `before`.
async fn leader_after(before: Option<u16>, node: &ClusterNode) -> u16 {
    let report = report_when(&node.client, |report| {
        report.hears_leader && report.leader.is_some() && report.leader != before
    });
    report.await.leader.expect("it has one")
}

#[tokio::test]
async fn kelp_dev_says_why_a_node_that_it_starts_again_has_ended() {
    let kelp = program();
    let file = fs::File::create(kelp.path("printed")).unwrap();
    let mut dev = Command::new(kelp_program().unwrap());
    dev.args(["dev", "--nodes", "2", "--base-port", "0", "--dir"]);
    dev.arg(kelp.path("c")).stdin(Stdio::null());
    let _dev = Process::start(dev.stdout(file.try_clone().unwrap()).stderr(file)).unwrap();
    let printed = || fs::read_to_string(kelp.path("printed")).unwrap();
    wait_until(async || printed().lines().any(|line| line.starts_with("ready"))).await;

    kelp.succeeds("dev node kill 2 --dir c");
    fs::remove_file(kelp.path("c/n2/data/IDENTITY")).unwrap();
    kelp.run("dev node start 2 --dir c");
    let cause = eventually(async || {
        let printed = printed();
        let (_, rest) = printed.split_once("the last line of its log: ")?;
        Some(rest.split_once('\n')?.0.to_owned())
    });
    let cause = cause.await;
    assert!(cause.contains("IDENTITY"), "{cause}");
}

#[tokio::test]
async fn a_dead_leader_costs_a_line_when_it_goes_and_one_when_it_returns() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let dead = leader_after(None, &cluster.node(1).unwrap()).await;
    let others = cluster.nodes().unwrap().into_iter();
    let logs: Vec<Log> = others.filter(|node| node.id != dead).map(Log::of).collect();

    cluster.kill(&[dead]).await.unwrap();
    let leader = leader_after(Some(dead), &logs[0].node).await;
    let (peer, leads) = (format!("peer={dead}"), format!("leader={leader} "));
    let reason = format!("reason=the process of node {dead} ended");
    for log in &logs {
        log.line(&["a node leads", &leads, " term=", &reason]).await;
        log.line(&["peer cannot be reached", &peer]).await;
    }
    cluster.restart(dead).unwrap();
    for log in &logs {
        log.line(&["peer is reached again", &peer]).await;
        let about_it = log.lines(&["peer", &peer]);
        assert_eq!(about_it.len(), 2, "{about_it:#?}");
    }
    cluster.stop().unwrap();
}

#[tokio::test]
async fn admin_actions_are_in_the_log_and_the_slow_log() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let leader = leader_after(None, &cluster.node(1).unwrap()).await;
    let node = cluster.node(1).unwrap();
    let log = Log::of(node.clone());
    let by = "by=127.0.0.1:";

    let client = client_of(&node.client);
    let range = Transaction::new().then(Operation::delete_range("a", "b"));
    client.transact(&range).await.unwrap();
    log.line(&["a client deletes many keys", by]).await;

    assert_eq!(
        redis_line(node.resp.as_ref().unwrap(), "FLUSHALL").unwrap(),
        "+OK"
    );
    log.line(&["a client clears databases", by]).await;

    let next = if leader == 1 { 2 } else { 1 };
    let kelp = kelp.with_endpoints(&node.client).with_long_timeout();
    kelp.succeeds(&format!("leader move {next}"));
    log.line(&["a client changes the cluster", by, "outcome=\"ok\""])
        .await;
    log.line(&["a node leads", &format!("reason=node {leader} handed over")])
        .await;

    let slow = kelp.succeeds("slowlog -o json");
    for operation in ["txn", "flushall", "members"] {
        let named = format!(r#""operation":"{operation}""#);
        assert!(slow.contains(&named), "{operation}: {slow}");
    }
    assert!(slow.contains(r#""client":"127.0.0.1:"#), "{slow}");
    cluster.stop().unwrap();
}
