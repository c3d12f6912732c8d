//! `kelp recover`: the last resort after the permanent loss of a majority.

mod survivor;

use std::path::PathBuf;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};

#[derive(Debug, Args)]
#[command(after_help = "\
Without a majority, a cluster accepts no writes. Use this command only if the missing nodes will
never return: it continues from the data of one node, and acknowledged writes may be lost. Stop
the node first. Without --unsafe, it only reports what the node has and what would be lost.
With several shards it recovers that of the node, which serves again once it has reached the others.

Examples:
  kelp recover --dir data            report only; run it on every surviving node
  kelp recover --dir data --unsafe   make this node the only member")]
pub(crate) struct RecoverArgs {
    /// The data directory of the node
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Make this node the only member; writes that only the other nodes had are lost
    #[arg(long = "unsafe")]
    is_unsafe: bool,
}

pub(crate) fn run(args: &RecoverArgs) -> Result<Exit, Failure> {
    let text = survivor::run(&args.dir, args.is_unsafe)?;
    terminal::data(text.as_bytes())?;
    Ok(Exit::Done)
}
