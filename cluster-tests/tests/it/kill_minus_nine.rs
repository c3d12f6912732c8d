//! `scripts/chaos`: real processes, killed as `kill -9` does while they are written to.

use std::process::Command;

use kelp_test_kit::{Run, kelp_program, quick_or_full};

/// Leaders and others, now and then all at once; half of them come back with a torn log.
const ROUNDS_FULL: usize = 7;

fn chaos(options: &str) -> Run {
    let directory = tempfile::tempdir().expect("there is a temporary folder");
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/chaos"));
    command
        .arg("--kelp")
        .arg(kelp_program().expect("it is built"));
    command.arg("--dir").arg(directory.path());
    Run::of(command.args(options.split(' ')), b"").expect("the script starts")
}

#[test]
fn nothing_acknowledged_is_lost_when_nodes_are_killed_under_load() {
    let rounds = quick_or_full(2, ROUNDS_FULL);
    let run = chaos(&format!(
        "--rounds {rounds} --writers=12 --keys 20 --fill --calm .5 --seed 7"
    ));
    let text = run.text();
    assert!(run.is_success(), "{text}");
    assert_eq!(text.matches("did not answer").count(), rounds, "{text}");
    assert!(text.contains("(leader), and tear the log"), "{text}");
    let summary = text.lines().find(|line| line.starts_with("bulk:")).unwrap();
    let counts: Vec<usize> = summary.split(' ').flat_map(str::parse).collect();
    let [writes, _, increments, unknown_increments] = counts.try_into().unwrap();
    assert!(writes > 1000 * rounds / ROUNDS_FULL, "{summary}");
    assert!(increments > 100 * rounds / ROUNDS_FULL, "{summary}");
    assert_eq!(unknown_increments, 0, "each increment was answered");
}

#[test]
fn a_malformed_option_gives_2_and_a_failed_run_1() {
    let codes = [
        "--help",
        "--value-bytes 5",
        "--rounds many",
        "--seed",
        "--quake",
    ];
    assert_eq!(
        codes.map(|line| chaos(line).code),
        [0, 1, 2, 2, 2].map(Some)
    );
}
