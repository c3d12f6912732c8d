//! The suite `kinds`: six workloads at each size, for Kelp's kinds of keyspace and other engines.
//!
//! A cell is one workload of one engine at one size. A child process measures the cells of one
//! engine and size; this module runs the children in turns and writes the report.

mod cells;
mod graphs;
mod profile;
mod ranking;
mod report;
mod results;
#[cfg(test)]
mod tests;
mod timing;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::builder::RangedU64ValueParser;

pub use ranking::rank;

use crate::Options;
use crate::data::{KEY_BYTES, VALUE_BYTES, Values};
use crate::engine::{self, Suite};
use cells::{Cells, Database, Workload};
use profile::Recording;
use results::Results;
use timing::Limits;

/// The default engines.
pub const ENGINES: [&str; 8] = [
    "kelp-lsm",
    "kelp-hash",
    "kelp-tree",
    "leveldb",
    "rocksdb",
    "fjall",
    "redb",
    "lmdb",
];

/// The largest size. The caches are sized for it, and the goals are set for it.
const KEYS_MAX: u64 = 1_000_000;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of --suite kinds")]
pub struct KindsOptions {
    /// Sizes in keys, separated by commas.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "1,10,100,1000,10000,100000,1000000",
        value_parser = RangedU64ValueParser::<u64>::new().range(1..=KEYS_MAX)
    )]
    keys: Vec<u64>,
    /// The seed of the first round; each further round adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// A workload repeats until it has run this long.
    #[arg(long, default_value = "0.2", value_parser = seconds)]
    seconds_min: Duration,
    /// A workload that writes stops after this time, one that reads after a third of it.
    #[arg(long, default_value = "3", value_parser = seconds)]
    seconds_max: Duration,
    /// Replace the section "Results" of this page with the report.
    #[arg(long, value_name = "FILE")]
    page: Option<PathBuf>,
    /// Write a flame graph and folded stacks of each cell of the first round. Needs perf.
    #[arg(long, value_name = "DIR")]
    profile: Option<PathBuf>,
    /// Instead of measuring, rank the functions in these folded stacks or directories of them.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    pub rank: Vec<PathBuf>,
}

fn seconds(text: &str) -> Result<Duration> {
    let duration = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!duration.is_zero(), "the time must be above zero");
    Ok(duration)
}

pub fn run(options: &Options) -> Result<()> {
    if let Some(round) = options.child {
        return measure_one(options, round);
    }
    check(options)?;
    let mut report = conditions(options)?;
    let mut results = Results::new(&options.engines, &options.kinds.keys);
    for round in 0..options.rounds {
        let started = Instant::now();
        for keys in results.sizes.clone() {
            for engine in options.turns(round) {
                let lines = crate::child_output(&engine, round, &["--keys", &keys.to_string()])
                    .with_context(|| format!("at {keys} keys"))?;
                results.add(&engine, keys, &lines)?;
            }
            eprintln!(
                "round {}: size {keys} done after {:.0?}",
                round + 1,
                started.elapsed()
            );
        }
    }
    report += &report::goals(&results);
    if let Some(path) = &options.svg {
        report += &draw(&results, path)?;
    }
    report += &report::tables(&results);
    print!("{report}");
    if let Some(path) = &options.kinds.page {
        fs::write(
            path,
            report::with_results(&fs::read_to_string(path)?, &report)?,
        )?;
    }
    Ok(())
}

/// Finds wrong options before minutes of measuring.
fn check(options: &Options) -> Result<()> {
    let kinds = &options.kinds;
    ensure!(options.rounds > 0, "--rounds must be at least 1");
    ensure!(
        kinds.seconds_min <= kinds.seconds_max,
        "--seconds-min is above --seconds-max"
    );
    let is_any_wanted = Workload::ALL
        .iter()
        .any(|workload| options.wants(workload.name()));
    ensure!(is_any_wanted, "--only selects no workload");
    for name in &options.engines {
        engine::find(name)?;
    }
    if let Some(path) = &kinds.page {
        let page = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        report::with_results(&page, "")?;
    }
    let graphs = options.svg.as_deref().and_then(Path::parent);
    for directory in kinds.profile.as_deref().into_iter().chain(graphs) {
        fs::create_dir_all(directory).with_context(|| directory.display().to_string())?;
    }
    Ok(())
}

/// Measures the last engine at the last size, and prints a line for each workload.
fn measure_one(options: &Options, round: u64) -> Result<()> {
    let kinds = &options.kinds;
    let name = options.engines.last().context("no engine")?;
    let keys = *kinds.keys.last().context("no size")?;
    let limits = Limits {
        min: kinds.seconds_min,
        max: kinds.seconds_max,
    };
    let seed = kinds.seed.wrapping_add(round);
    let values = Values::new(seed);
    let cells = Cells::new(&values, keys, seed);
    let open = engine::find(name)?;
    let mut loaded = None;
    let profiles = kinds.profile.as_ref().filter(|_| round == 0);
    for workload in Workload::ALL {
        if !options.wants(workload.name()) {
            continue;
        }
        // Each write workload has an empty database; the read workloads share a loaded one.
        let empty;
        let database = match &mut loaded {
            _ if workload.writes() => {
                empty = Database::create(open)?;
                &empty
            }
            Some(database) => database,
            None => loaded.insert(cells.load(Database::create(open)?).context("loading")?),
        };
        let engine = &*database.engine;
        let recording = profiles.map(|_| Recording::start()).transpose()?;
        let outcome = cells
            .measure(workload, engine, limits)
            .context(workload.name())?;
        if let Some((directory, recording)) = profiles.zip(recording)
            && outcome.is_some()
        {
            let cell = format!("{name}.{}.{keys}", workload.name().replace(' ', "-"));
            recording.finish(directory, &cell)?;
        }
        if let Some(measured) = outcome {
            cells
                .verify(workload, engine, measured)
                .context(workload.name())?;
        }
        println!("{}", results::line(workload, outcome));
    }
    Ok(())
}

/// The first paragraph of the report: when, where and how it was measured.
fn conditions(options: &Options) -> Result<String> {
    let kinds = &options.kinds;
    let date = printed_by("date", &["-u", "+%-d %B %Y"])?;
    let commit = printed_by("git", &["describe", "--always", "--dirty", "--exclude=*"])?;
    let processors = fs::read_to_string("/proc/cpuinfo")?;
    let model = processors
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("model unknown", |(_, model)| model);
    let profiled = if kinds.profile.is_some() {
        "- The profiler slowed the first round.\n"
    } else {
        ""
    };
    Ok(format!(
        "{date}, commit {commit}, {} cores ({model}). Rounds: {}, first seed: {}.\n\n\
         - Figures are records per second, medians of the rounds. Keys have {} bytes, values {}, \
         batches up to {} records.\n\
         - The operating system has each write before it returns. No write waits for the disk.\n\
         - Each engine has {} MiB of cache, which holds all data. LMDB has the page cache.\n\
         - A workload repeats for at least {:?}. Writes stop after {:?}; † marks those that had \
         not written every key by then.\n{profiled}",
        std::thread::available_parallelism()?,
        options.rounds,
        kinds.seed,
        KEY_BYTES,
        VALUE_BYTES,
        report::grouped(cells::BATCH_RECORDS as u64),
        Suite::Kinds.cache_bytes() >> 20,
        kinds.seconds_min,
        kinds.seconds_max,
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

/// Draws the largest size into `path`, and all sizes beside it. Returns a section with both.
fn draw(results: &Results, path: &Path) -> Result<String> {
    let name = path
        .file_name()
        .context("--svg names no file")?
        .to_string_lossy();
    fs::write(path, graphs::bars(results))?;
    let mut section = format!("\n### Graphs\n\n![Bar charts of the largest size]({name})\n");
    if results.sizes.len() > 1 {
        let name = format!("{}-sizes.svg", name.trim_end_matches(".svg"));
        fs::write(path.with_file_name(&name), graphs::lines(results))?;
        section += &format!("\n![Line charts of all sizes]({name})\n");
    }
    Ok(section)
}
