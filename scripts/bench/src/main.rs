//! The benchmarks that run Kelp as real processes. `cargo xtask bench NAME` builds and starts them.
//!
//! Each is a module with its `Options` and a function `run`. They know Kelp only as a program and
//! through `kelp-client`, so `--kelp` can name another release.

#![expect(
    clippy::disallowed_methods,
    reason = "a benchmark starts processes, reads clocks and opens sockets; no seam of Kelp stands around it"
)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the figures go to the person or script that asked"
)]

mod clients;
mod cluster;
mod cpu;
mod etcd;
mod failover;
mod reconnect;
mod redis;
mod resp;
mod restart;
mod scale;
mod statistics;
mod table;
mod transfer;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about, bin_name = "cargo xtask bench")]
struct Arguments {
    /// The `kelp` program; `cargo xtask bench` passes the one that it has built.
    #[arg(long, global = true, default_value = "target/dist/kelp")]
    kelp: PathBuf,
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Starts etcd and Kelp in turn, loads both, and prints the ratio.
    Etcd(etcd::Options),
    /// Measures write downtime after a fault of the leader.
    Failover(failover::Options),
    /// Runs a node of the side `limit` of the Redis benchmark.
    #[command(hide = true)]
    Limit(redis::limit::Options),
    /// Measures how long Redis clients take to log in again after the leader is killed.
    Reconnect(reconnect::Options),
    /// Loads Kelp and Valkey in turn, with one node or three, and prints Markdown tables.
    Redis(redis::Options),
    /// Fills the log, kills one or all nodes with SIGKILL, and measures the restart time.
    Restart(restart::Options),
    /// Measures speed, restart and join with little and with much data.
    Scale(scale::Options),
    /// Times export and import of each format, also beside another program.
    Transfer(transfer::Options),
}

fn main() -> Result<()> {
    let Arguments { kelp, benchmark } = Arguments::parse();
    match benchmark {
        Benchmark::Etcd(options) => etcd::run(&kelp, &options),
        Benchmark::Failover(options) => failover::run(&kelp, options),
        Benchmark::Limit(options) => redis::limit::run(&options),
        Benchmark::Reconnect(options) => reconnect::run(&kelp, &options),
        Benchmark::Redis(options) => redis::run(&kelp, &options),
        Benchmark::Restart(options) => restart::run(&kelp, &options),
        Benchmark::Scale(options) => scale::run(&kelp, &options),
        Benchmark::Transfer(options) => transfer::run(&kelp, &options),
    }
}
