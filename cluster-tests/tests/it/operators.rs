//! Operator commands for inspecting a running cluster and changing its members.
#![expect(
    clippy::disallowed_methods,
    reason = "this test looks at files and at the time"
)]

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use kelp_client::Client;
use kelp_cluster_tests::{ClusterNode, DevCluster, kelp_program, until};
use kelp_server::status_report::StatusReport;
use tokio::process::{Child, Command};
use tokio::time::Instant;

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A leader counts a voter as reachable for two election timeouts after its last reply.
const SILENCE: Duration = Duration::from_millis(1_500);

/// No other text has these in it.
const KEY: &str = "unmistakable-key";
const VALUE: &str = "unmistakable-value";

/// Runs commands in `folder`, next to the cluster `c`, against one of its nodes.
struct Operator {
    program: PathBuf,
    folder: PathBuf,
    known: String,
}

impl Operator {
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(&self.folder)
            .env("KELP_ENDPOINTS", &self.known)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// The exit code and output of a command line.
    async fn run(&self, line: &str) -> (Option<i32>, String) {
        let output = self.command(line).output().await;
        said(output.expect("the program starts"))
    }

    /// The output of a command line that must succeed.
    async fn does(&self, line: &str) -> String {
        let (code, said) = self.run(line).await;
        assert_eq!(code, Some(0), "kelp {line}: {said}");
        said
    }

    fn client(&self) -> Client {
        let client = Client::builder().endpoints([&self.known]);
        let client = client.timeout(TIMEOUT).build();
        client.expect("the address is one")
    }

    /// Waits until the node's status report satisfies the predicate.
    async fn until(&self, is_so: impl Fn(&StatusReport) -> bool) -> StatusReport {
        let client = self.client();
        until(async || {
            let report = client.status().await.ok()?;
            let report = StatusReport::decode(report.as_bytes()).expect("it is understood");
            is_so(&report).then_some(report)
        })
        .await
    }

    /// Starts a new node with the commands that `kelp member add` printed, in other directories.
    async fn follow(&self, advice: &str) -> Child {
        let advice = advice
            .replace("\\\n", " ")
            .replace("--ca-dir authority", "--ca-dir c/certs");
        let certify = advice
            .lines()
            .find(|line| line.contains("kelp certs issue"));
        let start = advice.lines().find(|line| line.contains("kelp start"));
        let [certify, start] = [certify, start].map(|line| {
            let (_, arguments) = line
                .and_then(|line| line.split_once("kelp "))
                .expect("it is told what to do");
            arguments
        });
        self.does(certify).await;
        let (_, bundle) = certify.split_once("--out ").expect("it names a folder");
        let start = start.replace("/var/lib/kelp", &format!("data-{bundle}"));
        let mut start = self.command(&start);
        start.args(["--log", "error,openraft=off"]);
        start.stdout(Stdio::piped()).stderr(Stdio::piped());
        start.spawn().expect("the program starts")
    }
}

fn said(output: Output) -> (Option<i32>, String) {
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("it speaks in UTF-8");
    (output.status.code(), text)
}

/// An address of this machine that no other test uses, so that all ports are free there.
fn own_host(number: u8) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{number}.{high}.{low}")
}

#[tokio::test]
async fn diagnostics_show_health_and_load_but_no_user_data() {
    let directory = tempfile::tempdir().unwrap();
    let program = kelp_program().unwrap();
    let cluster = DevCluster::start(&program, &directory.path().join("c")).unwrap();
    let operator = Operator {
        program,
        folder: directory.path().to_path_buf(),
        known: cluster.node(2).unwrap().client,
    };
    operator.does(&format!("put {KEY} {VALUE}")).await;
    assert!(operator.does("scan").await.contains(VALUE));

    let (_, status) = until(async || {
        let answer = operator.run("status").await;
        (answer.0 == Some(0)).then_some(answer)
    })
    .await;
    assert!(status.contains("can lose 1 more"), "{status}");

    shows_the_writes_of_now(&operator).await;
    collects_neither_keys_nor_values(&operator).await;
    cluster.stop().unwrap();
}

async fn shows_the_writes_of_now(operator: &Operator) {
    let client = operator.client();
    let write = async {
        loop {
            let written = client.put(KEY, VALUE).await;
            written.expect("nobody is missing");
        }
    };
    let top = tokio::select! {
        top = operator.does("top --times 1 --every 300ms") => top,
        () = write => unreachable!("it writes for ever"),
    };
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

async fn collects_neither_keys_nor_values(operator: &Operator) {
    let printed = operator.does("doctor --out findings").await;
    let mut names = BTreeSet::new();
    let mut all = printed;
    let findings = fs::read_dir(operator.folder.join("findings"));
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
    let directory = tempfile::tempdir().unwrap();
    let program = kelp_program().unwrap();
    let cluster = DevCluster::start(&program, &directory.path().join("c")).unwrap();
    let nodes = cluster.nodes().unwrap();
    cluster.stop().unwrap();
    for node in nodes {
        let log = fs::read_to_string(&node.log).unwrap();
        assert!(log.contains("node stopped"), "node {}: {log}", node.id);
        assert!(!log.contains(" ERROR "), "node {}: {log}", node.id);
    }
}

#[tokio::test]
async fn members_are_forgotten_forced_out_and_promoted() {
    let directory = tempfile::tempdir().unwrap();
    let program = kelp_program().unwrap();
    let cluster = DevCluster::start(&program, &directory.path().join("c")).unwrap();
    let nodes = cluster.nodes().unwrap();
    let mut operator = Operator {
        program,
        folder: directory.path().to_path_buf(),
        known: nodes[0].client.clone(),
    };
    // The first goes on leading, of the others one dies and one is to leave.
    let leader = operator.until(|report| report.leader.is_some()).await;
    let leads = |node: &ClusterNode| Some(node.id) == leader.leader;
    let (first, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(leads);
    let [first, dead, leaving] = [&first[0], &others[0], &others[1]];
    operator.known.clone_from(&first.client);
    operator.does(&format!("put {KEY} {VALUE}")).await;
    cluster.kill(&[dead.id]).await.unwrap();
    let killed = Instant::now();

    // The command queries all members before it prints the next steps, and two are down.
    let add = async |number, how| {
        let host = own_host(number);
        let line = format!("member add {host}:4801 {how} --timeout 1s");
        operator.does(&line).await
    };
    let late = add(4, "--join-within 1ms").await;
    let learner = add(5, "--learner").await;
    let mut learner = operator.follow(&learner).await;

    let is_member = |report: &StatusReport, id| report.members.iter().any(|member| member.id == id);
    operator.until(|report| !is_member(report, 4)).await;
    let late = operator.follow(&late).await.wait_with_output();
    let (code, refusal) = said(late.await.unwrap());
    assert_eq!(code, Some(5), "{refusal}");
    assert!(refusal.contains("node 4 is not a member"), "{refusal}");
    assert!(refusal.contains("was not started in time"), "{refusal}");

    tokio::time::sleep_until(killed + SILENCE).await;
    let removal = format!("member remove {}", leaving.id);
    let (code, refusal) = operator.run(&removal).await;
    assert_eq!(code, Some(5), "{refusal}");
    assert!(refusal.contains("--force"), "{refusal}");
    let mut forced = operator.command(&format!("{removal} --force"));
    let forced = forced.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    operator.until(|report| report.members_changing).await;
    cluster.restart(dead.id).unwrap();
    let (code, done) = said(forced.unwrap().wait_with_output().await.unwrap());
    // After a leader change the outcome is unknown, and the next leader finishes the removal.
    assert!(matches!(code, Some(0 | 4)), "{code:?}: {done}");
    let is_out = |report: &StatusReport| !is_member(report, leaving.id) && !report.members_changing;
    let report = operator.until(is_out).await;

    let has_vote = |report: &StatusReport| {
        let mut members = report.members.iter();
        members.any(|member| member.id == 5 && member.voter)
    };
    assert!(!has_vote(&report), "nobody gave it one: {report:?}");
    let seen = leader.members_since.expect("it has members");
    let stale = format!("member promote 5 --expect {seen}");
    until(async || {
        let (code, refusal) = operator.run(&stale).await;
        assert_ne!(code, Some(0), "others were added since: {refusal}");
        let is_refused = refusal.contains("the members changed since");
        is_refused.then_some(())
    })
    .await;
    until(async || (operator.run("member promote 5").await.0 == Some(0)).then_some(())).await;
    operator.until(has_vote).await;
    let get = format!("get {KEY} --endpoints {}:4800", own_host(5));
    assert_eq!(operator.does(&get).await, format!("{VALUE}\n"));
    cluster.stop().unwrap();
    learner.kill().await.unwrap();
}
