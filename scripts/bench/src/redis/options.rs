//! Command-line options.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Parser, value_parser};

use super::connections::Connections;
use super::figures::Row;
use super::loads::{self, Work};
use super::side::SideKind;

#[derive(Debug, Parser)]
pub(crate) struct Options {
    /// Runs three nodes of each side. The defaults for it are in parentheses.
    #[arg(long)]
    pub(super) three_nodes: bool,
    /// The columns; the ratios compare the first with each other one (kelp,waitaof,valkey,limit).
    #[arg(long, value_delimiter = ',', default_value = "kelp,valkey")]
    #[arg(default_value_if("three_nodes", "true", "kelp,waitaof,valkey,limit"))]
    sides: Vec<SideKind>,
    /// A second `kelp` program, which becomes the second side.
    #[arg(long, value_name = "PROGRAM")]
    pub(super) other_kelp: Option<PathBuf>,
    /// The rows. mix is 90 % GET and 10 % SET, eval is a token bucket, and bullmq needs npm
    /// (set,hset,rpush,zadd,get,hget,mix,bullmq).
    #[arg(long, value_delimiter = ',', default_values = loads::command_names())]
    #[arg(default_value_if("three_nodes", "true", "set,hset,rpush,zadd,get,hget,mix,bullmq"))]
    #[arg(value_parser = PossibleValuesParser::new(Work::names()).try_map(|name| Work::named(&name)))]
    commands: Vec<Work>,
    /// A row for each: a number of connections over all nodes, 50x16 for pipelines of 16, or one
    /// connection to the leader or to a follower (leader,follower,8,50,256,50x16).
    #[arg(long, value_delimiter = ',', default_value = "50,50x16")]
    #[arg(default_value_if("three_nodes", "true", "leader,follower,8,50,256,50x16"))]
    connections: Vec<Connections>,
    /// Tables for each: the milliseconds that are added to a round trip between nodes (0,1).
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "0",
        requires = "three_nodes"
    )]
    #[arg(default_value_if("three_nodes", "true", "0,1"))]
    round_trips: Vec<u16>,
    /// Tables for each: the modes of appendfsync. Three nodes always sync.
    #[arg(long = "sync", value_delimiter = ',', default_value = "always")]
    #[arg(value_parser = ["always", "everysec", "no"], conflicts_with = "three_nodes")]
    sync_modes: Vec<String>,
    /// Also measures p99 with random arrivals, at half the rate of the slowest side but waitaof.
    #[arg(long)]
    pub(super) latency: bool,
    /// The time of one measurement, such as 0.5.
    #[arg(long = "seconds", default_value = "1", value_parser = seconds)]
    pub(super) time: Duration,
    /// Rounds, of which the median counts.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    pub(super) value_bytes: u32,
    /// Number of distinct keys or members.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1_000..))]
    pub(super) keys: u32,
    /// The program of the sides valkey and waitaof. Redis has WAITAOF from 7.2 on.
    #[arg(long, default_value = "valkey-server")]
    pub(super) server: PathBuf,
    /// Where all sides keep their data.
    #[arg(long, default_value = "target/bench-redis")]
    pub(super) directory: PathBuf,
}

/// How the servers of all sides run for one set of tables.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) node_count: usize,
    pub(super) sync_mode: String,
    /// What is added to each round trip between nodes.
    pub(super) round_trip: Duration,
}

impl Options {
    pub(super) fn setups(&self) -> impl Iterator<Item = Setup> {
        self.sync_modes.iter().flat_map(|mode| {
            self.round_trips.iter().map(|&millis| Setup {
                node_count: if self.three_nodes { 3 } else { 1 },
                sync_mode: mode.clone(),
                round_trip: Duration::from_millis(millis.into()),
            })
        })
    }

    pub(super) fn sides(&self) -> Result<Vec<SideKind>> {
        let mut sides = self.sides.clone();
        if self.other_kelp.is_some() {
            sides.insert(1, SideKind::OtherKelp);
        }
        for (place, side) in sides.iter().enumerate() {
            ensure!(!sides[..place].contains(side), "--sides has {side} twice");
            let needs_replicas = matches!(side, SideKind::Waitaof | SideKind::Limit);
            ensure!(
                self.three_nodes || !needs_replicas,
                "{side} needs --three-nodes"
            );
        }
        Ok(sides)
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let rows_of = |&work| {
            let chosen = self.connections.iter();
            chosen.map(move |&connections| Row { work, connections })
        };
        self.commands.iter().flat_map(rows_of).collect()
    }

    pub(super) fn commands(&self) -> &[Work] {
        &self.commands
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.node_count, self.round_trip.as_millis()) {
            (1, _) => write!(formatter, "One node, appendfsync {}", self.sync_mode),
            (_, 0) => write!(formatter, "Three nodes"),
            (_, millis) => write!(formatter, "Three nodes, with a round trip of {millis} ms"),
        }
    }
}

fn seconds(text: &str) -> Result<Duration> {
    let time = Duration::try_from_secs_f64(text.parse()?)?;
    ensure!(!time.is_zero(), "a measurement needs time");
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of setups, sides and rows.
    fn counts(line: &str) -> Result<[usize; 3]> {
        let options = Options::try_parse_from(["redis"].into_iter().chain(line.split(' ')))?;
        Ok([
            options.setups().count(),
            options.sides()?.len(),
            options.rows().len(),
        ])
    }

    #[test]
    fn three_nodes_have_their_own_defaults() {
        assert_eq!(counts("--commands set").unwrap(), [1, 2, 2]);
        assert_eq!(counts("--three-nodes").unwrap(), [2, 4, 8 * 6]);
    }

    #[test]
    fn options_select_sides_and_rows() {
        let line = "--three-nodes --round-trips 1 --sides kelp --other-kelp old \
                    --commands set,mix --connections follower,4x2,8";
        assert_eq!(counts(line).unwrap(), [1, 2, 6]);
    }

    #[test]
    fn wrong_options_are_refused() {
        for line in [
            "--rounds 0",
            "--seconds 0",
            "--commands what",
            "--sides kelp,kelp",
            "--sides limit",
            "--round-trips 1",
            "--three-nodes --sync no",
        ] {
            assert!(counts(line).is_err(), "{line}");
        }
    }
}
