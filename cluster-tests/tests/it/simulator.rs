//! Runs the `sim` binary as users do, one process per run.

use std::process::Command;

use kelp_test_kit::Run;

fn sim(line: &str) -> Run {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sim"));
    Run::of(command.args(line.split(' ')), b"").expect("the simulator starts")
}

/// One run shows that the simulator works. `scripts/checks/simulator` runs this seed and
/// others twice, and all scenarios, in a release build.
#[test]
fn a_seed_passes_under_faults() {
    let workloads =
        "register,redis-lists,redis-watch,redis-queues,redis-scripts,redis-pubsub,redis-pages";
    let run = sim(&format!(
        "--seed 18 --nodes 3 --chaos-ms 3000 --workloads {workloads} --no-folder"
    ));
    assert!(run.is_success(), "{}", run.text());
}

#[cfg(feature = "long-tests")]
#[test]
fn a_suspended_split_ends_and_loses_nothing() {
    let run = sim("--shards suspension --seed 2 --no-folder");
    assert!(run.is_success(), "{}", run.text());
}

#[test]
fn an_unknown_name_is_refused_with_the_valid_names() {
    let run = sim("--seed 1 --faults earthquake");
    assert_eq!(run.code, Some(2));
    assert!(run.errors.contains("power-cut"), "{run:?}");
}

#[test]
fn the_list_of_scenarios_is_no_error() {
    let run = sim("--scenario list");
    assert!(run.is_success() && run.errors.is_empty(), "{run:?}");
    assert!(run.output.contains("\nblackouts: what was"), "{run:?}");
    let run = sim("--seed 1 --scenario earthquake");
    assert_eq!(run.code, Some(2));
    assert!(run.errors.contains("--scenario list"), "{run:?}");
}
