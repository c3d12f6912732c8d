//! `kelp audit`: shows who changed the cluster or deleted many keys.

use clap::Args;
use kelp_command::{Exit, Failure};
use kelp_server::ports::administration::{AccessRequest, AuditEntry};
use time::OffsetDateTime;

use super::request::send;
use crate::base::output::{print, print_json, table};
use crate::base::{ClientArgs, Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
The cluster keeps the newest 10,000 records of administration (users, certificates, members, the
leader, backups) and the newest 10,000 of range deletions. They hold no passwords or values. Oldest
first; times are in UTC. A deletion names the revision that `kelp restore --until` needs to undo it.

Examples:
  kelp audit --last 20
  kelp audit --from 1200 -o json | jq 'select(.user != \"deploy\")'")]
pub(crate) struct AuditArgs {
    /// Show only the newest N records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    last: Option<u64>,
    /// Start at the record with this number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    from: u64,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: AuditArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let (mut first, mut last_count) = (args.from, args.last);
    let mut entries = Vec::new();
    loop {
        let page: Vec<AuditEntry> = send(&target, &AccessRequest::Audit { first, last_count })?;
        let Some(last) = page.last() else { break };
        (first, last_count) = (last.number.saturating_add(1), None);
        entries.extend(page);
    }
    if target.output != OutputFormat::Table {
        for entry in &entries {
            print_json(entry)?;
        }
        return Ok(Exit::Done);
    }
    print(target.output, &(), || {
        let header = ["NUMBER", "TIME", "NODE", "USER", "SOURCE", "COMMAND"].map(str::to_owned);
        table(std::iter::once(header).chain(entries.into_iter().map(cells)))
    })
}

fn cells(entry: AuditEntry) -> [String; 6] {
    let source = Some(entry.source).filter(|source| !source.is_empty());
    [
        entry.number.to_string(),
        utc(entry.time_ms),
        entry.node.to_string(),
        entry.user,
        source.unwrap_or_else(|| "-".to_owned()),
        match entry.revision_before {
            Some(revision) => format!("{}, after revision {revision}", entry.command),
            None => entry.command,
        },
    ]
}

/// The time as in RFC 3339, or the number itself after the year 9999.
fn utc(unix_ms: u64) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp((unix_ms / 1_000).cast_signed()) else {
        return unix_ms.to_string();
    };
    let (hour, minute, second) = time.to_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_utc() {
        assert_eq!(utc(1_709_168_461_999), "2024-02-29T01:01:01Z");
        assert_eq!(utc(u64::MAX), u64::MAX.to_string());
    }
}
