//! What a member allows before it has the users of its cluster.

use kelp_node::members::{ChangeRequest, RequestedChange, RequestedMember};
use kelp_node::status_report::StatusReport;
use kelp_test_kit::http;

use super::*;
use crate::cluster::{eventually, runtime, wait_until};
use crate::raw::until_readyz;
use crate::redis::wire::Wire;

const NEW: usize = 1;

/// A restored node, whose log a new member cannot replay, and a member that copies its snapshot
/// for ever. The restored node has then executed `changes`.
fn with_copying_member(changes: &[AccessRequest]) -> TestCluster {
    let mut cluster = start_with_logins(1);
    recovery::restore(&mut cluster, &As::Nobody, |options| {
        options.stalls_snapshots = true;
    });
    cluster.newcomer(2);
    runtime().block_on(async {
        let admin = connect(&cluster, 0, &certificate("admin")).await.unwrap();
        for change in changes {
            execute(&admin, change).await;
        }
        let add = change(RequestedChange::Add {
            id: None,
            member: RequestedMember::from(&cluster.nodes[NEW].member),
            stays_learner: true,
            join_within_ms: None,
        });
        eventually(async || (status(&admin, &members(&add)).await? == Status::Ok).then_some(()))
            .await;
    });
    cluster.start_node(NEW);
    runtime().block_on(eventually(async || {
        let admin = connect(&cluster, NEW, &certificate("admin")).await.ok()?;
        let (_, text) = call(&admin, &Request::Status).await?;
        let report = StatusReport::decode(text.as_bytes()).ok()?;
        assert_eq!(report.applied, None);
        report.leader
    }));
    cluster
}

fn change(change: RequestedChange) -> String {
    let expected = None;
    ChangeRequest { expected, change }.encode()
}

/// The status of a request to the new member, or else of the hello.
async fn outcome(cluster: &TestCluster, who: &As, request: &Request<'_>) -> Status {
    match connect(cluster, NEW, who).await {
        Ok(connection) => status(&connection, request).await.unwrap(),
        Err(ConnectError::Refused { status, .. }) => status,
        Err(error) => panic!("{error}"),
    }
}

async fn http_status(cluster: &TestCluster, path: &str) -> u16 {
    let page = http::get(&cluster.nodes[NEW].member.http, path).await;
    page.unwrap().status
}

async fn redis_allows(cluster: &TestCluster, command: &str) -> bool {
    let mut wire = Wire::open(&cluster.nodes[NEW].resp).await;
    !wire.ask(command).await.starts_with('-')
}

#[test]
fn a_new_member_of_a_closed_cluster_serves_only_what_the_cluster_allows() {
    let monitor = set_user("monitor", "on cert=monitor +@metrics", false);
    let mut cluster = with_copying_member(&[monitor, AccessRequest::SetAuth { on: true }]);
    let (admin, monitor) = (certificate("admin"), certificate("monitor"));
    let (unnamed, report) = (certificate("unnamed"), Request::Status);
    let remove = change(RequestedChange::Remove { id: 2, force: true });
    let backup = Request::Backup {
        step: b"\"begin\"",
        deadline: None,
    };
    let refused = [
        (&As::Nobody, report),
        (&unnamed, Request::Metrics),
        (&monitor, get("k")),
        (&monitor, put("k")),
        (&monitor, members(&remove)),
        // Without the users, it cannot write the audit record of these two.
        (&admin, members(&remove)),
        (&admin, backup),
    ];
    runtime().block_on(async {
        let refused = refused.iter();
        let refused = refused.map(|(who, request)| outcome(&cluster, who, request));
        let commands = ["INFO", "MONITOR", "PUBLISH c m", "CLIENT KILL ID 1"];
        let (refused, allowed, metrics) = tokio::join!(
            futures_util::future::join_all(refused),
            futures_util::future::join_all(commands.map(|line| redis_allows(&cluster, line))),
            http_status(&cluster, "/metrics"),
        );
        assert_eq!(refused, [Status::Unavailable; 7]);
        assert_eq!((allowed, metrics), (vec![false; 4], 503));
        assert_eq!(http_status(&cluster, "/livez").await, 200);
        let scrape = async || outcome(&cluster, &monitor, &Request::Metrics).await;
        wait_until(async || scrape().await == Status::Ok).await;
    });
    assert!(cluster.audit(0).last().unwrap().contains("add"));

    // It does not open again when no member answers.
    cluster.kill(0);
    runtime().block_on(async {
        assert_eq!(
            outcome(&cluster, &As::Nobody, &report).await,
            Status::Unavailable
        );
        assert_eq!(outcome(&cluster, &admin, &report).await, Status::Ok);
    });
}

#[test]
fn a_new_member_of_an_open_cluster_is_open_but_keeps_users_to_their_rights() {
    let cluster = with_copying_member(&[set_user("app", "on cert=app +@all ~a*", false)]);
    runtime().block_on(async {
        for who in [As::Nobody, certificate("unnamed")] {
            assert_eq!(outcome(&cluster, &who, &Request::Status).await, Status::Ok);
        }
        assert_eq!(http_status(&cluster, "/metrics").await, 200);
        until_readyz(
            &cluster.nodes[NEW].member.http,
            503,
            "until it has copied a snapshot",
        )
        .await;
        let app = certificate("app");
        assert_eq!(
            outcome(&cluster, &app, &put("b")).await,
            Status::Unavailable
        );
        let written = cluster.client(0).get("b").await.unwrap();
        assert!(written.is_none());
    });
}

#[test]
fn a_node_that_reaches_no_member_reports_and_lets_no_client_observe_others() {
    let mut cluster = TestCluster::start(1);
    cluster.kill(0);
    cluster.newcomer(2);
    cluster.start_node(NEW);
    runtime().block_on(async {
        assert_eq!(cluster.report(NEW).await.unwrap().leader, None);
        assert_eq!(http_status(&cluster, "/metrics").await, 200);
        assert_eq!(http_status(&cluster, "/readyz").await, 503);
        assert!(redis_allows(&cluster, "PING").await);
        assert!(!redis_allows(&cluster, "SUBSCRIBE c").await);
    });
}
