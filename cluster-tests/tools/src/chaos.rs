//! `scripts/chaos`: kills nodes of a real cluster under load and gives a verdict.

#![expect(
    clippy::disallowed_methods,
    reason = "the program of a harness reads the clock and makes folders of its own"
)]
#![expect(
    clippy::print_stdout,
    reason = "the verdict goes to the person or script that asked"
)]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::Parser;
use kelp_cluster_tests::chaos::{self, Additions, ChaosOptions};
use kelp_cluster_tests::{Ledger, Violation, kelp_program};

/// Writes through three nodes, kills them with SIGKILL, and checks that no write is lost.
#[derive(Parser)]
struct Arguments {
    /// Path of the `kelp` binary; by default the one next to this binary.
    #[arg(long)]
    kelp: Option<PathBuf>,
    /// Folder for the data of the nodes; a temporary one by default.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Number of kill rounds.
    #[arg(long, default_value_t = 10)]
    rounds: u32,
    /// Writers, each with one write at a time.
    #[arg(long, default_value_t = 24)]
    writers: u32,
    /// Keys of each writer.
    #[arg(long, default_value_t = 50)]
    keys: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Write every key once before the first kill.
    #[arg(long)]
    fill: bool,
    /// Minimum seconds of load before each kill; randomly up to twice as long.
    #[arg(long, default_value_t = 0.5)]
    calm: f64,
    /// Replace every node, shrink to one and grow again, instead of rounds of kills.
    #[arg(long)]
    members: bool,
    /// Random seed, to repeat the choices of an earlier run.
    #[arg(long)]
    seed: Option<u64>,
}

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            println!("verdict: failed: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns true if nothing was lost.
fn run() -> Result<bool> {
    let arguments = Arguments::parse();
    let temporary = tempfile::tempdir()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let options = ChaosOptions {
        program: arguments.kelp.map_or_else(kelp_program, Ok)?,
        directory: arguments
            .dir
            .unwrap_or_else(|| temporary.path().join("cluster")),
        rounds: arguments.rounds,
        writers: arguments.writers,
        keys_per_writer: arguments.keys,
        value_bytes: arguments.value_bytes,
        fill: arguments.fill,
        calm: Duration::try_from_secs_f64(arguments.calm)?,
        seed: arguments.seed.unwrap_or(now.as_secs()),
    };
    println!("seed {}", options.seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let say = |line: &str| println!("{line}");
    if arguments.members {
        let report = runtime.block_on(chaos::run_membership(&options, say))?;
        print_ledger(&report.ledger, report.additions);
        println!("members in the end: {:?}", report.members);
        return Ok(print_verdict(&report.violations));
    }
    let report = runtime.block_on(chaos::run(&options, say))?;
    print_ledger(&report.ledger, report.additions);
    println!("{} records", report.record_count);
    let (applied, hash) = &report.agreed;
    println!("all nodes agree at index {applied}, chain hash {hash}");
    Ok(print_verdict(&report.violations))
}

fn print_ledger(ledger: &Ledger, additions: Additions) {
    println!(
        "{} writes acknowledged, {} unknown, {} refused",
        ledger.acknowledged_count(),
        ledger.unknown_count(),
        ledger.refused_count(),
    );
    println!(
        "{} additions to the counter acknowledged, {} unknown",
        additions.acknowledged, additions.unknown
    );
}

/// Prints the verdict and returns true if there are no violations.
fn print_verdict(violations: &[Violation]) -> bool {
    for violation in violations {
        println!("violation: {violation:?}");
    }
    if violations.is_empty() {
        println!("verdict: ok, nothing acknowledged was lost");
    } else {
        println!("verdict: failed, {} violations", violations.len());
    }
    violations.is_empty()
}
