//! Compares engines. Each round runs each engine at each size in a process of its own.
//!
//! The workloads come in two sets, `workloads` and `kinds`, with a configuration of the engines
//! each. This module runs the children in turns and writes the report.

mod child;
mod costs;
mod graph;
mod kinds;
mod mix;
mod profile;
mod ranking;
mod report;
mod results;
#[cfg(test)]
mod tests;
mod timing;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::value_parser;

pub use ranking::rank;

use crate::engine::{self, Suite};
use crate::rounds::turns;
use child::Child;
use results::Results;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The set of workloads.
    #[arg(long, value_enum, default_value_t = Suite::Workloads)]
    suite: Suite,
    /// Engines, separated by commas. With `--suite kinds`, the default has kelp-lsm, kelp-hash,
    /// kelp-tree and kelp-unlogged in place of kelp, and also lmdb-append.
    #[arg(
        long,
        value_delimiter = ',',
        default_values = ["kelp", "rocksdb", "fjall", "leveldb", "redb", "lmdb"],
        default_values_if("suite", "kinds", kinds::ENGINES)
    )]
    pub engines: Vec<String>,
    /// Sizes in keys, separated by commas. With `--suite kinds`, the default is each power of ten
    /// up to 1,000,000; 10,000,000 is possible and takes up to 8 GiB of memory.
    #[arg(
        long,
        alias = "records",
        value_delimiter = ',',
        default_value = "1000000",
        default_values_if("suite", "kinds", kinds::SIZES),
        value_parser = value_parser!(u64).range(1..)
    )]
    keys: Vec<u64>,
    /// Report only workloads whose names contain one of these; setup workloads still run.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Rounds.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..))]
    pub rounds: u64,
    /// The seed of the first round; each further round adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// In `workloads`: the reads of each workload that reads.
    #[arg(long, default_value_t = 400_000)]
    reads: u64,
    /// In `workloads`: the synced writes.
    #[arg(long, default_value_t = 2_000)]
    synced: u64,
    /// In `kinds`: a workload repeats until it has run this long.
    #[arg(long, default_value = "0.2", value_parser = seconds)]
    seconds_min: Duration,
    /// In `kinds`: a workload that writes stops after this time for each million keys, one that
    /// reads after a third of it.
    #[arg(long, default_value = "3", value_parser = seconds)]
    seconds_max: Duration,
    /// Also draw the largest size into this file.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Write a flame graph and folded stacks of each measurement of the first round. Needs perf.
    #[arg(long, value_name = "DIR")]
    profile: Option<PathBuf>,
    /// Run this round of the last engine at the last size, and print a line for each workload.
    #[arg(long, hide = true)]
    child: Option<u64>,
}

impl Options {
    /// Whether `--only` selects the workload.
    fn wants(&self, workload: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| workload.contains(only))
    }

    /// The names of the selected workloads.
    fn workloads(&self) -> Vec<&'static str> {
        let mut names = match self.suite {
            Suite::Workloads => workloads::names(),
            Suite::Kinds => kinds::Workload::ALL.map(kinds::Workload::name).to_vec(),
        };
        names.retain(|name| self.wants(name));
        names
    }
}

fn seconds(text: &str) -> Result<Duration> {
    let duration = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!duration.is_zero(), "the time must be above zero");
    Ok(duration)
}

pub fn run(options: &Options) -> Result<()> {
    if let Some(round) = options.child {
        let child = Child::new(options, round)?;
        return match options.suite {
            Suite::Workloads => workloads::run(&child),
            Suite::Kinds => kinds::run(&child),
        };
    }
    check(options)?;
    let conditions = conditions(options)?;
    let mut results = Results::new(&options.engines, &options.keys, options.workloads());
    for round in 0..options.rounds {
        let started = Instant::now();
        for keys in results.sizes.clone() {
            for place in turns(options.engines.len(), round) {
                let engine = &options.engines[place];
                let lines = child::output(engine, keys, round)
                    .with_context(|| format!("at {keys} keys"))?;
                results.add(engine, keys, &lines)?;
            }
            let (number, elapsed) = (round + 1, started.elapsed());
            eprintln!("round {number}: size {keys} done after {elapsed:.0?}");
        }
    }
    let unit = match options.suite {
        Suite::Workloads => "operations per second",
        Suite::Kinds => "records per second",
    };
    print!("{conditions}{}", report::tables(&results, unit));
    if options.suite == Suite::Kinds {
        print!("{}", report::details(&results));
    }
    if let Some(path) = &options.svg {
        fs::write(path, graph::bars(&results, unit))?;
    }
    Ok(())
}

/// Finds wrong options before minutes of measuring.
fn check(options: &Options) -> Result<()> {
    ensure!(
        options.seconds_min <= options.seconds_max,
        "--seconds-min is above --seconds-max"
    );
    ensure!(
        !options.workloads().is_empty(),
        "--only selects no workload"
    );
    let sizes = match options.suite {
        Suite::Workloads => workloads::KEYS_MIN..=u64::MAX,
        Suite::Kinds => 1..=kinds::KEYS_MAX,
    };
    let are_possible = options.keys.iter().all(|keys| sizes.contains(keys));
    ensure!(are_possible, "--keys must be in {sizes:?}");
    for name in &options.engines {
        engine::find(name)?;
    }
    let graph = options.svg.as_deref().and_then(Path::parent);
    for directory in options.profile.as_deref().into_iter().chain(graph) {
        fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    }
    Ok(())
}

/// When and where it was measured. docs/benchmarks/engine.md has the method.
fn conditions(options: &Options) -> Result<String> {
    let date = printed_by("date", &["-u", "+%-d %B %Y"])?;
    let commit = printed_by("git", &["describe", "--always", "--dirty", "--exclude=*"])?;
    let processors = fs::read_to_string("/proc/cpuinfo")?;
    let model = processors
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("model unknown", |(_, model)| model);
    let profiled = if options.profile.is_some() {
        " The profiler slowed the first round."
    } else {
        ""
    };
    Ok(format!(
        "{date}, commit {commit}, {} cores ({model}). Rounds: {}, first seed: {}.{profiled}\n",
        std::thread::available_parallelism()?,
        options.rounds,
        options.seed,
    ))
}

fn printed_by(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .env("LC_ALL", "C")
        .output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
