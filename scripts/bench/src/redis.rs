//! Kelp beside Valkey under the same load, on this machine, with one node or with three.
//!
//! All sides use the same disk. They take turns for each row, and each round begins with another
//! side, so that drift in the speed of the machine cancels out. The median of the rounds is reported.

mod bullmq;
mod connections;
mod delay;
mod figures;
mod generator;
pub(crate) mod limit;
mod loads;
mod options;
mod servers;
mod side;
mod template;
#[cfg_attr(not(target_os = "linux"), path = "redis/thread_timer.rs")]
mod timer;

use std::path::Path;

use anyhow::Result;

use figures::{Figures, Row, Sample};
pub(crate) use options::Options;
use options::Setup;
use side::{Side, SideKind};

/// Runs the comparison and prints its tables.
pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    for setup in options.setups() {
        let figures = compare(program, options, &setup)?;
        println!("## {setup}\n{}", figures.tables());
    }
    Ok(())
}

/// Starts new servers for all sides, and runs all rounds.
fn compare(program: &Path, options: &Options, setup: &Setup) -> Result<Figures> {
    let (kinds, rows) = (options.sides()?, options.rows());
    let start = |kind| Side::start(kind, program, options, setup);
    let sides: Vec<_> = kinds.iter().copied().map(start).collect::<Result<_>>()?;
    let mut figures = Figures::new(kinds, rows.clone());
    for round in 0..options.rounds {
        let mut order = Vec::from_iter(&sides);
        order.rotate_left(round as usize % sides.len());
        for &row in &rows {
            for sample in measure(&order, row, options)? {
                figures.add(row, sample);
            }
        }
        eprintln!("{setup}: round {} of {} is done", round + 1, options.rounds);
    }
    Ok(figures)
}

/// Measures a row on each side that can run it, in their order.
fn measure(sides: &[&Side], row: Row, options: &Options) -> Result<Vec<Sample>> {
    let sides = sides.iter().filter(|side| side.kind.can_run(row));
    let samples = sides.clone().map(|side| side.at_full_speed(row));
    let mut samples = samples.collect::<Result<Vec<_>>>()?;
    if options.latency && row.takes_random_arrivals() {
        let rate = arrival_rate(&samples);
        for (side, sample) in sides.zip(&mut samples) {
            sample.arrival_rate = rate;
            sample.p99_millis = side.p99_millis(row, rate)?;
        }
    }
    Ok(samples)
}

/// Half the rate of the slowest side. All sides get it, or their latencies could not be compared.
/// WAITAOF counts only if it is alone: one stall of it would leave the others almost idle.
fn arrival_rate(samples: &[Sample]) -> f64 {
    let counts = |sample: &&Sample| sample.side != SideKind::Waitaof || samples.len() == 1;
    let rates = samples.iter().filter(counts).map(|sample| sample.rate);
    rates.fold(f64::INFINITY, f64::min) / 2.0
}
