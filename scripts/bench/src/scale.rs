//! What grows with the data: the same measurements on new clusters of several sizes.
//!
//! Each cluster is filled, read and written. Then one node is killed and restarted, and a new one joins.

mod data;
mod load;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::{Args, value_parser};
use kelp_test_kit::{ClusterNode, DevCluster, Metrics, output, poll, redis_line};

use crate::cluster::empty_directory;
use data::Key;
use load::Load;

/// For a restart or a join: enough to copy 100 GB at the default rate.
const TIMEOUT: Duration = Duration::from_hours(1);

/// All bytes that a node writes to its disk.
const WRITTEN: [&str; 3] = [
    "kelp_storage_wal_written_bytes_total",
    "kelp_storage_flush_bytes_total",
    "kelp_storage_compaction_written_bytes_total",
];

#[derive(Args)]
pub(crate) struct Options {
    /// The sizes of the data, in MB. The disk must hold one more copy than there are nodes.
    #[arg(long, value_delimiter = ',', default_values_t = [2_000, 20_000])]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    megabytes: Vec<u32>,
    /// Nodes before the join.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=5))]
    nodes: u16,
    /// The memory ceiling of each of them, in MiB.
    #[arg(long, default_value_t = 1_024)]
    memory_mib: u32,
    /// The time of the reads, and of the writes.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The data is kept in the folder `bench-scale` below this one.
    #[arg(long, default_value = "target")]
    directory: PathBuf,
}

pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    let memory_mib = u64::from(options.memory_mib) * u64::from(options.nodes);
    let (memory, nodes) = (format!("{memory_mib}MiB"), options.nodes.to_string());
    for &megabytes in &options.megabytes {
        println!("{megabytes} MB, {nodes} nodes");
        let directory = empty_directory(&options.directory.join("bench-scale"))?;
        let variables = [("KELP_MEMORY", memory.as_str())];
        let cluster = DevCluster::launch(program, &directory, &["--nodes", &nodes], &variables)?;
        measure_load(&cluster.nodes()?, megabytes, options)?;
        // A restart resets the peak.
        let peak_kib = peak_resident_kib(&cluster)?;
        report("restart, s", restart(&cluster)?.as_secs_f64());
        report("join, s", join(program, &cluster)?.as_secs_f64());
        let peak_kib = peak_kib.max(peak_resident_kib(&cluster)?);
        report("peak memory, MiB", f64::from(peak_kib) / 1_024.0);
        cluster.stop()?;
        std::fs::remove_dir_all(&directory)?;
    }
    Ok(())
}

/// Prints a figure at once, because a run takes long.
fn report(name: &str, figure: f64) {
    println!("  {name:<22}{figure:>10.1}");
}

fn measure_load(nodes: &[ClusterNode], megabytes: u32, options: &Options) -> Result<()> {
    let key_count = Key::count_for(u64::from(megabytes) * 1_000_000);
    let (load, begun) = (Load { nodes, key_count }, Instant::now());
    load.fill()?;
    let megabytes = f64::from(megabytes);
    report("fill, MB/s", megabytes / begun.elapsed().as_secs_f64());
    let metrics = Metrics::scrape_blocking(&nodes[0].http)?;
    let written = WRITTEN.map(|name| metrics.value(name).context(name));
    let written: f64 = written.into_iter().sum::<Result<_>>()?;
    report("write amplification", written / 1e6 / megabytes);
    let time = Duration::from_secs(options.seconds);
    for (name, speed) in [
        ("reads", load.measure(Key::read, 1, time)?),
        ("writes", load.measure(Key::write, 2, time)?),
    ] {
        report(&format!("{name}/s"), speed.per_second);
        report(&format!("{name} p99, ms"), speed.p99_millis);
    }
    Ok(())
}

/// The time from the start of a killed node to its first read.
#[tokio::main(flavor = "current_thread")]
async fn restart(cluster: &DevCluster) -> Result<Duration> {
    cluster.kill(&[1]).await?;
    let begun = Instant::now();
    cluster.restart(1)?;
    wait_for_read(&cluster.node(1)?)?;
    Ok(begun.elapsed())
}

/// The time from the start of an empty node to its first read.
fn join(program: &Path, cluster: &DevCluster) -> Result<Duration> {
    let (begun, mut command) = (Instant::now(), Command::new(program));
    command.args(["dev", "node", "add", "--dir"]);
    output(command.arg(cluster.directory()))?;
    wait_for_read(cluster.nodes()?.last().context("no node")?)?;
    Ok(begun.elapsed())
}

/// A read is linearizable, so a node that answers one has all data.
fn wait_for_read(node: &ClusterNode) -> Result<()> {
    let address = node.resp.as_ref().context("no Redis port")?;
    poll(&format!("node {} reads", node.id), TIMEOUT, || {
        Ok(redis_line(address, "EXISTS absent").is_ok_and(|reply| reply == ":0"))
    })
}

/// The most memory that any of the running processes has had.
fn peak_resident_kib(cluster: &DevCluster) -> Result<u32> {
    cluster.nodes()?.iter().try_fold(0, |peak: u32, node| {
        let path = format!("/proc/{}/status", node.pid.context("a node is down")?);
        let status = std::fs::read_to_string(&path)?;
        let mut words = status.split_whitespace();
        words.find(|word| *word == "VmHWM:");
        Ok(peak.max(words.next().context(path)?.parse()?))
    })
}
