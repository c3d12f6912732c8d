//! `kelp del`: deletes one key.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};
use serde_json::json;

use super::get::absent;
use crate::base::{ClientArgs, Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 0: the deletion is durable on a majority of nodes. Exit code 1: no such key.

Examples:
  kelp del greeting")]
pub(crate) struct DelArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: DelArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let options = target.request_options();
    let deleted = target.call(async |client| client.delete_with(&key, &options).await)?;
    if target.output == OutputFormat::Json {
        let revision = deleted.revision.map(kelp_client::Revision::get);
        terminal::line(json!({ "existed": deleted.existed, "revision": revision }))?;
    }
    if deleted.existed {
        Ok(Exit::Done)
    } else {
        Err(absent(&key))
    }
}
