//! Measures embedded engines side by side and prints tables of medians.
//!
//! `suite` compares the engines. The other modules each measure one property of Kelp or the system.

mod calls;
mod data;
mod disk;
mod engine;
mod filters;
mod large;
mod rounds;
mod suite;
mod tally;
mod writers;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

/// Compares kelp-storage with other embedded engines.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    suite: suite::Options,
    /// Instead, rank the functions in these folded stacks or directories of them.
    #[arg(long, value_name = "PATH", num_args = 1..)]
    rank: Vec<PathBuf>,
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
}

fn main() -> Result<()> {
    let options = Arguments::parse();
    let (engines, rounds) = (&options.suite.engines, options.suite.rounds);
    if !options.rank.is_empty() {
        return suite::rank(&options.rank);
    }
    if let Some(directory) = &options.fill {
        return disk::fill_and_die(&engines[0], directory);
    }
    if let Some(gibibytes) = options.amplification {
        return disk::amplification(engines, gibibytes);
    }
    if options.reopen {
        return disk::reopen(engines, rounds);
    }
    if options.calls {
        return calls::compare(rounds);
    }
    if options.filters {
        return filters::compare(rounds);
    }
    if options.writers {
        return writers::compare(rounds);
    }
    if let Some(gibibytes) = options.large {
        return large::measure(gibibytes);
    }
    suite::run(&options.suite)
}
