//! Runs the `sim` binary as users do, one process per run.

#![expect(
    clippy::disallowed_methods,
    reason = "a run of the simulator is a process"
)]

use std::process::Command;

/// Runs the simulator and returns its output. Panics if the run fails.
fn sim(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(arguments)
        .arg("--no-folder")
        .output()
        .expect("the simulator can be started");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {text}\n{errors}");
    text
}

#[test]
fn a_seed_gives_the_same_run_in_two_processes() {
    let arguments = ["--seed", "1", "--twice", "--nodes", "3"];
    sim(&[&arguments[..], &["--chaos-ms", "3000"]].concat());
}

#[test]
fn the_redis_workloads_pass_under_faults_and_are_deterministic() {
    let workloads = "redis-lists,redis-watch,redis-queues,redis-scripts,redis-pubsub";
    let arguments = [
        "--seed",
        "18",
        "--twice",
        "--nodes",
        "3",
        "--chaos-ms",
        "3000",
    ];
    sim(&[&arguments[..], &["--workloads", workloads]].concat());
}

#[test]
fn a_leader_that_reaches_one_node_of_a_majority_does_not_keep_it_from_electing() {
    sim(&["--scenario", "partial-partition", "--seed", "1"]);
}

#[test]
fn an_unknown_name_is_refused_with_the_valid_names() {
    let output = Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--seed", "1", "--faults", "earthquake"])
        .output()
        .expect("the simulator can be started");
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("power-cut"), "{text}");
}
