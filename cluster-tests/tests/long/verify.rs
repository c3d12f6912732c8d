//! `kelp verify` gives each of its verdicts, and never "valid" on bad input.

use std::process::Command;
use std::time::Duration;

use kelp_test_kit::{Kelp, Signal, free_address, output, poll};

use crate::driver::{endpoints, program};

fn write_hook(kelp: &Kelp, body: &str) {
    // A copy, because a file that this process has had open for writing may be busy in a child.
    let (text, hook) = (kelp.path("hook.txt"), kelp.path("hook"));
    std::fs::write(&text, format!("#!/bin/sh\n{body}\n")).expect("the folder is ours");
    output(Command::new("install").args([text, hook])).expect("the folder is ours");
}

#[test]
fn its_own_cluster_is_valid_and_so_is_only_the_whole_history() {
    let kelp = program();
    kelp.check("verify --time 8s --rate 300 --faults kill --workloads register,bank,lock,list-append --dir run", 0, "did not answer");
    for name in [
        "report.html",
        "result.json",
        "elle/list-append.edn",
        "logs/n3.log",
    ] {
        assert!(kelp.path("run").join(name).exists(), "{name}");
    }
    assert!(!kelp.path("run/cluster").exists());
    let saved = std::fs::read_to_string(kelp.path("run/result.json")).unwrap();
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
    assert_eq!(
        json(&kelp.succeeds("verify check run -o json")),
        json(&saved)
    );
    kelp.check("verify --dir run", 2, "new or empty directory");

    let history = std::fs::read_to_string(kelp.path("run/history.jsonl")).unwrap();
    let check = |text: &str, code, part| {
        std::fs::write(kelp.path("damaged"), text).unwrap();
        kelp.check("verify check damaged", code, part);
    };
    check(&history.replace('\n', "\r\n"), 0, "valid: ");
    check(
        history.trim_end().rsplit_once('\n').unwrap().0,
        3,
        "cut or changed",
    );
    check(&history[..history.len() - 5], 2, "cannot be read");
    check("", 2, "no history");
    check(
        &history.replace("\"value\":null", "\"value\":\"made up\""),
        1,
        "invalid: ",
    );
}

#[test]
fn the_self_test_finds_a_stale_read() {
    program().check(
        "verify --self-test --rate 400 --dir run",
        1,
        "invalid: stale read in ",
    );
}

#[test]
fn a_hook_that_fails_hangs_or_does_nothing_gives_unknown_and_no_key_stays() {
    let kelp = program().with_long_timeout();
    let cluster = kelp.start_cluster(1);
    let endpoints = endpoints(&cluster);
    let verify = format!(
        "verify --endpoints {endpoints} --workloads counter,queue --time 6s --faults kill --hook hook"
    );
    for (place, (body, options, part)) in [
        (
            "echo no route >&2; exit 7",
            "",
            "`kill 1 127.0.0.1` failed, exit status: 7: no route",
        ),
        (
            "exec /bin/sleep 600",
            "--hook-timeout 300ms",
            "did not end within 300ms",
        ),
        (
            "true",
            "",
            "unknown: no fault of the kind kill had a visible effect",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        write_hook(&kelp, body);
        kelp.check(&format!("{verify} {options} --dir run{place}"), 3, part);
        let calls = std::fs::read_to_string(kelp.path(&format!("run{place}/hook.log"))).unwrap();
        assert!(calls.contains("$ start 1 127.0.0.1"), "{calls}");
    }
    assert_eq!(
        kelp.succeeds(&format!("--endpoints {endpoints} scan --keys-only -o raw")),
        ""
    );
}

#[test]
fn ctrl_c_undoes_the_fault() {
    let kelp = program().with_long_timeout();
    let cluster = kelp.start_cluster(1);
    write_hook(&kelp, ": >\"$1\"");
    let line = format!(
        "verify --endpoints {} --workloads counter --faults halt --hook hook --dir run",
        endpoints(&cluster)
    );
    let mut verify = kelp.spawn(&line);
    poll("the hook halts the node", Duration::from_mins(1), || {
        Ok(kelp.path("halt").exists())
    })
    .unwrap();
    assert_eq!(verify.end(Signal::INT).unwrap().code(), Some(130));
    assert!(kelp.path("resume").exists());
    kelp.check("verify check run", 3, "interrupted");
}

#[test]
fn options_that_do_not_fit_and_absent_servers_test_nothing() {
    let (kelp, down) = (program(), free_address());
    kelp.check(
        &format!("verify --endpoints {down} --timeout 200ms --dir run"),
        3,
        "unknown: nothing was tested",
    );
    kelp.check(
        &format!("verify --redis {down} --dir run"),
        3,
        "unknown: nothing was tested",
    );
    for (options, part) in [
        ("--hook /bin/true", "need --endpoints or --redis"),
        (
            "--nodes 1 --faults partition --dir run",
            "needs several nodes",
        ),
        ("--rounds 1", "--writers"),
        ("--shards 2 --rounds 1", "cannot be used"),
        ("--database 1 --keys 5", "cannot be used"),
        ("--writers 1 --calm 1s --faults halt", "cannot be used"),
        ("--writers 1 --calm 1s", "--rounds"),
        ("--writers 1 --rounds 1 --faults halt", "cannot be used"),
        (&format!("--endpoints {down} --writers 1"), "own cluster"),
        ("--time 30d", "lower --time or --rate"),
        ("--faults none,kill", "no other kind"),
        ("--redis localhost", "want HOST:PORT"),
        (&format!("--redis {down} --faults kill"), "needs --hook"),
        (
            &format!("--endpoints {down} --hook absent"),
            "executable file",
        ),
        (
            &format!("--endpoints {down} --hook /bin/true --faults members"),
            "starts itself",
        ),
    ] {
        kelp.check(&format!("verify {options}"), 2, part);
    }
}
