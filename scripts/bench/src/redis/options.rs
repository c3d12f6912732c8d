//! Command-line options.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Parser, value_parser};

use super::loads::{BULLMQ, LOADS, PREREQUISITES};

#[derive(Debug, Parser)]
pub(crate) struct Options {
    /// The rows. eval is a token bucket; bullmq runs jobs and needs npm.
    #[arg(long, value_delimiter = ',', default_values = LOADS.map(|load| load.name))]
    #[arg(value_parser = PossibleValuesParser::new(known_commands()))]
    commands: Vec<String>,
    /// The program to compare with, such as valkey-server.
    #[arg(long, default_value = "redis-server")]
    pub(super) server: PathBuf,
    /// Runs three Kelp nodes, and sends the load to one that does not lead at the start.
    #[arg(long)]
    pub(super) three_nodes: bool,
    /// Also measures the 99th percentile of latency without a pipeline, at half of the lower rate.
    #[arg(long)]
    pub(super) latency: bool,
    /// Connections.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..))]
    pub(super) clients: u32,
    /// Commands in flight on each connection.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16])]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    pub(super) pipelines: Vec<u32>,
    /// Modes of appendfsync.
    #[arg(long = "sync", value_delimiter = ',', default_values = ["always", "everysec"])]
    #[arg(value_parser = ["always", "everysec", "no"])]
    pub(super) sync_modes: Vec<String>,
    /// Commands of a kind and round at pipeline 1; more in proportion with deeper pipelines.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(1..))]
    pub(super) requests: u32,
    /// Rounds, of which the median counts.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    pub(super) value_bytes: u32,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    pub(super) keys: u32,
    /// Where both keep their data.
    #[arg(long, default_value = "target/bench-redis")]
    pub(super) directory: PathBuf,
}

impl Options {
    /// The chosen loads, in the order in which they must run.
    pub(super) fn commands(&self) -> Result<Vec<&'static str>> {
        let is_chosen = |name: &str| self.commands.iter().any(|chosen| chosen == name);
        for (reader, writer) in PREREQUISITES {
            ensure!(
                !is_chosen(reader) || is_chosen(writer),
                "--commands: {reader} needs {writer}"
            );
        }
        Ok(known_commands().filter(|name| is_chosen(name)).collect())
    }
}

fn known_commands() -> impl Iterator<Item = &'static str> {
    LOADS.iter().map(|load| load.name).chain([BULLMQ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options> {
        let options = Options::try_parse_from(["redis"].into_iter().chain(line.split(' ')))?;
        options.commands()?;
        Ok(options)
    }

    #[test]
    fn options_replace_the_defaults() {
        let options = read("--clients 3 --pipelines 4,5").unwrap();
        assert_eq!(options.commands().unwrap(), LOADS.map(|load| load.name));
        assert_eq!((options.clients, options.pipelines), (3, vec![4, 5]));
    }

    #[test]
    fn chosen_commands_write_before_they_read() {
        let options = read("--commands bullmq,lpop,lpush").unwrap();
        assert_eq!(options.commands().unwrap(), ["lpush", "lpop", "bullmq"]);
    }

    #[test]
    fn wrong_options_are_refused() {
        for line in [
            "--clients",
            "--clients x",
            "--rounds 0",
            "--pipelines 0",
            "--what 1",
            "--commands what",
            "--commands lpop",
        ] {
            assert!(read(line).is_err(), "{line}");
        }
    }
}
