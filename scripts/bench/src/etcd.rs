//! Loads etcd and Kelp in turn, in the same way, and compares them.
//!
//! Both run three local nodes, with fresh data each round, in the order etcd, Kelp, Kelp, etcd, so
//! that drift in machine speed cancels out. The load is closed-loop and spread over all nodes:
//! `load` drives etcd over gRPC, and Kelp's Redis port; `kelp bench` drives its client port. Each
//! generator is one thread on the same machine, and its CPU time is printed too.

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
    /// Write with so many connections and no pipeline, through Kelp's Redis port; one comparison
    /// for each number. A lone client uses each node for a third of the time.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["outstanding", "mix", "connections"])]
    redis_clients: Vec<usize>,
    /// Send no requests after the warm-up, and print what each idle node uses.
    #[arg(long, conflicts_with_all = ["outstanding", "mix", "redis_clients"])]
    idle: bool,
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

impl Options {
    fn loads(&self) -> Vec<Load> {
        let load = |mix, outstanding| Load {
            mix,
            uses_redis_port: false,
            outstanding,
            connections: self.connections,
            value_bytes: self.value_bytes,
            keys: self.keys,
            duration: Duration::from_secs(self.seconds),
        };
        if self.redis_clients.is_empty() {
            let of_mix = |&mix| self.outstanding.iter().map(move |&count| load(mix, count));
            return self.mix.iter().flat_map(of_mix).collect();
        }
        let of_clients = |&connections| Load {
            uses_redis_port: true,
            connections,
            ..load(Mix::Writes, connections)
        };
        self.redis_clients.iter().map(of_clients).collect()
    }
}

pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    let (loads, systems) = (
        options.loads(),
        [System::Etcd, System::Kelp, System::Kelp, System::Etcd],
    );
    if options.idle {
        for system in systems {
            let cluster = start(system, program, options, loads[0])?;
            report::print_idle(
                system,
                &measure_idle(&*cluster, loads[0].duration)?,
                loads[0].duration,
            );
        }
    } else {
        for load in loads {
            let round = |system| measure(system, &*start(system, program, options, load)?, &load);
            report::print(
                &load,
                &systems.into_iter().map(round).collect::<Result<Vec<_>>>()?,
            );
        }
    }
    Ok(std::fs::remove_dir_all(&options.directory)?)
}

/// A new cluster after its warm-up.
fn start(
    system: System,
    program: &Path,
    options: &Options,
    load: Load,
) -> Result<Box<dyn Cluster>> {
    let directory = cluster::empty_directory(&options.directory)?;
    let cluster: Box<dyn Cluster> = match system {
        System::Etcd => Box::new(nodes::Etcd::start(&directory)?),
        System::Kelp => Box::new(kelp::Kelp::start(program, &directory)?),
    };
    let duration = Duration::from_secs(options.warm_up);
    cluster.load(&Load { duration, ..load }, load.mix.needs_keys())?;
    Ok(cluster)
}

fn measure(system: System, cluster: &dyn Cluster, load: &Load) -> Result<Round> {
    let (outcome, nodes) = cpu::during(&cluster.process_ids()?, || cluster.load(load, false))?;
    Ok(Round {
        system,
        outcome: outcome?,
        nodes_cpu: nodes.iter().map(|node| node.time).sum(),
        wake_up_count: nodes.iter().map(|node| node.wake_up_count).sum(),
    })
}

fn measure_idle(cluster: &dyn Cluster, duration: Duration) -> Result<Vec<cpu::Usage>> {
    // The background work of the warm-up ends meanwhile.
    std::thread::sleep(duration);
    Ok(cpu::during(&cluster.process_ids()?, || std::thread::sleep(duration))?.1)
}
