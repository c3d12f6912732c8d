//! `kelp batch`: applies several puts and deletes atomically.

use std::path::PathBuf;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};
use serde_json::json;

use super::DataArgs;
use super::txn::script;
use super::txn::script::Script;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
All lines are applied atomically. Limits: 1,024 lines and 32 MiB.
Put words with spaces in double quotes. Any word may use \\t \\n \\r \\\\ and \\xHH.

Examples:
  printf 'put colour blue\\ndel shape\\n' | kelp batch
  kelp batch changes.txt")]
pub(crate) struct BatchArgs {
    /// A file of lines `put KEY VALUE` and `del KEY`; - reads standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The lines that a shell has read, instead of the file.
    #[arg(skip)]
    pub(crate) lines: Option<Vec<u8>>,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: BatchArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let Script { then, .. } = script::read(&args.file, args.lines, script::Kind::Batch)?;
    let operations: Vec<_> = then.iter().map(script::Step::borrow).collect();
    let options = target.request_options();
    let written = target.call(async |client| client.batch_with(&operations, &options).await)?;
    if target.output == OutputFormat::Json {
        terminal::line(json!({ "revision": written.revision.get() }))?;
    }
    Ok(Exit::Done)
}
