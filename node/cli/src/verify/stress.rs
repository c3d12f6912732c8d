//! The options of the bulk load, and of the fixed sequences of faults that run under it.

use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, Args, value_parser};
use kelp_admin::config::quantity::parse_duration;
use kelp_verify::{Sequence, Stress};
use kelp_workloads::BulkOptions;

/// Each has two connections.
const WRITERS_MAX: i64 = 10_000;
/// Shorter random values could repeat.
const VALUE_BYTES_MIN: u64 = 32;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("sequence").requires("writers").conflicts_with("faults"))]
// Clap does not require an argument that conflicts with a given one, so all of them must conflict.
#[command(group = ArgGroup::new("stress").multiple(true)
    .args(["writers", "keys", "value_bytes", "fill", "rounds", "replace_nodes", "calm"])
    .conflicts_with_all(["shards", "database", "self_test"]))]
pub(super) struct StressArgs {
    /// Add the bulk load: this many clients that write without pauses, beyond --rate
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=WRITERS_MAX))]
    writers: Option<u32>,
    /// Keys of each writer
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = value_parser!(u32).range(1..), requires = "writers")]
    keys: u32,
    /// Bytes of each of their values
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = RangedU64ValueParser::<usize>::from(VALUE_BYTES_MIN..=kelp_state::LARGE_VALUE_BYTES_MAX as u64), requires = "writers")]
    value_bytes: usize,
    /// Write each of those keys before the first fault
    #[arg(long, requires = "writers")]
    fill: bool,
    /// Instead of random faults, this many rounds of kills and torn logs
    #[arg(long, value_name = "N", group = "sequence")]
    rounds: Option<u32>,
    /// Instead of random faults, replace every node, shrink to one and grow again, under kills
    #[arg(long, group = "sequence", conflicts_with = "nodes")]
    replace_nodes: bool,
    /// Time of load between two rounds or steps; up to twice as long
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = parse_duration, requires = "sequence", conflicts_with = "faults")]
    calm: Duration,
}

impl StressArgs {
    pub(super) fn stress(&self) -> Option<Stress> {
        let replacement = self.replace_nodes.then_some(Sequence::Replacement);
        Some(Stress {
            bulk: BulkOptions {
                writers: self.writers?,
                keys_per_writer: self.keys,
                value_bytes: self.value_bytes,
                fills: self.fill,
            },
            sequence: self.rounds.map(Sequence::Rounds).or(replacement),
            calm: self.calm,
        })
    }
}
