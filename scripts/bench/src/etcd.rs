//! Loads etcd and Kelp in turn, in the same way, and compares them.
//!
//! Both run three local nodes, with fresh data each round, in the order etcd, Kelp, Kelp, etcd, so
//! that drift in machine speed cancels out. The load is closed-loop and spread over all nodes:
//! `load` drives etcd over gRPC, `kelp bench` drives Kelp. Each generator is one thread on the same
//! machine, and its CPU time is printed too.

#![expect(
    clippy::disallowed_methods,
    reason = "a benchmark starts processes, reads clocks and opens sockets; no seam of Kelp stands around it"
)]

mod etcd;
mod kelp;
mod load;
mod messages;
mod mix;
mod processes;
mod report;
mod rpc;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

use load::{Load, Outcome};
use mix::Mix;
use report::{Round, System};

#[derive(Parser)]
#[command(about)]
struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Loads an etcd cluster that runs already and prints one JSON object.
    Etcd {
        /// Client addresses of the nodes, as host:port.
        #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379")]
        endpoints: Vec<String>,
        /// Requests that are always outstanding, over all connections together.
        #[arg(long, default_value_t = 64)]
        outstanding: usize,
        /// The request mix.
        #[arg(long, value_enum, default_value_t = Mix::Writes)]
        mix: Mix,
        #[command(flatten)]
        shape: Shape,
    },
    /// Starts etcd and Kelp in turn, loads both, and prints the ratio.
    Compare {
        /// A release build of `kelp`.
        #[arg(long, default_value = "target/release/kelp")]
        kelp: PathBuf,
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
        #[command(flatten)]
        shape: Shape,
    },
}

/// Options common to both subcommands.
#[derive(Args, Clone, Copy)]
struct Shape {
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

impl Shape {
    fn load(self, endpoints: Vec<String>, mix: Mix, outstanding: usize, seconds: u64) -> Load {
        Load {
            endpoints,
            mix,
            outstanding,
            connections: self.connections,
            value_bytes: self.value_bytes,
            keys: self.keys,
            duration: Duration::from_secs(seconds),
        }
    }
}

fn main() -> Result<()> {
    match Arguments::parse().action {
        Action::Etcd {
            endpoints,
            outstanding,
            mix,
            shape,
        } => {
            let load = shape.load(endpoints, mix, outstanding, shape.seconds);
            if mix.needs_keys() {
                load::fill(&load)?;
            }
            println!("{}", load::run(&load)?.to_json());
        }
        Action::Compare {
            kelp,
            directory,
            outstanding,
            mix,
            warm_up,
            shape,
        } => {
            let pairs = mix.iter().flat_map(|mix| {
                outstanding
                    .iter()
                    .map(move |outstanding| (*mix, *outstanding))
            });
            for (mix, outstanding) in pairs {
                let mut rounds = Vec::new();
                for system in [System::Etcd, System::Kelp, System::Kelp, System::Etcd] {
                    let cluster = Cluster::start(system, &kelp, &directory)?;
                    let load = |seconds| shape.load(cluster.endpoints(), mix, outstanding, seconds);
                    cluster.warm_up(&load(warm_up))?;
                    let cpu_before = cluster.cpu_time()?;
                    let outcome = cluster.load(&load(shape.seconds))?;
                    let nodes_cpu = cluster.cpu_time()?.saturating_sub(cpu_before);
                    rounds.push(Round {
                        system,
                        outcome,
                        nodes_cpu,
                    });
                    cluster.stop(&directory)?;
                }
                report::print(mix, outstanding, shape, &rounds);
            }
        }
    }
    Ok(())
}

/// Three running nodes of either system.
enum Cluster {
    Etcd(etcd::Etcd),
    Kelp(kelp::Kelp),
}

impl Cluster {
    fn start(
        system: System,
        program: &std::path::Path,
        directory: &std::path::Path,
    ) -> Result<Self> {
        processes::remove(directory)?;
        std::fs::create_dir_all(directory)?;
        Ok(match system {
            System::Etcd => Self::Etcd(etcd::Etcd::start(directory)?),
            System::Kelp => Self::Kelp(kelp::Kelp::start(program, directory)?),
        })
    }

    fn endpoints(&self) -> Vec<String> {
        match self {
            Self::Etcd(cluster) => cluster.endpoints(),
            Self::Kelp(cluster) => cluster.endpoints(),
        }
    }

    /// Writes every key if the load needs them, and runs it for the first time.
    fn warm_up(&self, load: &Load) -> Result<Outcome> {
        let fill = load.mix.needs_keys();
        match self {
            Self::Etcd(_) if fill => load::fill(load).and_then(|_| load::run(load)),
            Self::Etcd(_) => load::run(load),
            Self::Kelp(cluster) => cluster.load(load, fill),
        }
    }

    fn load(&self, load: &Load) -> Result<Outcome> {
        match self {
            Self::Etcd(_) => load::run(load),
            Self::Kelp(cluster) => cluster.load(load, false),
        }
    }

    /// CPU time that all nodes together have used until now.
    fn cpu_time(&self) -> Result<Duration> {
        match self {
            Self::Etcd(cluster) => cluster.cpu_time(),
            Self::Kelp(cluster) => cluster.cpu_time(),
        }
    }

    fn stop(self, directory: &std::path::Path) -> Result<()> {
        drop(self);
        processes::remove(directory)
    }
}
