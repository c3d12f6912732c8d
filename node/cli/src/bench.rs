//! `kelp bench`: its arguments. `kelp_transfer` sends the load.

use std::time::Duration;

use clap::{Args, ValueEnum};
use futures_util::FutureExt as _;
use kelp_admin::config::quantity::{parse_bytes, parse_duration};
use kelp_command::{Exit, Failure};
use kelp_transfer::bench::{self, Load, Setup, Span};
use kelp_wire::LARGE_VALUE_BYTES_MAX;

use super::base::output::print;
use super::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct BenchArgs {
    /// Number of connections, spread evenly over the endpoints
    #[arg(
        long,
        value_name = "N",
        default_value_t = 8,
        value_parser = clap::value_parser!(u16).range(1..=1024),
    )]
    clients: u16,
    /// Requests in flight per connection
    #[arg(
        long,
        value_name = "N",
        default_value_t = 8,
        value_parser = clap::value_parser!(u16).range(1..=1024),
    )]
    pipeline: u16,
    /// Value size, such as 100 or 4KiB
    #[arg(long, value_name = "SIZE", default_value = "100", value_parser = parse_bytes)]
    value_bytes: u64,
    /// Number of distinct keys
    #[arg(
        long,
        value_name = "N",
        default_value_t = 100_000,
        value_parser = clap::value_parser!(u64).range(1..),
    )]
    keys: u64,
    /// How keys are chosen
    #[arg(long, value_enum, default_value_t = Distribution::Uniform)]
    distribution: Distribution,
    /// Percentage of reads; requests that are neither reads nor transactions are writes
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 0,
        value_parser = clap::value_parser!(u8).range(0..=100),
    )]
    reads: u8,
    /// Percentage of transactions; each writes a key, and a second one if the first existed
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 0,
        value_parser = clap::value_parser!(u8).range(0..=100),
    )]
    txns: u8,
    /// Number of extra connections that watch all benchmark keys
    #[arg(
        long,
        value_name = "N",
        default_value_t = 0,
        value_parser = clap::value_parser!(u16).range(0..=1024),
    )]
    watchers: u16,
    /// How long to measure, such as 30s or 5m
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "10s",
        value_parser = parse_duration,
        conflicts_with = "operations",
    )]
    duration: Duration,
    /// Measure N requests instead of a fixed duration
    #[arg(long, value_name = "N")]
    operations: Option<u64>,
    /// How long to run before measuring
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    warm_up: Duration,
    /// Send at a fixed rate of N requests per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// Write every key first, so that reads find them
    #[arg(long)]
    load: bool,
    /// Key prefix
    #[arg(long, value_name = "TEXT", default_value = "bench:")]
    prefix: String,
    /// Random seed; runs with the same seed send the same requests
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// How keys are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Distribution {
    /// Every key equally often
    Uniform,
    /// A few hot keys and many cold ones (Zipf, exponent 0.99)
    Zipf,
}

const EXAMPLES: &str = "\
A write counts once it is durable on a majority. The keys are not deleted afterwards: use
--prefix to separate them from your data.

Examples:
  kelp bench                                              64 writes in flight for 10 s
  kelp bench --clients 8 --pipeline 32 --value-bytes 1KiB
  kelp bench --reads 95 --distribution zipf --load        mostly reads, a few hot keys
  kelp bench --txns 50 --watchers 100                     half transactions, all of them watched
  kelp bench --rate 5000 -o json                          fixed rate, JSON output";

pub(super) fn run(args: &BenchArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.clone().resolve(context)?;
    let value_bytes = usize::try_from(args.value_bytes)
        .ok()
        .filter(|bytes| *bytes <= LARGE_VALUE_BYTES_MAX);
    let mebibytes = LARGE_VALUE_BYTES_MAX >> 20;
    let value_bytes = value_bytes
        .ok_or_else(|| Failure::usage(format!("--value-bytes: at most {mebibytes} MiB")))?;
    if args.reads + args.txns > 100 {
        return Err(Failure::usage(
            "--reads and --txns are more than 100 percent together",
        ));
    }
    let distribution = match args.distribution {
        Distribution::Uniform => bench::Distribution::Uniform,
        Distribution::Zipf => bench::Distribution::Zipf,
    };
    let setup = Setup {
        endpoints: target.endpoints.clone(),
        clients: args.clients,
        pipeline: args.pipeline,
        outstanding: u32::from(args.clients) * u32::from(args.pipeline),
        value_bytes,
        keys: args.keys,
        distribution,
        read_percent: args.reads,
        txn_percent: args.txns,
        watchers: args.watchers,
        rate: args.rate,
        seed: args.seed,
        prefix: args.prefix.clone(),
    };
    let connect = |index: usize| {
        target
            .connect(&target.endpoints[index % target.endpoints.len()])
            .boxed_local()
    };
    let report = bench::run(&Load {
        connect: &connect,
        consistency: target.consistency,
        timeout: target.timeout,
        setup,
        warm_up: args.warm_up,
        span: args
            .operations
            .map_or(Span::Time(args.duration), Span::Operations),
        fills_first: args.load,
    })?;
    print(target.output, &report, || report.table())?;
    report.verdict()
}
