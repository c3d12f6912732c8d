//! A node's reports can be fetched through another node.

use kelp_admin::status_report::StatusReport;
use kelp_client::{ClientError, Executed};
use kelp_server::observe::reports::{ReportKind, ReportRequest};

use crate::cluster::{TestCluster, eventually, long_timeout, wait_until};
use crate::terminal::program;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn any_node_passes_a_question_on_to_the_member_that_it_is_about() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let client = cluster.client(0);
    let ask = async |node: u16, report: ReportKind| {
        let question = ReportRequest { report, node };
        client
            .change_members(&question.encode(), &long_timeout())
            .await
    };
    for id in 1..=3 {
        let status = ask(id, ReportKind::Status).await.expect("it is reached");
        let report = StatusReport::decode(status.as_bytes()).expect("it is understood");
        assert_eq!(report.node, id);
        let metrics = ask(id, ReportKind::Metrics).await.expect("it is reached");
        assert!(metrics.contains(&format!("node=\"{id}\"")), "{metrics}");
        let slow = ask(id, ReportKind::SlowLog).await.expect("it is reached");
        assert!(slow.starts_with('['), "{slow}");
    }
    assert_not_reached(ask(9, ReportKind::Status).await);
    let killed = if leader == 2 { 1 } else { 2 };
    cluster.kill(killed);
    let id = cluster.nodes[killed].id.get();
    assert_not_reached(ask(id, ReportKind::Status).await);
}

fn assert_not_reached(answer: Result<String, ClientError>) {
    let error = answer.expect_err("nobody can answer");
    assert_eq!(error.executed(), Executed::No, "{error}");
    assert!(error.to_string().contains("not reached"), "{error}");
}

#[test]
fn the_leader_names_who_answers_it_and_each_node_whom_it_reaches() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let killed = (0..3).find(|at| *at != leader).expect("there are three");
    cluster.kill(killed);
    let gone = cluster.nodes[killed].id.get();
    eventually(|| {
        let report = cluster.report(leader).ok()?;
        let answering = report.answering?;
        let link = report.links.iter().find(|link| link.peer == gone)?;
        let is_known = !answering.contains(&gone) && !link.reached && link.error.is_some();
        (is_known && answering.len() == 2 && report.hears_leader).then_some(())
    });
}

#[test]
fn a_member_whose_address_is_not_reached_from_here_is_seen_through_another_one() {
    let cluster = TestCluster::configured(3, |options| options.hidden = Some(3));
    // With the default timeout, because one address does not answer.
    let kelp = program().with_endpoints(&cluster.nodes[0].member.client);
    let sees = |line: &str| kelp.check(line, 0, "").text();
    // The nodes need some time to reach each other.
    wait_until(|| kelp.run("status").is_success());

    for line in ["status -o json", "member list -o json"] {
        let reported = sees(line);
        assert_eq!(
            reported.matches(r#""state":"up""#).count(),
            3,
            "{line}: {reported}"
        );
    }
    let version = concat!(r#""version":""#, env!("CARGO_PKG_VERSION"), '"');
    assert_eq!(sees("status -o json").matches(version).count(), 3);
    let top = sees("top --times 1 --every 300ms");
    let nodes: Vec<&str> = top
        .lines()
        .skip(1)
        .filter_map(|row| row.split_whitespace().next())
        .collect();
    assert_eq!(nodes, ["1", "2", "3"], "{top}");
    let slow = sees("slowlog");
    assert!(!slow.contains("does not say"), "{slow}");
    sees("doctor --out findings");
    let metrics = std::fs::read_to_string(kelp.path("findings/node3.metrics"));
    let metrics = metrics.expect("it was written");
    assert!(metrics.contains("node=\"3\""), "{metrics}");
}
