//! Given bad input, the real binary fails fast with one line and an exit code, and loses no data.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use kelp_test_kit::{Kelp, Process, Run, Signal, free_ports, kelp_program, output};

use crate::driver::{listeners, program};

/// Longer than any reply takes on a busy machine. Certificate errors are reported much sooner.
const TIMEOUT: &str = "60s";

/// An unprivileged user.
const NOBODY: u32 = 65_534;

/// The program, with the checks of this file.
struct Fixture {
    kelp: Kelp,
}

impl Fixture {
    fn new() -> Self {
        Self { kelp: program() }
    }

    /// Runs `line` and asserts its exit code and message.
    #[track_caller]
    fn check(&self, line: &str, exit: i32, says: &str) {
        self.check_with(line, b"", exit, says);
    }

    #[track_caller]
    fn check_with(&self, line: &str, input: &[u8], exit: i32, says: &str) {
        let Run { code, errors, .. } = self.kelp.run_with_input(line, input);
        assert_eq!(code, Some(exit), "kelp {line:.200}: {errors}");
        assert!(errors.contains(says), "kelp {line:.200}: {errors}");
        if exit != 0 {
            assert!(errors.starts_with("kelp: "), "kelp {line:.200}: {errors}");
            assert_eq!(errors.lines().count(), 1, "kelp {line:.200}: {errors}");
        }
    }

    /// Creates the CA `ca` and the bundles `n1` and `client`.
    fn certify(&self, prefix: &str) {
        self.check(&format!("certs init --ca-dir {prefix}ca"), 0, "");
        for (owner, out) in [("--node 1", "n1"), ("--client app", "client")] {
            let line = format!("certs issue --ca-dir {prefix}ca {owner} --out {prefix}{out}");
            self.check(&line, 0, "");
        }
    }
}

/// The flags of a command for the node whose client port is `port`.
fn reach(port: u16) -> String {
    format!("--endpoints 127.0.0.1:{port} --timeout {TIMEOUT}")
}

/// Sends a signal and returns the exit code.
fn end(mut node: Process, signal: Signal) -> Option<i32> {
    node.end(signal).expect("it is our child").code()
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
        ("bench --value-bytes 17MiB", "at most 16 MiB"),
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
    assert!(!fixture.kelp.path("data").exists());
}

#[test]
fn a_directory_that_is_not_ours_is_refused_and_left_alone() {
    let fixture = Fixture::new();
    fixture.certify("");
    fs::create_dir(fixture.kelp.path("foreign")).unwrap();
    fs::write(fixture.kelp.path("foreign/notes"), "precious").unwrap();
    fs::write(fixture.kelp.path("file"), "precious").unwrap();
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
    let names: Vec<_> = fs::read_dir(fixture.kelp.path("foreign"))
        .unwrap()
        .collect();
    assert_eq!(names.len(), 1);
    assert_eq!(
        fs::read(fixture.kelp.path("foreign/notes")).unwrap(),
        b"precious"
    );
    assert_eq!(fs::read(fixture.kelp.path("file")).unwrap(), b"precious");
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
    let listeners = listeners(port) + " --log error,openraft=off";
    let join = format!("--join 127.0.0.1:{}", port + 1);
    let reach = reach(port);

    let node = fixture
        .kelp
        .spawn(&format!("start --dir data --certs n1 {listeners} {join}"));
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
    assert_eq!(end(node, Signal::TERM), Some(0));

    finds_damage_in_a_backup(&fixture);
    refuses_wrong_restores(&fixture);

    let unrelated = format!("start --dir data --certs other-n1 {listeners}");
    fixture.check(&unrelated, 5, "data belongs to node 1 of cluster");
    // This file detects a copied directory, if the file system has creation times.
    let origin = fixture.kelp.path("data/ORIGIN");
    if fs::metadata(&origin).unwrap().created().is_ok() {
        fs::create_dir(fixture.kelp.path("copied")).unwrap();
        fs::copy(&origin, fixture.kelp.path("copied/ORIGIN")).unwrap();
        let copied = format!("start --dir copied --certs n1 {listeners} {join}");
        fixture.check(&copied, 5, "is a copy of the data directory");
    }

    // A renamed directory is not a copy. The member list is in the log by now.
    fs::rename(fixture.kelp.path("data"), fixture.kelp.path("renamed")).unwrap();
    let node = fixture
        .kelp
        .spawn(&format!("start --dir renamed --certs n1 {listeners}"));
    assert_eq!(
        fixture.kelp.succeeds(&format!("get key {reach}")),
        "value\n"
    );
    assert_eq!(end(node, Signal::INT), Some(130));
}

#[test]
fn a_node_continues_when_its_log_lines_cannot_be_written() {
    let fixture = Fixture::new();
    fixture.certify("");
    let port = free_ports(3);
    let full = fs::File::options().write(true).open("/dev/full");
    let (listeners, peer) = (listeners(port), port + 1);
    let line =
        format!("start --dir data1 --certs n1 {listeners} --log debug --join 127.0.0.1:{peer}");
    let node = Process::start(fixture.kelp.command(&line).stderr(full.unwrap())).unwrap();
    let reach = reach(port);
    fixture.check(&format!("put key value {reach}"), 0, "");
    fixture.check(&format!("get key {reach}"), 0, "");
    drop(node);
}

/// Expects no running node and a backup in `copy`, which it leaves intact.
fn finds_damage_in_a_backup(fixture: &Fixture) {
    fixture.check("backup verify copy", 0, "");
    let files = fs::read_dir(fixture.kelp.path("copy")).expect("it was made");
    let mut names: Vec<String> = files
        .map(|file| file.expect("the folder can be read").file_name())
        .map(|name| name.into_string().expect("it is text"))
        .filter(|name| name != "LOCK")
        .collect();
    names.sort();
    assert!(names.len() > 1, "it has data: {names:?}");
    for name in names {
        let path = fixture.kelp.path("copy").join(&name);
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
        ("debug verify data", " whole, 0 are not"),
        ("debug wal data", ": entry "),
        ("debug manifest data", "keyspace"),
        ("debug log data", "committed"),
    ] {
        let text = fixture.kelp.succeeds(line);
        assert!(text.contains(says), "{line}: {text}");
    }
    fixture.check("debug verify nowhere", 5, "nowhere");
    fixture.check("debug sst data 999999.sst", 5, "999999.sst");
    fixture.check("debug sst data ../key", 5, "../key");
}

/// The watch must exit even though it has no changes to print.
fn ends_a_watch_that_nobody_reads(fixture: &Fixture, reach: &str) {
    let mut command = fixture.kelp.command(&format!("watch quiet {reach}"));
    let mut watch = command.stdout(Stdio::piped()).spawn();
    let watch = watch.as_mut().expect("the program starts");
    drop(watch.stdout.take());
    assert_eq!(watch.wait().expect("it is a child").code(), Some(0));
}

/// `data` and `copy` as on a read-only disk, for a user who is not root.
fn inspects_read_only_files(fixture: &Fixture) {
    let allow = |name: &str, mode: u32| {
        let permissions = fs::Permissions::from_mode(mode);
        fs::set_permissions(fixture.kelp.path(name), permissions).expect("it is ours");
    };
    // The folders above the usual place may be closed to that user.
    let program = fixture.kelp.path("kelp");
    // Not `fs::copy`: a child of another test could inherit the open file, and then it cannot run.
    let built = kelp_program().expect("it was built before");
    output(Command::new("cp").args([&built, &program])).expect("there is space");
    let copy = fixture.kelp.with_program(program);
    allow("", 0o755);
    let allow_all = |directory: u32, file: u32| {
        for name in ["data", "copy"] {
            allow(name, 0o755);
            for found in fs::read_dir(fixture.kelp.path(name)).expect("it is a folder") {
                let found = found.expect("it can be read").file_name();
                allow(&format!("{name}/{}", found.to_string_lossy()), file);
            }
            allow(name, directory);
        }
    };
    allow_all(0o555, 0o444);
    for (line, exit, says) in [
        ("debug verify data", 0, " whole, 0 are not"),
        ("debug log data", 0, "committed"),
        ("backup verify copy", 0, "all whole"),
        ("recover --dir data", 5, "copy the directory to where"),
    ] {
        let mut command = copy.command(line);
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let run = Run::of(&mut command, b"").expect("the program starts");
        assert_eq!(run.code, Some(exit), "{line}: {run:?}");
        assert!(run.text().contains(says), "{line}: {run:?}");
    }
    allow_all(0o700, 0o600);
}

fn refuses_bad_requests(fixture: &Fixture, reach: &str) {
    let long_key = "k".repeat(32 * 1024 + 1);
    let value_bytes = 16 * 1024 * 1024;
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
    let [peer, other] = [1, 4].map(|offset| format!("127.0.0.1:{}", port + offset));
    let start = format!(
        "start --sync everysec --certs n1 --log off {}",
        listeners(port)
    );
    fixture.check(
        &format!("{start} --dir two --join {peer},{other}"),
        2,
        "only a cluster of one member",
    );

    let start = format!("{start} --dir one --join {peer}");
    let ask = |command: &str| {
        fixture
            .kelp
            .run(&format!("{command} {}", reach(port)))
            .text()
    };
    let warns = || {
        (0..1_000).any(|_| ask("status").contains("writes of about the last second can be lost"))
    };
    let node = fixture.kelp.spawn(&start);
    assert!(warns());
    ask("put key value");
    assert_eq!(end(node, Signal::KILL), None);
    let _node = fixture.kelp.spawn(&start);
    assert_eq!(ask("get key").trim(), "value");
}
