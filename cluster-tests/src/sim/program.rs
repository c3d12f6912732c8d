//! The `sim` binary: runs one seed in this process, or many seeds in child processes.
//!
//! ```text
//! sim --seed N            one run; on failure a folder with trace and history, and how to repeat it
//! sim --seeds N           that many runs, a process each, and a table of what they reached
//! sim --seed N --shrink   the same failure with fewer faults and less time
//! sim --mutants all       how many seeds each planted bug takes until it is found
//! ```

#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program tells people what came of it"
)]

mod child;
mod folder;
mod many;
mod mutants;
mod one;
mod options;
mod shrink;
mod table;

use std::process::ExitCode;
use std::thread::ScopedJoinHandle;

use anyhow::{Context as _, anyhow};
use clap::Parser;
use kelp_seams::MUTANT_VARIABLE;

use options::Options;

use super::scenario;

/// Runs the program on the arguments of the process.
pub fn run() -> ExitCode {
    let options = Options::parse();
    let wanted = std::env::var_os(MUTANT_VARIABLE).filter(|name| !name.is_empty());
    if let Some(name) = wanted.filter(|_| !cfg!(kelp_mutants)) {
        eprintln!(
            "sim: {MUTANT_VARIABLE} is {}, but this program has no planted bugs",
            name.display()
        );
        return ExitCode::from(2);
    }
    if options.scenarios {
        for scenario in scenario::all() {
            println!("{}", scenario.name);
        }
        return ExitCode::SUCCESS;
    }
    if options.scenario.as_deref() == Some("list") {
        for scenario in scenario::all() {
            println!("{}: {}", scenario.name, scenario.about);
        }
        return ExitCode::SUCCESS;
    }
    let outcome = match (options.seed, options.shrink) {
        (Some(seed), true) => shrink::run(seed, &options),
        (Some(seed), false) if options.twice => many::twice(seed, &options),
        (Some(seed), false) => one::run(seed, &options),
        (None, _) if options.mutants.is_some() => mutants::run(&options),
        (None, _) => many::run(&options),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("sim: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs `work` on as many threads as `--jobs` says. Fails if one of them does.
fn in_parallel(
    options: &Options,
    work: impl Fn() -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let results: Vec<_> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..options.jobs.max(1))
            .map(|_| scope.spawn(&work))
            .collect();
        workers.into_iter().map(ScopedJoinHandle::join).collect()
    });
    for result in results {
        result.map_err(|_| anyhow!("a worker panicked"))??;
    }
    Ok(())
}

/// Prints a table, and writes it to the file that `--table` names.
fn publish_table(options: &Options, table: &str) -> anyhow::Result<()> {
    println!("{table}");
    if let Some(path) = &options.table {
        std::fs::write(path, table).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
