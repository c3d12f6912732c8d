//! Measures embedded engines side by side and prints a table of medians.
//!
//! Each round runs all engines, in turns forward and backward, each in a process of its own.

mod calls;
mod data;
mod disk;
mod engine;
mod filters;
mod kinds;
mod large;
mod mix;
mod plot;
mod tally;
mod workload;
mod writers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;

use crate::engine::Suite;
use crate::plot::Row;
use crate::workload::{FILLS, MIXES, REST, Scale};

/// Compares kelp-storage with other embedded engines.
#[derive(Debug, Parser)]
struct Options {
    /// What to measure.
    #[arg(long, value_enum, default_value_t = Suite::Workloads)]
    suite: Suite,
    /// Engines, separated by commas. With `--suite kinds`, the default has kelp-lsm, kelp-hash and
    /// kelp-tree in place of kelp.
    #[arg(
        long,
        value_delimiter = ',',
        default_values = ["kelp", "rocksdb", "fjall", "leveldb", "redb", "lmdb"],
        default_values_if("suite", "kinds", kinds::ENGINES)
    )]
    engines: Vec<String>,
    /// Report only workloads whose names contain one of these; setup workloads still run.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Records of each database.
    #[arg(long, default_value_t = 1_000_000)]
    records: u64,
    /// Reads of each workload that reads.
    #[arg(long, default_value_t = 400_000)]
    reads: u64,
    /// Synced writes.
    #[arg(long, default_value_t = 2_000)]
    synced: u64,
    /// Rounds.
    #[arg(long, default_value_t = 4)]
    rounds: u64,
    /// Also draw the table into this file.
    #[arg(long)]
    svg: Option<PathBuf>,
    /// Instead, measure write and space amplification with this many GiB of records.
    #[arg(long)]
    amplification: Option<u64>,
    /// Instead, measure reopening after a kill, with 256 MiB in the write-ahead log.
    #[arg(long)]
    reopen: bool,
    /// Instead, measure raw system calls.
    #[arg(long)]
    calls: bool,
    /// Instead, measure lookups of absent keys with and without filters.
    #[arg(long)]
    filters: bool,
    /// Instead, measure contention between writers of one keyspace.
    #[arg(long)]
    writers: bool,
    /// Instead, measure a database of this many GiB.
    #[arg(long)]
    large: Option<u64>,
    /// Fill this directory for `--reopen`, then abort.
    #[arg(long, hide = true)]
    fill: Option<PathBuf>,
    /// Run one engine in this process and print a line for each workload.
    #[arg(long, hide = true)]
    child: Option<u64>,
    #[command(flatten)]
    kinds: kinds::KindsOptions,
}

impl Options {
    /// Whether `--only` selects the workload.
    fn wants(&self, workload: &str) -> bool {
        self.only.is_empty()
            || self
                .only
                .iter()
                .any(|only| workload.contains(only.as_str()))
    }

    /// The engines in the order of a round: forward and backward in turns.
    fn turns(&self, round: u64) -> Vec<String> {
        let mut engines = self.engines.clone();
        if round % 2 == 1 {
            engines.reverse();
        }
        engines
    }
}

fn main() -> Result<()> {
    let options = Options::parse();
    if !options.kinds.rank.is_empty() {
        return kinds::rank(&options.kinds.rank);
    }
    if options.suite == Suite::Kinds {
        return kinds::run(&options);
    }
    if let Some(round) = options.child {
        return run_one(&options, round);
    }
    if let Some(directory) = &options.fill {
        return disk::fill_and_die(&options.engines[0], directory);
    }
    if let Some(gibibytes) = options.amplification {
        return disk::amplification(&options.engines, gibibytes);
    }
    if options.reopen {
        return disk::reopen(&options.engines, options.rounds);
    }
    if options.calls {
        return calls::compare(options.rounds);
    }
    if options.filters {
        return filters::compare(options.rounds);
    }
    if options.writers {
        return writers::compare(options.rounds);
    }
    if let Some(gibibytes) = options.large {
        return large::measure(gibibytes);
    }
    let mut rates: BTreeMap<(String, String), Vec<f64>> = BTreeMap::new();
    for round in 0..options.rounds {
        for engine in options.turns(round) {
            for (workload, rate) in run_child(&engine, round)? {
                rates
                    .entry((workload, engine.clone()))
                    .or_default()
                    .push(rate);
            }
        }
    }
    let rows = rows(&options.engines, &mut rates);
    print!("{}", table(&options.engines, &rows));
    if let Some(path) = &options.svg {
        std::fs::write(path, plot::svg(&options.engines, &rows))?;
    }
    Ok(())
}

/// Runs one engine in a process of its own.
fn run_child(engine: &str, round: u64) -> Result<Vec<(String, f64)>> {
    child_output(engine, round, &[])?
        .lines()
        .map(|line| {
            let (workload, rate) = line.split_once('\t').context("a line without a rate")?;
            Ok((workload.to_owned(), rate.parse()?))
        })
        .collect()
}

/// Runs this program for one engine, with its arguments and `more`; returns what it prints.
fn child_output(engine: &str, round: u64, more: &[&str]) -> Result<String> {
    let arguments = std::env::args().skip(1);
    let output = Command::new(std::env::current_exe()?)
        .args(arguments)
        .args(["--child", &round.to_string(), "--engines", engine])
        .args(more)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{engine} failed with {}: {errors}",
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn run_one(options: &Options, round: u64) -> Result<()> {
    let name = options.engines.last().context("no engine")?;
    let open = engine::find(name)?;
    let scale = Scale {
        records: options.records,
        reads: options.reads,
        synced: options.synced,
        seed: round + 1,
    };
    for workloads in [FILLS, REST, MIXES] {
        let directory = tempfile::tempdir_in(".")?;
        let engine = open(directory.path(), Suite::Workloads)?;
        for (workload, settled, measure) in workloads {
            let is_wanted = options.wants(workload);
            if !is_wanted && *settled {
                continue;
            }
            if *settled {
                engine.settle()?;
            }
            let rate = measure(&*engine, &scale)?;
            if is_wanted {
                println!("{workload}\t{rate}");
            }
        }
    }
    Ok(())
}

/// The medians of each workload that was measured.
fn rows(engines: &[String], rates: &mut BTreeMap<(String, String), Vec<f64>>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (workload, ..) in FILLS.iter().chain(REST).chain(MIXES) {
        let medians: Vec<_> = engines
            .iter()
            .map(|engine| {
                let rates = rates.get_mut(&((*workload).to_owned(), engine.clone()))?;
                rates.sort_by(f64::total_cmp);
                Some(rates[rates.len() / 2])
            })
            .collect();
        if medians.iter().any(Option::is_some) {
            rows.push(Row {
                workload: (*workload).to_owned(),
                medians,
            });
        }
    }
    rows
}

/// Formats a rate.
fn figure(rate: f64) -> String {
    if rate < 1e3 {
        format!("{rate:.1}")
    } else {
        format!("{:.1}k", rate / 1e3)
    }
}

/// Formats the median rates, with the ratio of the first engine to each other one.
fn table(engines: &[String], rows: &[Row]) -> String {
    let mut table = format!(
        "| operations a second | {} |\n|---|{}\n",
        engines.join(" | "),
        "---:|".repeat(engines.len())
    );
    for row in rows {
        let own = row.medians.first().copied().flatten();
        let cells = row.medians.iter().enumerate().map(|(place, median)| {
            let Some(median) = median else {
                return "n/a".to_owned();
            };
            match own {
                Some(own) if place > 0 => format!("{} ({:.2}x)", figure(*median), own / median),
                _ => figure(*median),
            }
        });
        let cells: Vec<_> = cells.collect();
        table += &format!("| {} | {} |\n", row.workload, cells.join(" | "));
    }
    table
}
