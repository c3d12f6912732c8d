//! Operator commands for inspecting a running cluster and changing its members.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use kelp_admin::status_report::StatusReport;
use kelp_test_kit::{ClusterNode, Kelp, Process, Run, eventually, own_host, wait_until};
use tokio::time::Instant;

use crate::driver::{client_of, program, report_when};

/// A leader counts a voter as reachable for two election timeouts after its last reply.
const SILENCE: Duration = Duration::from_millis(1_500);

/// No other text has these in it.
const KEY: &str = "unmistakable-key";
const VALUE: &str = "unmistakable-value";

/// Starts a new node with the commands that `kelp member add` printed, in other directories.
fn follow(kelp: &Kelp, advice: &str) -> Process {
    let advice = advice
        .replace("\\\n", " ")
        .replace("--ca-dir authority", "--ca-dir c/certs");
    let [certify, start] = ["kelp certs issue", "kelp start"].map(|command| {
        let line = advice.lines().find(|line| line.contains(command));
        let line = line.and_then(|line| line.split_once("kelp "));
        line.expect("the advice has the command").1
    });
    kelp.succeeds(certify);
    let (_, bundle) = certify.split_once("--out ").expect("it names a folder");
    let start = start.replace("/var/lib/kelp", &format!("data-{bundle}"));
    let mut start = kelp.command(&format!("{start} --log error,openraft=off"));
    Process::start_piped(&mut start).expect("the program starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn diagnostics_show_health_and_load_but_no_user_data() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let known = cluster.node(2).unwrap().client;
    let kelp = kelp.with_endpoints(&known);
    kelp.succeeds(&format!("put {KEY} {VALUE}"));
    assert!(kelp.succeeds("scan").contains(VALUE));

    let healthy = eventually(async || Some(kelp.run("status")).filter(Run::is_success));
    let status = healthy.await.text();
    assert!(status.contains("can lose 1 more"), "{status}");

    shows_the_current_writes(&kelp, &known);
    collects_neither_keys_nor_values(&kelp);

    let mut top = Process::start_piped(&mut kelp.command("top --every 200ms -o json")).unwrap();
    let mut samples = BufReader::new(top.child().stdout.take().unwrap()).lines();
    let mut next_sample = || samples.next().expect("it goes on").unwrap();
    next_sample();
    cluster.kill(&[2]).await.unwrap();
    while next_sample().contains(r#""node":2"#) {}
    assert!(next_sample().contains(r#""node":3"#));
    cluster.stop().unwrap();
}

fn shows_the_current_writes(kelp: &Kelp, known: &str) {
    let client = client_of(known);
    let writer = tokio::spawn(async move { while client.put(KEY, VALUE).await.is_ok() {} });
    let top = kelp.succeeds("top --times 1 --every 300ms");
    assert!(!writer.is_finished(), "a write has failed");
    writer.abort();
    let rows: Vec<Vec<&str>> = top
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(rows[0][..3], ["NODE", "ROLE", "WRITES/S"], "{top}");
    let nodes: Vec<&str> = rows[1..].iter().map(|row| row[0]).collect();
    assert_eq!(nodes, ["1", "2", "3"], "{top}");
    let leaders = rows.iter().filter(|row| row[1] == "leader");
    assert_eq!(leaders.count(), 1, "{top}");
    // The client writes through this one.
    assert_ne!(rows[2][2], "0", "{top}");
}

fn collects_neither_keys_nor_values(kelp: &Kelp) {
    let printed = kelp.check("doctor --out findings", 0, "").text();
    let mut names = BTreeSet::new();
    let mut all = printed;
    let findings = fs::read_dir(kelp.path("findings"));
    for file in findings.expect("it was made") {
        let file = file.expect("the directory can be read");
        names.insert(file.file_name().to_string_lossy().into_owned());
        // Nothing is compressed, so that operators can review the files.
        all += &fs::read_to_string(file.path()).expect("it is a file with text");
    }
    for name in ["status.txt", "status.json", "version.txt", "README.txt"] {
        assert!(names.contains(name), "{name}: {names:?}");
    }
    for node in 1..=3 {
        for name in [format!("node{node}.json"), format!("node{node}.metrics")] {
            assert!(names.contains(&name), "{name}: {names:?}");
        }
        assert!(all.contains(&format!("\"node\":{node},\"role\"")), "{all}");
    }
    let counted = all.matches("\nkelp_client_requests_total{");
    assert!(counted.count() >= 3, "{all}");
    for secret in [KEY, VALUE, "-----BEGIN"] {
        assert!(!all.contains(secret), "{secret}: {all}");
    }
}

#[test]
fn the_nodes_of_a_development_cluster_are_stopped_and_not_killed() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let nodes = cluster.nodes().unwrap();
    cluster.stop().unwrap();
    for node in nodes {
        let log = fs::read_to_string(&node.log).unwrap();
        assert!(log.contains("node stopped"), "node {}: {log}", node.id);
        assert!(!log.contains(" ERROR "), "node {}: {log}", node.id);
    }
}

/// Runs a change of the voters that waits for a node, and calls `release` once it has begun.
///
/// On a busy machine the leader can change until the command's time is up. Then nothing has begun,
/// and the command says so.
async fn begin_change(kelp: &Kelp, line: &str, endpoint: &str, release: impl FnOnce()) {
    let start = || Process::start_piped(&mut kelp.command(line)).expect("the program starts");
    let mut command = start();
    wait_until(async || {
        let has_ended = command.child().try_wait().expect("it is a child").is_some();
        let has_begun = report_when(endpoint, |_| true).await.members_changing;
        if has_ended && !has_begun {
            let ended = std::mem::replace(&mut command, start()).finish();
            let ended = ended.expect("it wrote text");
            assert!(matches!(ended.code, Some(3 | 4)), "{ended:?}");
        }
        has_begun
    })
    .await;
    release();
    let done = command.finish().expect("it wrote text");
    assert!(matches!(done.code, Some(0 | 4)), "{done:?}");
}

#[tokio::test]
async fn members_are_forgotten_forced_out_and_promoted() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let nodes = cluster.nodes().unwrap();
    // The first leads; of the others, one dies and one is to leave.
    let leader = report_when(&nodes[0].client, |report| report.leader.is_some()).await;
    let leads = |node: &ClusterNode| Some(node.id) == leader.leader;
    let (first, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(leads);
    let [first, dead, leaving] = [&first[0], &others[0], &others[1]];
    let kelp = kelp.with_endpoints(&first.client);
    kelp.succeeds(&format!("put {KEY} {VALUE}"));
    cluster.kill(&[dead.id]).await.unwrap();
    let killed = Instant::now();

    // The command queries all members before it prints the next steps, and two are down.
    let add = |number, how| {
        let line = format!("member add {}:4801 {how} --timeout 1s", own_host(number));
        kelp.check(&line, 0, "").text()
    };
    let late = add(4, "--join-within 1ms");
    let _learner = follow(&kelp, &add(5, "--learner"));

    let is_member = |report: &StatusReport, id| report.members.iter().any(|member| member.id == id);
    report_when(&first.client, |report| !is_member(report, 4)).await;
    let late = follow(&kelp, &late).finish().unwrap();
    let refusal = late.text();
    assert_eq!(late.code, Some(5), "{refusal}");
    assert!(refusal.contains("node 4 is not a member"), "{refusal}");
    assert!(refusal.contains("was not started in time"), "{refusal}");

    tokio::time::sleep_until(killed + SILENCE).await;
    let removal = format!("member remove {}", leaving.id);
    kelp.check(&removal, 5, "--force");
    let forced = format!("{removal} --force");
    begin_change(&kelp, &forced, &first.client, || {
        cluster.restart(dead.id).unwrap();
    })
    .await;
    let report = eventually(async || {
        let report = report_when(&first.client, |report| !report.members_changing).await;
        // The next leader finishes the removal if it has the first entry, and drops it if not.
        if is_member(&report, leaving.id) {
            kelp.run(&forced);
            return None;
        }
        Some(report)
    })
    .await;

    let has_vote = |report: &StatusReport| {
        let mut members = report.members.iter();
        members.any(|member| member.id == 5 && member.voter)
    };
    assert!(!has_vote(&report), "nobody gave it one: {report:?}");
    let seen = leader.members_since.expect("it has members");
    let stale = format!("member promote 5 --expect {seen}");
    wait_until(async || {
        let refusal = kelp.run(&stale);
        assert!(
            !refusal.is_success(),
            "others were added since: {refusal:?}"
        );
        refusal.text().contains("the members changed since")
    })
    .await;
    wait_until(async || {
        // An earlier try may have ended with an unknown outcome.
        let promotion = kelp.run("member promote n5");
        promotion.is_success() || promotion.text().contains("has a vote already")
    })
    .await;
    report_when(&first.client, has_vote).await;
    let get = format!("get {KEY} --endpoints {}:4800", own_host(5));
    assert_eq!(kelp.succeeds(&get), format!("{VALUE}\n"));
    cluster.stop().unwrap();
}
