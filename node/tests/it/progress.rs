//! Progress bars are drawn on a terminal, with real amounts, and change nothing for scripts.

use std::process::{Command, Stdio};
use std::time::Duration;

use indicatif::HumanBytes;
use kelp_seams::{Rng, SeededRng};
use kelp_test_kit::{Kelp, Process, Run, Signal};

use crate::cluster::{TestCluster, eventually, free_address};
use crate::terminal::{Terminal, program};

/// How a bar is erased.
const ERASE: &str = "\r\x1b[2K";

/// Runs a command with its messages on a terminal. Returns the screen and standard output.
#[track_caller]
fn on_terminal(command: Command) -> (String, String) {
    let (status, screen, output) = Terminal::start_with(command, Some(Stdio::piped())).end();
    assert!(status.success(), "{screen}");
    let left = screen.rsplit_once(ERASE).map(|(_, left)| left);
    let is_erased = left.is_some_and(|left| left.lines().all(|line| line.starts_with("kelp: ")));
    assert!(is_erased, "{screen:?}");
    (screen, output)
}

/// Runs a command as a script does. Returns standard output and the messages, which have no bar.
#[track_caller]
fn in_script(mut command: Command) -> (String, String) {
    let Run {
        code,
        output,
        errors,
    } = Run::of(&mut command, b"").expect("it starts");
    assert_eq!(code, Some(0), "{errors}");
    let is_message = |line: &str| line.starts_with("kelp: ") && !line.contains(['\r', '\x1b']);
    assert!(errors.lines().all(is_message), "{errors:?}");
    (output, errors)
}

#[track_caller]
fn check_drawn(screen: &str, label: &str, amount: &str) {
    let mut bars = screen.split(ERASE);
    let is_drawn = bars.any(|bar| bar.contains(label) && bar.contains(amount));
    assert!(is_drawn, "no {label:?} with {amount:?} in {screen:?}");
}

/// Imports 300 records, exports them, and takes a backup. Returns the size of the backup.
fn transfer(home: &Kelp) -> String {
    let cluster = TestCluster::start(1);
    let home = home.with_endpoints(&cluster.nodes[0].member.client);
    let kelp = |line: &str| home.command(line);
    let records = (0..300).map(|number| format!("key{number:03}\tvalue\n"));
    let records: String = records.collect();
    std::fs::write(home.path("in.tsv"), &records).expect("it can be written");

    let (screen, output) = on_terminal(kelp("import in.tsv"));
    check_drawn(&screen, "importing", "3.81 KiB/3.81 KiB");
    check_drawn(&screen, "importing", "300 records");
    assert_eq!(output, in_script(kelp("import in.tsv")).0);

    let (screen, output) = on_terminal(kelp("export"));
    check_drawn(&screen, "exporting 3.81 KiB", "300 records");
    assert_eq!(
        (&output, &in_script(kelp("export")).0),
        (&records, &records)
    );
    let (_, screen, _) = Terminal::start(kelp("export")).end();
    assert!(screen.starts_with(&records), "no bar between the records");

    // It does not compress, so a snapshot at the lowest rate takes seconds.
    let rng = SeededRng::new(1);
    let noise: Vec<_> = (0..1 << 20)
        .flat_map(|_| rng.next_u64().to_le_bytes())
        .collect();
    assert!(home.run_with_input("put noise -", &noise).is_success());
    assert_eq!(in_script(kelp("backup other")).1, "");
    let (screen, output) = on_terminal(kelp("backup backup -o json"));
    let summary: serde_json::Value = serde_json::from_str(&output).expect("it is JSON");
    let size = HumanBytes(summary["bytes"].as_u64().expect("it has a size")).to_string();
    check_drawn(&screen, "copying", &format!("0 B/{size}"));
    check_drawn(&screen, "copying", &format!("{size}/{size}"));
    let (screen, output) = on_terminal(kelp("backup verify backup"));
    check_drawn(&screen, "verifying", &format!("{size}/{size}"));
    assert_eq!(
        (output, String::new()),
        in_script(kelp("backup verify backup"))
    );
    size
}

#[test]
fn import_export_backup_restore_and_a_join_by_snapshot_show_their_bytes() {
    let home = program().with_long_timeout();
    let size = transfer(&home);
    let kelp = |line: &str| home.command(line);
    in_script(kelp("certs init --ca-dir ca"));
    for node in [1, 2] {
        let line = format!("certs issue --ca-dir ca --node {node} --host 127.0.0.1 --out c{node}");
        in_script(kelp(&line));
    }
    let restore = "restore backup --dir d1 --certs c1";
    let (screen, output) = on_terminal(kelp(restore));
    check_drawn(&screen, "restoring", &format!("{size}/{size}"));
    std::fs::remove_dir_all(home.path("d1")).unwrap();
    assert_eq!((output, String::new()), in_script(kelp(restore)));

    // A restored node has no log, so a new member needs a snapshot.
    let [first, second] = [(); 2].map(|()| [(); 3].map(|()| free_address().to_string()));
    let start = |node: u16, [client, peer, http]: &[String; 3], more: &str| {
        let ports = format!("--client {client} --peer {peer} --http {http}");
        let line = format!("start --dir d{node} --certs c{node} {ports} {more}");
        Terminal::start(kelp(&line))
    };
    let mut slow = start(1, &first, "--snapshot-rate 1MiB");
    slow.until("node serves");
    let [client, peer, http] = &second;
    let add = format!(
        "--endpoints {} member add {peer} --client {client} --http {http}",
        first[0]
    );
    in_script(kelp(&format!("--endpoints {} put a 1", first[0])));
    let mut adding = Terminal::start(kelp(&format!("{add} --wait")));
    adding.until("node 2 may join");
    adding.until("waiting for node 2");
    let mut joining = start(2, &second, &format!("--join {}", first[1]));
    joining.until("waiting for the cluster");
    for terminal in [&mut adding, &mut joining] {
        terminal.until("copying the data");
        check_drawn(&terminal.until(" eta "), "", "/8.0");
    }
    drop(slow);
    let _fast = start(1, &first, "");
    joining.until("applying the log");
    let (status, screen, _) = adding.end();
    assert!(status.success(), "{screen}");
    assert!(
        screen.ends_with(&format!("{ERASE}kelp: node 2 has joined\n")),
        "{screen:?}"
    );
}

#[test]
fn a_node_that_is_added_to_a_development_cluster_is_followed_until_it_votes() {
    let home = program().with_long_timeout();
    let kelp = |line: &str| home.command(line);
    let mut dev = Terminal::start(kelp("dev --nodes 1 --base-port 0 --dir d"));
    dev.until("ready");
    let (screen, output) = on_terminal(kelp("dev node add --dir d"));
    check_drawn(&screen, "waiting for node 2", "");
    assert!(screen.ends_with("kelp: node 2 has joined\n"), "{screen:?}");
    assert!(output.starts_with("node 2 runs: "), "{output}");
    let (output, messages) = in_script(kelp("dev node add --dir d"));
    assert!(output.starts_with("node 3 runs: "), "{output}");
    assert_eq!(messages, "");
    dev.signal(Signal::TERM);
    assert!(dev.end().0.success());
}

#[test]
fn a_learner_is_awaited_without_a_bar_in_a_script() {
    let mut cluster = TestCluster::start(1);
    let new = cluster.newcomer(2);
    let (kelp, member) = (cluster.kelp(), &cluster.nodes[new].member);
    let add = format!("member add {} --client {}", member.peer, member.client);
    let mut command = kelp.command(&format!("{add} --learner --wait -o json"));
    let adding = Process::start_piped(&mut command).unwrap();
    cluster.report_when(0, |report| report.members.len() == 2);
    cluster.start_node(new);
    let added = adding.finish().unwrap();
    assert_eq!(added.errors, "kelp: node 2 has joined\n");
    assert!(added.output.starts_with("{\"id\":2,"));
    let report = cluster.report(new).unwrap();
    assert!(report.applied >= report.members_since && !report.members[new].voter);
}

#[test]
fn a_rebuild_shows_its_steps() {
    let mut cluster = TestCluster::configured(3, |options| {
        options.compared_every = Some(Duration::from_millis(200));
    });
    let [leader, wrong, _] = cluster.roles();
    cluster.put(wrong, "k");
    assert!(cluster.has(wrong, "k"));
    cluster.nodes[wrong].falsify("k");
    cluster.wait_for_failure(wrong);
    let home = program().with_long_timeout();
    let rebuild = |endpoint: &str| {
        let mut command = home.command(&format!("rebuild --endpoints {endpoint} --dir"));
        command.arg(&cluster.nodes[wrong].directory);
        command
    };
    let mut unreached = rebuild(&cluster.nodes[wrong].member.client);
    unreached.env("KELP_TIMEOUT", "100ms");
    let run = Run::of(&mut unreached, b"").unwrap();
    assert!(
        run.code == Some(3) && !run.errors.contains(['\r', '\x1b']),
        "{run:?}"
    );

    // The leader refuses while it has heard from the node lately.
    let (status, screen, _) = eventually(|| {
        let ended = Terminal::start(rebuild(&cluster.nodes[leader].member.client)).end();
        (!ended.1.contains("a moment ago")).then_some(ended)
    });
    assert!(status.success(), "{screen}");
    check_drawn(&screen, "asking the members", "0/3");
    check_drawn(&screen, "readmitting the node", "1/3");
    check_drawn(&screen, "deleting its data", "2/3");
    assert!(screen.contains(&format!("{ERASE}node ")), "{screen:?}");
}
