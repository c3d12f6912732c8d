//! `kelp del`: deletes one key, or all with a prefix.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_client::{Client, ClientError, Operation, RedisError, RequestOptions, ScanOptions};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::DataArgs;
use super::get::absent;
use crate::base::connection::Target;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 0: the deletion is durable on a majority of nodes. Exit code 1: no such key.

Examples:
  kelp del greeting
  kelp del --prefix session:     in steps of 1,000 keys; prints their number")]
pub(crate) struct DelArgs {
    /// The key
    #[arg(allow_negative_numbers = true, required_unless_present = "prefix")]
    key: Option<OsString>,
    /// Delete all keys with this prefix
    #[arg(
        long,
        value_name = "TEXT",
        allow_hyphen_values = true,
        conflicts_with = "key"
    )]
    prefix: Option<OsString>,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: DelArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let Some(key) = args.key.map(OsString::into_vec) else {
        return delete_prefix(&target, &args.prefix.unwrap_or_default().into_vec());
    };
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

/// Under the slot rule a batch takes the keys of one slot, and DEL takes any. Not every cluster has DEL.
async fn delete_all(
    client: &Client,
    keys: &[&[u8]],
    request: &RequestOptions,
) -> Result<(), Failure> {
    let deletes: Vec<_> = keys.iter().map(Operation::delete).collect();
    match client.batch_with(&deletes, request).await {
        Err(ClientError::Refused { message, .. }) if message.starts_with("CROSSSLOT") => {
            let words = [b"DEL".as_slice()].into_iter().chain(keys.iter().copied());
            client
                .command_with::<()>(words, request)
                .await
                .map_err(|error| match error {
                    RedisError::Client(error) => Failure::from(&error),
                    error => Failure::caused(Exit::Refused, &error),
                })
        }
        result => Ok(result.map(drop)?),
    }
}

fn delete_prefix(target: &Target, prefix: &[u8]) -> Result<Exit, Failure> {
    if prefix.is_empty() {
        // An unset variable in a script must not clear a database.
        let failure = Failure::usage("--prefix is empty");
        return Err(failure.hint("`kelp redis FLUSHDB` deletes all keys of a database"));
    }
    let (request, mut count) = (target.request_options(), 0);
    let deleted = block_on(async {
        let client = target.client_with_session()?;
        let mut scan = client.scan(ScanOptions {
            keys_only: true,
            request,
            ..ScanOptions::prefix(prefix)
        });
        while let Some(page) = scan.next_entries().await? {
            let keys: Vec<&[u8]> = page.iter().map(|entry| &entry.key[..]).collect();
            if !keys.is_empty() {
                delete_all(&client, &keys, &request).await?;
                count += keys.len();
            }
        }
        Ok(())
    });
    match deleted {
        Err(failure) if count > 0 => {
            return Err(failure.hint(format!("it has deleted {}", counted(count, "key"))));
        }
        deleted => deleted?,
    }
    match target.output {
        OutputFormat::Json => terminal::line(json!({ "deleted": count }))?,
        OutputFormat::Table | OutputFormat::Raw => terminal::line(count)?,
    }
    if count == 0 {
        return Err(Failure::negative(format!(
            "no key begins with '{}'",
            escape(prefix)
        )));
    }
    Ok(Exit::Done)
}
