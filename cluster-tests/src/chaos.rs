//! Kills nodes under load and checks that no acknowledged write is lost.
//!
//! Writers put and delete their own keys through all nodes and record every outcome in a
//! [`Ledger`]. Other clients increment a shared counter. Each round kills one or all nodes with
//! `kill -9`, and restarts them. Sometimes half a frame is appended to the log first: a kill alone
//! leaves no torn tail, because the page cache survives it. At the end all nodes must have the same
//! applied index and chain hash, data that the ledger allows, and the correct counter value.

mod adder;
mod membership;
mod nodes;
mod resources;
mod rounds;
mod torn_tail;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use kelp_seams::SeededRng;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::{DevCluster, Ledger, Violation};
use nodes::Nodes;
use rounds::Progress;
use writer::Writer;

pub use adder::Additions;
pub use membership::{MembershipReport, run as run_membership};
pub use resources::NodeResources;
pub use rounds::RoundReport;

/// Options of a chaos run.
#[derive(Clone, Debug)]
pub struct ChaosOptions {
    /// Path of the `kelp` binary.
    pub program: PathBuf,
    /// Data directory of all nodes. An existing cluster in it is resumed.
    pub directory: PathBuf,
    /// How often a node is killed.
    pub rounds: u32,
    /// How many writers there are; half of them stay with one node, the others use any.
    pub writers: u32,
    /// Keys of each writer.
    pub keys_per_writer: u32,
    /// Writes every key once before the first kill, so that the data set has its full size.
    pub fill: bool,
    /// Minimum time of load before a kill; randomly up to twice as long.
    pub calm: Duration,
    /// Bytes of each value, at least [`ChaosOptions::VALUE_BYTES_MIN`].
    pub value_bytes: usize,
    /// Choices (victims, pauses, keys) follow from it; the timing of the processes does not.
    pub seed: u64,
}

impl ChaosOptions {
    /// A value names its writer and its number, so that no two are equal.
    pub const VALUE_BYTES_MIN: usize = 32;
}

/// The result of a chaos run.
#[derive(Debug)]
pub struct ChaosReport {
    /// One report per round.
    pub rounds: Vec<RoundReport>,
    /// All writes together.
    pub ledger: Ledger,
    /// Increments of the shared counter.
    pub additions: Additions,
    /// Records that every node held at the end.
    pub record_count: usize,
    /// The applied index and the chain hash that all nodes agreed on.
    pub agreed: (u64, String),
    /// Empty if nothing was lost.
    pub violations: Vec<Violation>,
}

/// Runs the test and passes progress lines to `say`.
///
/// # Errors
/// When the cluster does not start, fail over, catch up or converge in time. A lost write is not an
/// error but a violation in the report.
pub async fn run(options: &ChaosOptions, mut say: impl FnMut(&str)) -> Result<ChaosReport> {
    if options.value_bytes < ChaosOptions::VALUE_BYTES_MIN {
        bail!(
            "values need at least {} bytes",
            ChaosOptions::VALUE_BYTES_MIN
        );
    }
    let cluster = DevCluster::start(&options.program, &options.directory)?;
    let nodes = Nodes::connect(&cluster)?;
    ensure!(nodes.ids().len() >= 3, "chaos needs three nodes");
    let progress = Arc::new(Progress::default());
    let (stop, stopped) = watch::channel(false);
    let mut writers = JoinSet::new();
    for number in 0..options.writers {
        let writer = Writer::new(
            options,
            number,
            &nodes,
            Arc::clone(&progress),
            stopped.clone(),
        )?;
        writers.spawn(writer.run());
    }
    let counter = Bytes::from(format!("chaos/{:016x}/counter", options.seed));
    let mut adders = JoinSet::new();
    for _ in 0..ADDERS {
        let client = nodes.retrying_client()?;
        adders.spawn(Additions::run(client, counter.clone(), stopped.clone()));
    }
    if options.fill {
        let key_count = u64::from(options.writers) * u64::from(options.keys_per_writer);
        progress.wait_until_filled(key_count).await?;
        say(&format!(
            "{key_count} keys of {} bytes are written",
            options.value_bytes
        ));
    }
    let random = SeededRng::new(options.seed);
    let mut rounds = Vec::new();
    for round in 1..=options.rounds {
        let report = rounds::run(round, options.calm, &cluster, &nodes, &progress, &random).await?;
        say(&report.to_string());
        rounds.push(report);
    }
    stop.send_replace(true);
    let mut ledger = Ledger::new();
    let mut violations = Vec::new();
    while let Some(writer) = writers.join_next().await {
        let (own, wrong) = writer??;
        ledger.merge(own);
        violations.extend(wrong);
    }
    let additions = adders.join_all().await;
    let additions = additions
        .into_iter()
        .fold(Additions::default(), Additions::and);
    let agreed = nodes.wait_until_equal(AGREEMENT_TIMEOUT).await?;
    let mut record_count = 0;
    for mut state in nodes.read_all().await? {
        record_count = state.len();
        let sum = state.remove(&counter);
        violations.extend(additions.check(&counter, sum.as_ref()).err());
        violations.extend(ledger.check_all(&state));
    }
    cluster.stop()?;
    Ok(ChaosReport {
        rounds,
        ledger,
        additions,
        record_count,
        agreed,
        violations,
    })
}

/// Clients that increment the counter: enough that a request is in flight at every kill.
const ADDERS: usize = 4;

/// Time for the nodes to converge after the writers have stopped.
const AGREEMENT_TIMEOUT: Duration = Duration::from_mins(1);
