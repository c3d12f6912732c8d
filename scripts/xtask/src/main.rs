//! Repository tasks: `cargo xtask <task>`.
//!
//! Each task is a module with `run(arguments)` and an entry in [`TASKS`]. Tasks depend on the
//! folder layout and the README, not on Kelp's code.

#![expect(
    clippy::disallowed_methods,
    reason = "a chore reads the work tree and starts other programs; no seam of Kelp stands around it"
)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a chore talks to the person or the script that called it"
)]

mod bench_redis;
mod check;
mod command;
mod debian_index;
mod package;
mod readme;
mod repository;
mod storage_package;
mod tidy;

use std::process::ExitCode;

struct Task {
    name: &'static str,
    help: &'static str,
    run: fn(&[String]) -> anyhow::Result<()>,
}

const TASKS: &[Task] = &[
    Task {
        name: "bench-redis",
        help: bench_redis::HELP,
        run: bench_redis::run,
    },
    Task {
        name: "check",
        help: check::HELP,
        run: check::run,
    },
    Task {
        name: "debian-index",
        help: debian_index::HELP,
        run: debian_index::run,
    },
    Task {
        name: "package",
        help: package::HELP,
        run: package::run,
    },
    Task {
        name: "readme",
        help: readme::HELP,
        run: readme::run,
    },
    Task {
        name: "tidy",
        help: tidy::HELP,
        run: tidy::run,
    },
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let chosen = arguments
        .first()
        .and_then(|name| TASKS.iter().find(|task| task.name == name));
    let Some(task) = chosen else {
        eprintln!("usage: cargo xtask <task> [arguments]");
        for task in TASKS {
            eprintln!("  {:<14} {}", task.name, task.help);
        }
        return ExitCode::from(2);
    };
    match (task.run)(&arguments[1..]) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cargo xtask {}: {error:#}", task.name);
            ExitCode::FAILURE
        }
    }
}
