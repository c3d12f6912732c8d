//! `kelp watch`: prints changes as they happen.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use bytes::Bytes;
use clap::Args;
use kelp_client::{
    ClientError, Content, Event, Events, Revision, Status, Watch, WatchOptions, WatchedKeys,
};
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::DataArgs;
use super::scan::typed_json;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct WatchArgs {
    /// The key, or with --prefix the prefix
    #[arg(allow_negative_numbers = true, required_unless_present = "prefix")]
    key: Option<OsString>,
    /// Treat KEY as a prefix; without KEY, watch all keys
    #[arg(long)]
    prefix: bool,
    /// Start after this revision instead of now
    #[arg(long, value_name = "N")]
    after: Option<u64>,
    /// Exit after N changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
Prints one line per change, in order, until interrupted: `put KEY VALUE` or `del KEY`,
tab-separated and escaped as in `kelp scan`. -o json prints one object per line with the
revision; a null value means a deletion. The watch survives node failures. When interrupted, it
prints the --after N that resumes without a gap. History is limited: if N is too old, or ahead
of the cluster, the exit code is 5 and you must read all keys again. A changed Redis collection is
shown as its type and key, as in `hash KEY`. So is a large string whose value is over the limit
or was overwritten since.

Examples:
  kelp watch leader
  kelp watch --prefix user:
  kelp watch --prefix -o json > changes.jsonl";

pub(crate) fn run(args: WatchArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.clone().resolve(context)?;
    let key = Bytes::from(args.key.unwrap_or_default().into_vec());
    let options = WatchOptions {
        keys: if args.prefix {
            WatchedKeys::Prefix(key)
        } else {
            WatchedKeys::Key(key)
        },
        after: args.after.map(Revision::new),
        database: target.database,
    };
    block_on(async {
        let mut watch = target.client()?.watch(options);
        let mut interruption = Interruption::new()?;
        let mut printed = None;
        let printing = print(&mut watch, &mut printed, args.count, target.output);
        let failure = tokio::select! {
            ended = printing => match ended {
                Err(failure) if !failure.message.is_empty() => failure,
                ended => return ended,
            },
            failure = interruption.next() => failure,
            () = terminal::reader_gone() => return Ok(Exit::Done),
        };
        Err(match printed {
            Some(revision) => failure.hint(format!("go on with --after {}", revision.get())),
            None => failure,
        })
    })
}

/// Prints up to `count` changes. `printed` tracks the revision to resume from.
async fn print(
    watch: &mut Watch,
    printed: &mut Option<Revision>,
    count: Option<u64>,
    format: OutputFormat,
) -> Result<Exit, Failure> {
    let mut left = count.unwrap_or(u64::MAX);
    let mut is_waiting = false;
    let pool = BlockingPool::default();
    while left > 0 {
        let Events { events, revision } = match watch.try_next().await {
            Ok(next) => next,
            Err(error @ ClientError::Unavailable { .. }) if printed.is_some() => {
                if !is_waiting {
                    let revision = printed.map_or(0, Revision::get);
                    terminal::message(format!(
                        "the watch waits for a node and resumes after revision {revision}: {error}"
                    ));
                }
                is_waiting = true;
                continue;
            }
            Err(error) => {
                // The revision is no longer kept, so the watch cannot be resumed.
                if let ClientError::Refused { status, .. } = &error
                    && *status == Status::RevisionGone
                {
                    *printed = None;
                }
                return Err(Failure::from(&error));
            }
        };
        if is_waiting {
            terminal::message("the watch goes on");
            is_waiting = false;
        }
        let wanted = usize::try_from(left).unwrap_or(usize::MAX);
        let lines = events.iter().take(wanted);
        let lines: Vec<String> = lines.map(|event| line(event, format)).collect();
        left -= u64::try_from(lines.len()).expect("a length of memory fits");
        if !lines.is_empty() {
            let written = pool.run(move || terminal::data(lines.concat().as_bytes()));
            written.await??;
        }
        *printed = Some(revision);
    }
    Ok(Exit::Done)
}

fn line(change: &Event, output: OutputFormat) -> String {
    let key = &change.key;
    let value = match (&change.content, output) {
        (None, _) => None,
        (Some(Content::Value(value)), _) => Some(&value[..]),
        (Some(content), OutputFormat::Json) => {
            return typed_json(key, change.revision, content.type_name()) + "\n";
        }
        (Some(content), _) => return format!("{}\t{}\n", content.type_name(), escape(key)),
    };
    match (output, value) {
        (OutputFormat::Json, value) => {
            let line = json!({
                "key": JsonBytes::of(key),
                "value": value.map(JsonBytes::of),
                "revision": change.revision.get(),
            });
            format!("{line}\n")
        }
        (_, Some(value)) => format!("put\t{}\t{}\n", escape(key), escape(value)),
        (_, None) => format!("del\t{}\n", escape(key)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_one_line_whatever_its_bytes() {
        let change = |value: Option<&'static [u8]>| Event {
            key: Bytes::from_static(b"a\tb"),
            content: value.map(Bytes::from_static).map(Content::Value),
            revision: Revision::new(65_536),
        };
        let written = change(Some(b"1\n2"));
        assert_eq!(line(&written, OutputFormat::Table), "put\ta\\tb\t1\\n2\n");
        assert_eq!(line(&change(None), OutputFormat::Table), "del\ta\\tb\n");
        let gone = line(&change(None), OutputFormat::Json);
        assert_eq!(
            gone,
            "{\"key\":\"a\\tb\",\"revision\":65536,\"value\":null}\n"
        );
    }
}
