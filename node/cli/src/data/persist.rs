//! `kelp persist`: removes a key's TTL.

use std::ffi::OsString;

use clap::Args;
use kelp_client::Expiry;
use kelp_command::{Exit, Failure};

use super::DataArgs;
use super::expire;
use crate::base::Context;

#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 1: no such key.

Example:
  kelp persist session:7")]
pub(crate) struct PersistArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: PersistArgs, context: Context<'_>) -> Result<Exit, Failure> {
    expire::set(&args.client.resolve(context)?, args.key, Expiry::Never)
}
