//! Loads etcd and Kelp in turn, in the same way, and compares them.
//!
//! Both run three local nodes, with fresh data each round, in the order etcd, Kelp, Kelp, etcd, so
//! that drift in machine speed cancels out. The load is closed-loop and spread over all nodes:
//! `load` drives etcd over gRPC, `kelp bench` drives Kelp. Each generator is one thread on the same
//! machine, and its CPU time is printed too.

mod kelp;
mod load;
mod messages;
mod mix;
mod nodes;
mod report;
mod rpc;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::Args;

use crate::{cluster, cpu};
use load::{Load, Outcome};
use mix::Mix;
use report::{Round, System};

#[derive(Args)]
pub(crate) struct Options {
    /// Folder for the data of all nodes; emptied before and after.
    #[arg(long, default_value = "target/bench-etcd")]
    directory: PathBuf,
    /// Requests that are always outstanding; one comparison for each number.
    #[arg(long, value_delimiter = ',', default_values_t = [64, 256])]
    outstanding: Vec<usize>,
    /// Request mixes; one comparison for each.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Mix::Writes])]
    mix: Vec<Mix>,
    /// Seconds of load before each measurement, not counted.
    #[arg(long, default_value_t = 2)]
    warm_up: u64,
    /// Connections, spread over the nodes in turn.
    #[arg(long, default_value_t = 8)]
    connections: usize,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Number of distinct keys, accessed in random order.
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// Three running nodes of either system, stopped on drop.
trait Cluster {
    fn process_ids(&self) -> Result<Vec<u32>>;

    /// Runs the load; with `fill`, after it has written every key once.
    fn load(&self, load: &Load, fill: bool) -> Result<Outcome>;
}

pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    for &mix in &options.mix {
        for &outstanding in &options.outstanding {
            let load = Load {
                mix,
                outstanding,
                connections: options.connections,
                value_bytes: options.value_bytes,
                keys: options.keys,
                duration: Duration::from_secs(options.seconds),
            };
            let mut rounds = Vec::new();
            for system in [System::Etcd, System::Kelp, System::Kelp, System::Etcd] {
                rounds.push(measure(system, program, options, load)?);
                std::fs::remove_dir_all(&options.directory)?;
            }
            report::print(&load, &rounds);
        }
    }
    Ok(())
}

/// One round on a new cluster.
fn measure(system: System, program: &Path, options: &Options, load: Load) -> Result<Round> {
    let directory = cluster::empty_directory(&options.directory)?;
    let cluster: Box<dyn Cluster> = match system {
        System::Etcd => Box::new(nodes::Etcd::start(&directory)?),
        System::Kelp => Box::new(kelp::Kelp::start(program, &directory)?),
    };
    let nodes = cluster.process_ids()?;
    let cpu_time = || -> Result<Duration> { nodes.iter().copied().map(cpu::of_process).sum() };
    let duration = Duration::from_secs(options.warm_up);
    cluster.load(&Load { duration, ..load }, load.mix.needs_keys())?;
    let cpu_before = cpu_time()?;
    let outcome = cluster.load(&load, false)?;
    Ok(Round {
        system,
        outcome,
        nodes_cpu: cpu_time()?.saturating_sub(cpu_before),
    })
}
