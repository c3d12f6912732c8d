//! Given bad input, the real binary fails fast with one line and an exit code, and loses no data.
#![expect(
    clippy::disallowed_methods,
    reason = "this test starts programs, looks at files and looks for free ports"
)]

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use kelp_cluster_tests::kelp_program;
use rustix::process::{Pid, Signal};

/// Longer than any reply takes on a busy machine. Certificate errors are reported much sooner.
const TIMEOUT: &str = "60s";

/// An unprivileged user.
const NOBODY: u32 = 65_534;

/// A working directory and the `kelp` binary.
struct Fixture {
    program: PathBuf,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self {
            program: kelp_program().expect("it was built before"),
            folder: tempfile::tempdir().expect("a temporary folder"),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// A command for `line` in the working directory, without any `KELP_` variable.
    fn command(&self, line: &str) -> Command {
        self.command_of(&self.program, line)
    }

    fn command_of(&self, program: &Path, line: &str) -> Command {
        let mut command = Command::new(program);
        command.args(words(line)).current_dir(self.folder.path());
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("KELP_") {
                command.env_remove(variable);
            }
        }
        command
    }

    fn run(&self, line: &str, input: &[u8]) -> Output {
        let mut child = self
            .command(line)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        // A program that refuses its arguments reads nothing.
        let _ = child
            .stdin
            .take()
            .expect("a pipe was asked for")
            .write_all(input);
        child.wait_with_output().expect("it ends by itself")
    }

    /// Runs `line` and asserts its exit code and message.
    #[track_caller]
    fn check(&self, line: &str, exit: i32, says: &str) {
        self.check_with(line, b"", exit, says);
    }

    #[track_caller]
    fn check_with(&self, line: &str, input: &[u8], exit: i32, says: &str) {
        let output = self.run(line, input);
        let shown: String = line.chars().take(200).collect();
        let words = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(exit), "kelp {shown}: {words}");
        assert!(words.contains(says), "kelp {shown}: {words}");
        if exit != 0 {
            assert!(words.starts_with("kelp: "), "kelp {shown}: {words}");
            assert_eq!(words.lines().count(), 1, "kelp {shown}: {words}");
        }
    }

    fn certify_node(&self, prefix: &str, node: u16) {
        self.check(
            &format!("certs issue --ca-dir {prefix}ca --node {node} --out {prefix}n{node}"),
            0,
            "",
        );
    }

    fn start(&self, line: &str) -> RunningNode {
        let child = self.command(line).spawn();
        RunningNode(child.expect("the program starts"))
    }

    /// Creates the CA `ca` and the bundles `n1` and `client`.
    fn certify(&self, prefix: &str) {
        self.check(&format!("certs init --ca-dir {prefix}ca"), 0, "");
        self.certify_node(prefix, 1);
        self.check(
            &format!("certs issue --ca-dir {prefix}ca --client app --out {prefix}client"),
            0,
            "",
        );
    }
}

/// The words of a line; two quotes stand for an empty word.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace()
        .map(|word| if word == "''" { "" } else { word })
        .collect()
}

/// The first of `count` ports in a row that are free now.
fn free_ports(count: u16) -> u16 {
    // Tests run in parallel and bind their ports later, so no port is offered twice.
    static OFFERED: AtomicU16 = AtomicU16::new(0);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    // Below the ephemeral range, so that no other socket gets one by chance.
    let first = 12_000 + u16::try_from(std::process::id() % 15_000).expect("it is below 15,000");
    std::iter::repeat_with(|| first + OFFERED.fetch_add(count, Ordering::Relaxed))
        .find(|port| (*port..*port + count).all(is_free))
        .expect("some ports are free")
}

/// A node that is killed when the test ends before it.
struct RunningNode(Child);

impl RunningNode {
    /// Sends a signal and returns the exit code.
    fn end(mut self, signal: Signal) -> Option<i32> {
        let pid = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw);
        let pid = pid.expect("a process has a positive number");
        rustix::process::kill_process(pid, signal).expect("it was not waited for yet");
        self.0.wait().expect("it is a child").code()
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_wrong_command_line_is_reported_before_any_change() {
    let fixture = Fixture::new();
    fixture.certify("");
    let start = "start --dir data --certs n1";
    for (line, says) in [
        ("get key --bogus", "unexpected argument '--bogus'"),
        ("get key --endpoints nowhere", "not host:port"),
        ("get key --timeout 0s", "leaves no time"),
        ("get key --ca absent.crt", "no such file"),
        ("scan --limit 0", "--limit"),
        ("bench --value-bytes 9MiB", "at most 8 MiB"),
        (start, "--join 127.0.0.1:4801 founds"),
        (&format!("{start} --sync often"), "always, everysec or no"),
        (&format!("{start} --workers 0"), "from 1 to 1024"),
        (&format!("{start} --heartbeat 5"), "needs a unit"),
        (
            &format!("{start} --join 10.0.0.1:4801"),
            "--client 127.0.0.1:4800",
        ),
        (
            &format!("{start} --join 127.0.0.1:4801,127.0.0.1:4802"),
            "3 apart",
        ),
        (
            &format!("{start} --join 127.0.0.1:4801 --name west"),
            "--name west",
        ),
        (
            "start --dir data --certs absent --join 127.0.0.1:4801",
            "kelp certs",
        ),
        ("dev --nodes 0", "--nodes"),
        ("dev node start 1 --dir absent", "no development cluster"),
    ] {
        fixture.check(line, 2, says);
    }
    assert!(!fixture.path("data").exists());
}

#[test]
fn a_directory_that_is_not_ours_is_refused_and_left_alone() {
    let fixture = Fixture::new();
    fixture.certify("");
    fs::create_dir(fixture.path("foreign")).unwrap();
    fs::write(fixture.path("foreign/notes"), "precious").unwrap();
    fs::write(fixture.path("file"), "precious").unwrap();
    for (directory, says) in [
        ("foreign", "holds notes"),
        ("file", "is a file"),
        ("file/below", "is a file"),
        // Not even root can create directories there.
        ("/sys/kelp-test", "choose another with --dir"),
    ] {
        let start = format!(
            "start --dir {directory} --certs n1 --join 127.0.0.1:4801 --log error,openraft=off"
        );
        fixture.check(&start, 5, says);
        fixture.check(&format!("dev --base-port 0 --dir {directory}"), 5, says);
    }
    let names: Vec<_> = fs::read_dir(fixture.path("foreign")).unwrap().collect();
    assert_eq!(names.len(), 1);
    assert_eq!(
        fs::read(fixture.path("foreign/notes")).unwrap(),
        b"precious"
    );
    assert_eq!(fs::read(fixture.path("file")).unwrap(), b"precious");
    fixture.check(
        "certs issue --ca-dir ca --node 1 --out n1",
        5,
        "exists already",
    );
}

#[test]
fn without_a_node_every_command_is_unavailable_and_says_how_to_start_one() {
    let fixture = Fixture::new();
    for command in ["get key", "put key value", "del key", "scan", "status"] {
        let line = format!("{command} --endpoints 127.0.0.1:1 --timeout 300ms");
        fixture.check(&line, 3, "`kelp dev` or `kelp start`");
    }
}

#[test]
fn a_running_node_refuses_what_is_wrong_and_loses_nothing() {
    let fixture = Fixture::new();
    fixture.certify("");
    fixture.certify("other-");
    let port = free_ports(3);
    let (peer, http) = (port + 1, port + 2);
    let listeners = format!(
        "--client 127.0.0.1:{port} --peer 127.0.0.1:{peer} --http 127.0.0.1:{http} --log error,openraft=off"
    );
    let join = format!("--join 127.0.0.1:{peer}");
    let reach = format!("--endpoints 127.0.0.1:{port} --timeout {TIMEOUT}");

    let node = fixture.start(&format!("start --dir data --certs n1 {listeners} {join}"));
    fixture.check(&format!("put key value {reach}"), 0, "");
    refuses_bad_requests(&fixture, &reach);
    refuses_wrong_certificates(&fixture, &reach);
    ends_a_watch_that_nobody_reads(&fixture, &reach);
    fixture.check(&format!("backup data {reach}"), 5, "is no backup");
    fixture.check(&format!("backup copy {reach}"), 0, "");
    fixture.check("recover --dir data", 5, "must not run");

    let elsewhere = format!("start --dir elsewhere --certs n1 {listeners} {join}");
    fixture.check(&elsewhere, 3, "choose another with --client");
    fixture.check(&format!("dev --dir dev --base-port {port}"), 3, "is taken");
    let again = format!("start --dir data --certs n1 {listeners}");
    fixture.check(&again, 5, "is open already");
    assert_eq!(node.end(Signal::TERM), Some(0));

    finds_damage_in_a_backup(&fixture);
    refuses_wrong_restores(&fixture);

    let unrelated = format!("start --dir data --certs other-n1 {listeners}");
    fixture.check(&unrelated, 5, "data belongs to node 1 of cluster");
    // This file detects a copied directory, if the file system has creation times.
    let origin = fixture.path("data/ORIGIN");
    if fs::metadata(&origin).unwrap().created().is_ok() {
        fs::create_dir(fixture.path("copied")).unwrap();
        fs::copy(&origin, fixture.path("copied/ORIGIN")).unwrap();
        let copied = format!("start --dir copied --certs n1 {listeners} {join}");
        fixture.check(&copied, 5, "is a copy of the data directory");
    }

    // A renamed directory is not a copy. The member list is in the log by now.
    fs::rename(fixture.path("data"), fixture.path("renamed")).unwrap();
    let node = fixture.start(&format!("start --dir renamed --certs n1 {listeners}"));
    let output = fixture.run(&format!("get key {reach}"), b"");
    assert_eq!(output.stdout, b"value\n");
    assert_eq!(node.end(Signal::INT), Some(130));
}

#[test]
fn the_list_of_members_is_needed_only_once() {
    let fixture = Fixture::new();
    fixture.certify("");
    fixture.certify_node("", 2);
    fixture.certify_node("", 3);
    let first = free_ports(9);
    let client = |node: u16| first + 3 * (node - 1);
    let start = |node: u16, list: &str| {
        let port = client(node);
        fixture.start(&format!(
            "start --dir data{node} --certs n{node} --client 127.0.0.1:{port} \
             --peer 127.0.0.1:{} --http 127.0.0.1:{} --log error,openraft=off {list}",
            port + 1,
            port + 2,
        ))
    };
    let list = format!(
        "--join 127.0.0.1:{},127.0.0.1:{},127.0.0.1:{}",
        client(1) + 1,
        client(2) + 1,
        client(3) + 1,
    );
    for list in [list.as_str(), ""] {
        let nodes: Vec<RunningNode> = (1..=3).map(|node| start(node, list)).collect();
        for node in 1..=3 {
            let port = client(node);
            let reach = format!("--endpoints 127.0.0.1:{port} --timeout {TIMEOUT}");
            fixture.check(&format!("put key{node} value {reach}"), 0, "");
        }
        drop(nodes);
    }
}

#[test]
fn a_node_goes_on_when_its_log_lines_cannot_be_written() {
    let fixture = Fixture::new();
    fixture.certify("");
    let port = free_ports(3);
    let full = fs::File::options().write(true).open("/dev/full");
    let line = format!(
        "start --dir data1 --certs n1 --client 127.0.0.1:{port} --peer 127.0.0.1:{} \
         --http 127.0.0.1:{} --log debug --join 127.0.0.1:{}",
        port + 1,
        port + 2,
        port + 1,
    );
    let mut command = fixture.command(&line);
    let child = command.stderr(full.expect("every Linux has it")).spawn();
    let node = RunningNode(child.expect("the program starts"));
    let reach = format!("--endpoints 127.0.0.1:{port} --timeout {TIMEOUT}");
    fixture.check(&format!("put key value {reach}"), 0, "");
    fixture.check(&format!("get key {reach}"), 0, "");
    drop(node);
}

/// Expects no running node and a backup in `copy`, which it leaves intact.
fn finds_damage_in_a_backup(fixture: &Fixture) {
    fixture.check("backup verify copy", 0, "");
    let files = fs::read_dir(fixture.path("copy")).expect("it was made");
    let mut names: Vec<String> = files
        .map(|file| file.expect("the folder can be read").file_name())
        .map(|name| name.into_string().expect("it is text"))
        .filter(|name| name != "LOCK")
        .collect();
    names.sort();
    assert!(names.len() > 1, "it has data: {names:?}");
    for name in names {
        let path = fixture.path("copy").join(&name);
        let whole = fs::read(&path).expect("it is a file");
        let mut damaged = whole.clone();
        damaged[whole.len() / 2] ^= 1;
        fs::write(&path, damaged).expect("it can be written");
        let says = format!("copy/{name} is damaged");
        fixture.check("backup verify copy", 5, &says);
        fs::write(&path, whole).expect("it can be written");
    }
}

/// The node does not run, and `copy` is a backup of it.
fn refuses_wrong_restores(fixture: &Fixture) {
    fixture.check("recover --dir nowhere", 5, "not the data of a node");
    fixture.check("rebuild --dir nowhere", 5, "not the data of a node");
    fixture.check("rebuild --dir data", 5, "is not quarantined");
    shows_what_is_in_files(fixture);
    inspects_read_only_files(fixture);
    fixture.check("recover --dir data --unsafe", 5, "is the only voter");
    for (line, says) in [
        ("nowhere --dir new --certs other-n1", "no finished backup"),
        ("copy --dir data --certs other-n1", "is not empty"),
        ("copy --dir new --certs n1", "of this very cluster"),
    ] {
        fixture.check(&format!("restore {line}"), 5, says);
    }
    fixture.check("restore copy --dir new/ --certs other-n1", 0, "");
}

/// The node wrote `key`, and does not run any more.
fn shows_what_is_in_files(fixture: &Fixture) {
    for (line, says) in [
        ("debug verify data", " are whole, 0 are not"),
        ("debug wal data", ": entry "),
        ("debug manifest data", "keyspace"),
        ("debug log data", "committed"),
    ] {
        let output = fixture.run(line, b"");
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(0), "{line}: {text}");
        assert!(text.contains(says), "{line}: {text}");
    }
    fixture.check("debug verify nowhere", 5, "nowhere");
    fixture.check("debug sst data 999999.sst", 5, "999999.sst");
    fixture.check("debug sst data ../key", 5, "../key");
}

/// The watch must exit even though it has no changes to print.
fn ends_a_watch_that_nobody_reads(fixture: &Fixture, reach: &str) {
    let mut command = fixture.command(&format!("watch quiet {reach}"));
    let mut watch = command.stdout(Stdio::piped()).spawn();
    let watch = watch.as_mut().expect("the program starts");
    drop(watch.stdout.take());
    assert_eq!(watch.wait().expect("it is a child").code(), Some(0));
}

/// `data` and `copy` as on a read-only disk, for a user who is not root.
fn inspects_read_only_files(fixture: &Fixture) {
    let allow = |name: &str, mode: u32| {
        let permissions = fs::Permissions::from_mode(mode);
        fs::set_permissions(fixture.path(name), permissions).expect("it is ours");
    };
    // The folders above the usual place may be closed to that user.
    let program = fixture.path("kelp");
    fs::copy(&fixture.program, &program).expect("there is space");
    allow("", 0o755);
    let allow_all = |directory: u32, file: u32| {
        for name in ["data", "copy"] {
            allow(name, 0o755);
            for found in fs::read_dir(fixture.path(name)).expect("it is a folder") {
                let found = found.expect("it can be read").file_name();
                allow(&format!("{name}/{}", found.to_string_lossy()), file);
            }
            allow(name, directory);
        }
    };
    allow_all(0o555, 0o444);
    for (line, exit, says) in [
        ("debug verify data", 0, " are whole, 0 are not"),
        ("debug log data", 0, "committed"),
        ("backup verify copy", 0, "all whole"),
        ("recover --dir data", 5, "copy the directory to where"),
    ] {
        let mut command = fixture.command_of(&program, line);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let output = command.output().expect("the program starts");
        let words = [output.stdout, output.stderr].concat();
        let words = String::from_utf8_lossy(&words);
        assert_eq!(output.status.code(), Some(exit), "{line}: {words}");
        assert!(words.contains(says), "{line}: {words}");
    }
    allow_all(0o700, 0o600);
}

fn refuses_bad_requests(fixture: &Fixture, reach: &str) {
    let long_key = "k".repeat(32 * 1024 + 1);
    let value_bytes = 8 * 1024 * 1024;
    fixture.check(&format!("get absent {reach}"), 1, "no key 'absent'");
    fixture.check(&format!("del absent {reach}"), 1, "no key 'absent'");
    fixture.check(&format!("put '' value {reach}"), 5, "key is empty");
    fixture.check(&format!("get '' {reach}"), 5, "key is empty");
    let oversize = format!("put {long_key} value {reach}");
    fixture.check(&oversize, 5, "over the limit of 32768");
    let put = format!("put big - {reach}");
    fixture.check_with(&put, &vec![0; value_bytes + 1], 5, "over the limit");
    fixture.check_with(&put, &vec![0; value_bytes], 0, "");
    fixture.check(&format!("scan z a {reach}"), 2, "before its start");
    fixture.check(&format!("status {reach}"), 0, "");
}

fn refuses_wrong_certificates(fixture: &Fixture, reach: &str) {
    let bundle = |ca: &str, own: &str| {
        format!("{reach} --ca {ca}/ca.crt --cert {own}/client.crt --key {own}/client.key")
    };
    let right = bundle("client", "client");
    fixture.check(&format!("get absent {right}"), 1, "");
    for wrong in [
        bundle("other-client", "other-client"),
        bundle("client", "other-client"),
    ] {
        for command in ["get key", "put key lost", "scan", "status", "bench"] {
            fixture.check(&format!("{command} {wrong}"), 5, "--ca, --cert and --key");
        }
    }
}

#[test]
fn a_relaxed_sync_mode_survives_a_kill_and_needs_a_cluster_of_one() {
    let fixture = Fixture::new();
    fixture.certify("");
    let port = free_ports(6);
    let [client, peer, http, other] =
        [0, 1, 2, 4].map(|offset| format!("127.0.0.1:{}", port + offset));
    let start = format!(
        "start --sync everysec --certs n1 --log off --client {client} --peer {peer} --http {http}"
    );
    fixture.check(
        &format!("{start} --dir two --join {peer},{other}"),
        2,
        "only a cluster of one member",
    );

    let start = format!("{start} --dir one --join {peer}");
    let ask = |command: &str| {
        let output = fixture.run(
            &format!("{command} --endpoints {client} --timeout {TIMEOUT}"),
            b"",
        );
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let warns = || {
        (0..1_000).any(|_| ask("status").contains("writes of about the last second can be lost"))
    };
    let node = fixture.start(&start);
    assert!(warns());
    ask("put key value");
    assert_eq!(node.end(Signal::KILL), None);
    let _node = fixture.start(&start);
    assert_eq!(ask("get key").trim(), "value");
}
