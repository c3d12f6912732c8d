//! What a member allows before it has the users of its cluster.

use kelp_admin::status_report::StatusReport;
use kelp_server::ports::services::members::{ChangeRequest, RequestedChange};
use kelp_test_kit::http;

use super::*;
use crate::cluster::eventually_async;
use crate::membership::addition;
use crate::raw::until_readyz;
use crate::redis::wire::Wire;

const NEW: usize = 1;

/// A restored node, whose log a new member cannot replay, and a member that copies its snapshot
/// for ever. The restored node has then executed `changes`.
async fn with_copying_member(changes: &[AccessRequest]) -> TestCluster {
    let mut cluster = start_with_logins(1);
    recovery::restore(&mut cluster, &As::Nobody, |options| {
        options.stalls_snapshots = true;
    })
    .await;
    cluster.newcomer(2);
    let admin = accepted(&cluster, 0, &certificate("admin")).await;
    for change in changes {
        execute(&admin, change).await;
    }
    let add = change(addition(&cluster.nodes[NEW], true));
    eventually_async(async || (status(&admin, &members(&add)).await? == Status::Ok).then_some(()))
        .await;
    cluster.start_node(NEW);
    eventually_async(async || {
        let admin = connect(&cluster, NEW, &certificate("admin")).await.ok()?;
        let (_, text) = call(&admin, &Request::Status).await?;
        let report = StatusReport::decode(text.as_bytes()).ok()?;
        assert_eq!(report.applied, None);
        report.leader
    })
    .await;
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

/// Sends a Redis command to the new member.
fn start_redis(cluster: &TestCluster, command: &str) -> Wire {
    let mut wire = cluster.wire(NEW);
    wire.start(command);
    wire
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_member_of_a_closed_cluster_serves_only_what_the_cluster_allows() {
    let monitor = set_user("monitor", "on cert=monitor +@metrics", false);
    let mut cluster = with_copying_member(&[monitor, AccessRequest::SetAuth { on: true }]).await;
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
    let refused = refused.iter();
    let refused = refused.map(|(who, request)| outcome(&cluster, who, request));
    let commands = ["INFO", "MONITOR", "PUBLISH c m", "CLIENT KILL ID 1"];
    let wires = commands.map(|line| start_redis(&cluster, line));
    let (refused, metrics) = tokio::join!(
        futures_util::future::join_all(refused),
        http_status(&cluster, "/metrics"),
    );
    assert_eq!(refused, [Status::Unavailable; 7]);
    assert_eq!(metrics, 503);
    for mut wire in wires {
        wire.expect_start("-");
    }
    assert_eq!(http_status(&cluster, "/livez").await, 200);
    let scrape = async || outcome(&cluster, &monitor, &Request::Metrics).await;
    eventually_async(async || (scrape().await == Status::Ok).then_some(())).await;
    assert!(cluster.nodes[0].audit().last().unwrap().contains("add"));

    // It does not open again when no member answers.
    cluster.kill(0);
    assert_eq!(
        outcome(&cluster, &As::Nobody, &report).await,
        Status::Unavailable
    );
    assert_eq!(outcome(&cluster, &admin, &report).await, Status::Ok);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_member_of_an_open_cluster_is_open_but_keeps_users_to_their_rights() {
    let cluster = with_copying_member(&[set_user("app", "on cert=app +@all ~a*", false)]).await;
    for who in [As::Nobody, certificate("unnamed")] {
        assert_eq!(outcome(&cluster, &who, &Request::Status).await, Status::Ok);
    }
    assert_eq!(http_status(&cluster, "/metrics").await, 200);
    until_readyz(
        &cluster.nodes[NEW].member.http,
        503,
        "until it has copied a snapshot",
    );
    let app = certificate("app");
    assert_eq!(
        outcome(&cluster, &app, &put("b")).await,
        Status::Unavailable
    );
    let written = cluster.client(0).get("b").await.unwrap();
    assert!(written.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_that_reaches_no_member_reports_and_lets_no_client_observe_others() {
    let mut cluster = TestCluster::start(1);
    cluster.kill(0);
    cluster.newcomer(2);
    cluster.start_node(NEW);
    assert_eq!(cluster.report(NEW).unwrap().leader, None);
    assert_eq!(http_status(&cluster, "/metrics").await, 200);
    assert_eq!(http_status(&cluster, "/readyz").await, 503);
    cluster.wire(NEW).check("PING", "PONG");
    cluster.wire(NEW).check_start("SUBSCRIBE c", "-");
}
