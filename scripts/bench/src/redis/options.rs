//! Command-line options.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};

use super::loads::{BULLMQ, COMMANDS, PREREQUISITES};

pub(super) const USAGE: &str = "\
usage: scripts/bench-redis [options]
  --commands A,B     rows: set, get, incr, mset, hset, lpush, lpop, sadd, zadd, eval (a token
                     bucket), bullmq (jobs; needs npm) [default: all but bullmq]
  --clients N        connections [default: 50]
  --pipelines A,B    commands in flight on each connection [default: 1,16]
  --sync A,B         appendfsync modes: always, everysec, no [default: always,everysec]
  --requests N       commands of a kind and round at pipeline 1; more in proportion with deeper
                     pipelines [default: 20000]
  --rounds N         rounds, of which the median counts [default: 5]
  --value-bytes N    length of a value [default: 100]
  --keys N           keys that are chosen from [default: 100000]
  --kelp FILE        the program [default: target/dist/kelp]
  --directory DIR    where both keep their data [default: target/bench-redis]
";

/// The options, read and checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) commands: Vec<&'static str>,
    pub(super) clients: u32,
    pub(super) pipelines: Vec<u32>,
    pub(super) sync_modes: Vec<String>,
    pub(super) requests: u32,
    pub(super) rounds: usize,
    pub(super) value_bytes: u32,
    pub(super) keys: u32,
    pub(super) kelp: PathBuf,
    pub(super) directory: PathBuf,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            commands: COMMANDS.to_vec(),
            clients: 50,
            pipelines: vec![1, 16],
            sync_modes: vec!["always".to_owned(), "everysec".to_owned()],
            requests: 20_000,
            rounds: 5,
            value_bytes: 100,
            keys: 100_000,
            kelp: PathBuf::from("target/dist/kelp"),
            directory: PathBuf::from("target/bench-redis"),
        }
    }
}

impl Options {
    /// The options, or none when help is asked for.
    pub(super) fn read(arguments: &[String]) -> anyhow::Result<Option<Self>> {
        let mut options = Self::default();
        let mut rest = arguments.iter();
        while let Some(name) = rest.next() {
            if name == "--help" {
                return Ok(None);
            }
            let value = rest
                .next()
                .with_context(|| format!("{name} wants a value"))?;
            let number = || {
                let number: u32 = value
                    .parse()
                    .with_context(|| format!("{name}: {value} is no number"))?;
                ensure!(number > 0, "{name}: 0 is too little");
                Ok(number)
            };
            match name.as_str() {
                "--commands" => options.commands = commands(value)?,
                "--clients" => options.clients = number()?,
                "--requests" => options.requests = number()?,
                "--rounds" => options.rounds = usize::try_from(number()?)?,
                "--value-bytes" => options.value_bytes = number()?,
                "--keys" => options.keys = number()?,
                "--sync" => options.sync_modes = value.split(',').map(str::to_owned).collect(),
                "--kelp" => options.kelp = PathBuf::from(value),
                "--directory" => options.directory = PathBuf::from(value),
                "--pipelines" => {
                    let depths: Result<Vec<u32>, _> = value.split(',').map(str::parse).collect();
                    options.pipelines = depths.with_context(|| format!("{name}: {value}"))?;
                    ensure!(!options.pipelines.contains(&0), "{name}: 0 is too little");
                }
                _ => bail!("unknown option {name}\n{USAGE}"),
            }
        }
        Ok(Some(options))
    }
}

/// The loads that `list` names, in the order in which they must run.
fn commands(list: &str) -> anyhow::Result<Vec<&'static str>> {
    let names: Vec<&str> = list.split(',').collect();
    let known = COMMANDS.into_iter().chain([BULLMQ]);
    let chosen: Vec<_> = known.filter(|name| names.contains(name)).collect();
    for name in &names {
        ensure!(chosen.contains(name), "--commands: {name} is unknown");
    }
    for (reader, writer) in PREREQUISITES {
        ensure!(
            !chosen.contains(&reader) || chosen.contains(&writer),
            "--commands: {reader} needs {writer}"
        );
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> anyhow::Result<Option<Options>> {
        let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Options::read(&arguments)
    }

    #[test]
    fn options_replace_the_defaults() {
        let options = read("--clients 3 --pipelines 4,5").unwrap().unwrap();
        let expected = Options {
            clients: 3,
            pipelines: vec![4, 5],
            ..Options::default()
        };
        assert_eq!(options, expected);
        assert_eq!(read("--help").unwrap(), None);
    }

    #[test]
    fn chosen_commands_write_before_they_read() {
        let options = read("--commands bullmq,lpop,lpush").unwrap().unwrap();
        assert_eq!(options.commands, ["lpush", "lpop", "bullmq"]);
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
