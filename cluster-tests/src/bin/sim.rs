//! Simulates clusters under faults; see `kelp_cluster_tests::sim`. `sim alerts` injects the fault
//! of each alert; see `kelp_cluster_tests::alerts`.

use std::process::ExitCode;

use kelp_cluster_tests::{alerts, sim};

#[expect(clippy::print_stderr, reason = "this is the program")]
fn main() -> ExitCode {
    if !kelp_sim_shims::IS_SUPPORTED {
        eprintln!("sim: the simulator needs Linux on x86-64");
        return ExitCode::from(2);
    }
    let is_about_alerts = std::env::args_os()
        .nth(1)
        .is_some_and(|first| first == "alerts");
    if is_about_alerts {
        alerts::program::run()
    } else {
        sim::program::run()
    }
}
