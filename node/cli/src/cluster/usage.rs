//! `kelp usage`: shows the busiest keys, the largest keys and the bytes by prefix.

use std::ffi::OsString;
use std::fmt::Display;
use std::iter::once;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use indicatif::HumanBytes;
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure};
use kelp_server::ports::services::administration::{
    AccessRequest, ShardQuery, Total, Usage, UsageQuery,
};
use kelp_transfer::record::escape;

use crate::access::request::send;
use crate::base::output::{print, table};
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = "\
It covers all nodes, ports and shards, and only the keys that you may list. Requests are those of
the last minute. Bytes are those of keys and values before compression. ~ marks an estimate from a
sample, so the time does not depend on the amount of data. A prefix ends with : or /.
Exit code 3: a shard does not answer.

Examples:
  kelp usage
  kelp usage --prefix session:       only these keys, by their next prefix
  kelp usage -o json | jq -r '.busiest[0].key'")]
pub(crate) struct UsageArgs {
    /// Only the keys with this prefix
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<OsString>,
    /// Only this database, 0 to 255 [default: all]
    #[arg(long, value_name = "N", alias = "db")]
    database: Option<u8>,
    /// The rows of each list, up to 100
    #[arg(
        long,
        value_name = "N",
        default_value_t = UsageQuery::default().limit,
        value_parser = clap::value_parser!(u8).range(1..=i64::from(UsageQuery::LIMIT_MAX)),
    )]
    limit: u8,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: UsageArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let query = UsageQuery {
        prefix: JsonBytes::of(&args.prefix.unwrap_or_default().into_vec()),
        db: args.database,
        limit: args.limit,
    };
    query.check().map_err(Failure::usage)?;
    let prefix = query.prefix.clone();
    let usage: Usage = send(
        &target,
        &AccessRequest::ShardQuery(ShardQuery::Usage(query)),
    )?;
    print(target.output, &usage, || text(&usage, &prefix))?;
    Ok(if usage.missing_shards.is_empty() {
        Exit::Done
    } else {
        Exit::Unavailable
    })
}

/// A key as `kelp scan` prints it.
pub(super) fn shown(name: &JsonBytes) -> String {
    escape(&name.clone().decode().unwrap_or_default())
}

fn text(usage: &Usage, asked: &JsonBytes) -> String {
    let busiest = usage.busiest.iter().map(|own| {
        [
            format!("~{}", own.requests),
            format!("~{:.1}", own.per_second),
            own.shard.to_string(),
            own.db.to_string(),
            shown(&own.name.key),
        ]
    });
    let largest = usage.largest.iter().map(|own| {
        [
            marked(own.exact, HumanBytes(own.bytes)),
            own.r#type.clone(),
            own.items.map_or_default(|items| items.to_string()),
            own.shard.to_string(),
            own.db.to_string(),
            shown(&own.name.key),
        ]
    });
    let sums = |total: Total, db: String, name: String| {
        let percent = (100 * total.bytes + usage.total.bytes / 2) / usage.total.bytes.max(1);
        [
            marked(total.exact, HumanBytes(total.bytes)),
            format!("{percent} %"),
            marked(total.exact, total.keys),
            db,
            name,
        ]
    };
    let prefixes = usage.prefixes.iter().map(|own| {
        let name = if own.prefix == *asked {
            "(other keys)".to_owned()
        } else {
            shown(&own.prefix)
        };
        sums(own.total, own.db.to_string(), name)
    });
    let all = (usage.total.keys > 0).then(|| sums(usage.total, String::new(), "(all)".to_owned()));
    let mut parts = vec![
        section(
            &format!("busiest keys in the last {} s", usage.window_seconds),
            ["REQUESTS", "PER SECOND", "SHARD", "DB", "KEY"],
            busiest.collect(),
        ),
        section(
            "largest keys",
            ["BYTES", "TYPE", "ITEMS", "SHARD", "DB", "KEY"],
            largest.collect(),
        ),
        section(
            "bytes by prefix",
            ["BYTES", "SHARE", "KEYS", "DB", "PREFIX"],
            prefixes.chain(all).collect(),
        ),
    ];
    let notes = usage.notes.iter().map(String::as_str);
    let notes: Vec<_> = once("~ marks an estimate").chain(notes).collect();
    parts.push(notes.join("\n") + "\n");
    parts.join("\n")
}

fn marked(is_exact: bool, figure: impl Display) -> String {
    format!("{}{figure}", if is_exact { "" } else { "~" })
}

fn section<const N: usize>(title: &str, head: [&str; N], rows: Vec<[String; N]>) -> String {
    if rows.is_empty() {
        return format!("{title}: none\n");
    }
    let rows = once(head.map(str::to_owned)).chain(rows);
    format!("{title}\n{}", table(rows))
}
