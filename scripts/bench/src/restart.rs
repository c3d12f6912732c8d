//! How long a node with a long log takes to serve again after `kill -9`.
//!
//! Three nodes, so that the killed one also has to find its leader. The clock runs from the start
//! of the process until a linearizable read through that node is answered, which is after it has
//! applied everything that it had acknowledged.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use kelp_client::Client;
use kelp_seams::{Rng as _, SeededRng};
use kelp_test_kit::{ClusterNode, DevCluster};
use tokio::task::JoinSet;

use crate::statistics::Samples;

/// Writes in flight while the log is filled.
const WRITERS: u64 = 256;

/// Timeout of one probe read; short, so that it does not inflate the measurement.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

const START_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Args)]
pub(crate) struct Options {
    /// Keys and values to write before each kill, in MiB.
    #[arg(long, default_value_t = 256)]
    mib: u64,
    /// Bytes of each value.
    #[arg(long, default_value_t = 1000)]
    value_bytes: usize,
    /// Number of rounds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Kill all nodes, and wait until each of them serves again.
    #[arg(long)]
    all: bool,
}

#[tokio::main]
pub(crate) async fn run(program: &Path, options: &Options) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let cluster = DevCluster::start(program, &temporary.path().join("cluster"))?;
    let nodes = cluster.nodes()?;
    let mut times = Vec::new();
    for round in 0..options.rounds {
        fill(options, round, &nodes).await?;
        let victim = usize::try_from(round)? % nodes.len();
        let victims = if options.all {
            &nodes[..]
        } else {
            &nodes[victim..=victim]
        };
        let ids: Vec<u16> = victims.iter().map(|node| node.id).collect();
        cluster.kill(&ids).await?;
        let log_bytes = log_bytes(&victims[0])?;
        let begun = Instant::now();
        for id in &ids {
            cluster.restart(*id)?;
        }
        for node in victims {
            wait_until_it_reads(node, begun).await?;
        }
        let took = begun.elapsed();
        println!(
            "round {}: nodes {ids:?} with {} MiB of log files each served again after {} ms",
            round + 1,
            log_bytes >> 20,
            took.as_millis()
        );
        times.push(took);
    }
    println!("median {:.0} ms", Samples::in_milliseconds(times).median());
    cluster.stop()
}

/// Writes as many bytes as were asked for, through all nodes.
async fn fill(options: &Options, round: u32, nodes: &[ClusterNode]) -> Result<()> {
    let endpoints: Vec<String> = nodes.iter().map(|node| node.client.clone()).collect();
    let write_count = (options.mib << 20) / u64::try_from(options.value_bytes)?;
    let next = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let mut order = endpoints.clone();
        order.rotate_left(usize::try_from(writer)? % endpoints.len());
        let client = Client::builder().endpoints(order).build()?;
        let (next, value_bytes) = (Arc::clone(&next), options.value_bytes);
        let random = SeededRng::new(u64::from(round) << 32 | writer);
        writers.spawn(async move {
            let mut value = vec![0; value_bytes];
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= write_count {
                    return anyhow::Ok(());
                }
                random.fill(&mut value);
                let key = format!("restart/{round:03}/{number:012}");
                client.put(key, &value).await?;
            }
        });
    }
    while let Some(ended) = writers.join_next().await {
        ended??;
    }
    Ok(())
}

/// Reads through `node` alone until it answers.
async fn wait_until_it_reads(node: &ClusterNode, begun: Instant) -> Result<()> {
    let client = Client::builder()
        .endpoints([node.client.clone()])
        .timeout(ATTEMPT_TIMEOUT)
        .build()?;
    while client.get(b"restart/000/000000000000").await.is_err() {
        ensure!(
            begun.elapsed() < START_TIMEOUT,
            "node {} does not serve",
            node.id
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

/// Total size of the node's log files, including the preallocated space of the newest.
fn log_bytes(node: &ClusterNode) -> Result<u64> {
    let mut bytes = 0;
    for file in std::fs::read_dir(&node.data_dir)? {
        let file = file?;
        if file.path().extension().is_some_and(|name| name == "wal") {
            bytes += file.metadata()?.len();
        }
    }
    Ok(bytes)
}
