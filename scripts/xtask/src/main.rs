//! Repository tasks: `cargo xtask <task>`.
//!
//! Each task is a variant of [`Task`]. Tasks depend on the folder layout and the README, not on
//! Kelp's code.

#![expect(
    clippy::disallowed_methods,
    reason = "a chore reads the work tree and starts other programs; no seam of Kelp stands around it"
)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a chore talks to the person or the script that called it"
)]

mod check;
mod command;
mod debian_index;
mod package;
mod readme;
mod repository;
mod scripts;
mod storage_package;
mod tidy;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;

/// Checks, benchmarks and chores of the Kelp repository.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Runs a check; without a name, those that each change must pass.
    #[command(after_help = check::list())]
    Check {
        /// The name of the check, and its arguments.
        #[arg(value_name = "NAME", trailing_var_arg = true)]
        words: Vec<String>,
    },
    /// Runs a benchmark.
    #[command(arg_required_else_help = true)]
    #[command(after_help = format!("Benchmarks:\n{}", scripts::BENCHMARKS.list()))]
    Bench {
        /// The name of the benchmark, and its arguments.
        #[arg(value_name = "NAME", trailing_var_arg = true)]
        words: Vec<String>,
    },
    /// Runs all of CI. Needs root on Debian, and installs the programs that it uses.
    Ci {
        /// Run all stages despite failures.
        #[arg(long)]
        keep_going: bool,
    },
    /// Turns `apt-cache dumpavail` on standard input into tsv records.
    DebianIndex,
    /// Builds the archive, the Debian package and the image of a release.
    Package(package::Options),
    /// Starts the README's cluster and runs the commands of the tutorial.
    Tutorial {
        /// Also those that need other programs or data.
        #[arg(long)]
        extra: bool,
    },
    /// Lints the repository: left-over marks, module docs, links and layers.
    Tidy,
}

fn main() -> ExitCode {
    match run(Task::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cargo xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: Task) -> Result<()> {
    match task {
        Task::Check { words } => check::run(&words),
        Task::Bench { words } => scripts::BENCHMARKS.run(&words),
        Task::Ci { keep_going } => {
            let flag = keep_going.then(|| "--keep-going".to_owned());
            scripts::replace_process(".ci/run", flag.as_slice())
        }
        Task::DebianIndex => debian_index::run(),
        Task::Package(options) => package::run(options),
        Task::Tutorial { extra } => readme::walk_tutorial(extra),
        Task::Tidy => tidy::check(&repository::root()?),
    }
}
