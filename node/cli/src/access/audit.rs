//! `kelp audit`: shows who changed the cluster or deleted many keys.

use std::collections::BTreeMap;

use clap::Args;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::{AccessRequest, AuditEntry, ShardQuery};
use serde::Serialize;
use time::OffsetDateTime;

use super::request::{call_once, send};
use crate::base::connection::Target;
use crate::base::output::{print, print_json, table};
use crate::base::{ClientArgs, Context, OutputFormat};
use crate::cluster::shard::routing::{Routing, ShardChoice};

/// With `--last`, each shard is asked for at least this many, so that all records of a flush are there.
const MERGED_COUNT_MIN: u64 = 1_000;

#[derive(Debug, Args)]
#[command(after_help = "\
The cluster keeps the newest 10,000 records of administration (users, certificates, members, the
leader, backups) and the newest 10,000 of range deletions. They hold no passwords or values. Oldest
first; times are in UTC. A deletion names the revision that `kelp undo --until` needs.
With several shards it shows the records of all, unless --shard or --from is given. A flush has a record
in each, and one value for `--until` that holds for all.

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
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
pub(crate) struct Row {
    #[serde(flatten)]
    pub(crate) entry: AuditEntry,
    /// Given if the rows are of several shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<u32>,
    /// For a flush of several shards: the value of `--until` for the state before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<String>,
}

pub(crate) fn run(args: AuditArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let rows = rows(&target, args.choice, args.from, args.last)?;
    if target.output != OutputFormat::Table {
        for row in &rows {
            print_json(row)?;
        }
        return Ok(Exit::Done);
    }
    print(target.output, &(), || {
        let header = ["NUMBER", "TIME", "NODE", "USER", "SOURCE", "COMMAND"].map(str::to_owned);
        table(std::iter::once(header).chain(rows.into_iter().map(cells)))
    })
}

/// The records from the number `first` on, or only the newest of those. Oldest first.
pub(crate) fn rows(
    target: &Target,
    choice: ShardChoice,
    first: u64,
    last_count: Option<u64>,
) -> Result<Vec<Row>, Failure> {
    let routing = block_on(Routing::find(target))?;
    match choice.shard {
        None if first == 0 && routing.is_ambiguous(choice) => read_all(&routing, last_count),
        None => read(first, last_count, &|first, last_count| {
            send(target, &AccessRequest::Audit { first, last_count })
        }),
        Some(_) => read_shard(&routing, routing.choose(choice, None)?, first, last_count),
    }
}

/// Takes the first number and the count of newest records.
type ReadPage<'a> = &'a dyn Fn(u64, Option<u64>) -> Result<Vec<AuditEntry>, Failure>;

/// A given endpoint of another shard is asked first, because this host may reach no other node.
fn read_shard(
    routing: &Routing,
    shard: u32,
    first: u64,
    last_count: Option<u64>,
) -> Result<Vec<Row>, Failure> {
    let nodes = routing.nodes_of(shard)?;
    read(first, last_count, &|first, last_count| {
        let query = AccessRequest::ShardQuery(ShardQuery::Audit {
            shard,
            first,
            last_count,
        });
        if let Some(endpoint) = routing.endpoint_outside(shard)
            && let Some(page) = block_on(async { Ok(call_once(&nodes, endpoint, &query).await) })?
        {
            return Ok(page);
        }
        send(&nodes, &AccessRequest::Audit { first, last_count })
    })
}

fn read(
    mut first: u64,
    mut last_count: Option<u64>,
    read_page: ReadPage<'_>,
) -> Result<Vec<Row>, Failure> {
    let mut rows = Vec::new();
    loop {
        let page = read_page(first, last_count)?;
        let Some(last) = page.last() else {
            return Ok(rows);
        };
        (first, last_count) = (last.number.saturating_add(1), None);
        rows.extend(page.into_iter().map(|entry| Row {
            entry,
            shard: None,
            until: None,
        }));
    }
}

/// The records of all shards, by time. Fails only if no shard answers.
fn read_all(routing: &Routing, last_count: Option<u64>) -> Result<Vec<Row>, Failure> {
    let (mut rows, mut failures, shards) = (Vec::new(), Vec::new(), routing.numbers());
    let asked = last_count.map(|count| count.max(MERGED_COUNT_MIN));
    for shard in &shards {
        match read_shard(routing, *shard, 0, asked) {
            Ok(own) => rows.extend(own.into_iter().map(|row| Row {
                shard: Some(*shard),
                ..row
            })),
            Err(failure) => failures.push((shard, failure)),
        }
    }
    if failures.len() == shards.len() {
        return Err(failures.swap_remove(0).1);
    }
    for (shard, failure) in failures {
        terminal::message(format!("shard {shard} unavailable: {}", failure.message));
    }
    // A child has the records that its parent had at the split.
    rows.sort_by_key(|Row { entry, .. }| (entry.time_ms, entry.number, entry.node));
    rows.dedup_by(|later, first| later.entry == first.entry);
    join_flushes(&mut rows);
    let count = last_count.map_or(usize::MAX, |count| {
        usize::try_from(count).unwrap_or(usize::MAX)
    });
    Ok(rows.split_off(rows.len().saturating_sub(count)))
}

/// Gives each record of a flush the revisions before it in all shards.
fn join_flushes(rows: &mut [Row]) {
    let mut flushes: BTreeMap<String, BTreeMap<u32, u64>> = BTreeMap::new();
    for Row { entry, shard, .. } in &*rows {
        if let (Some(id), Some(shard), Some(revision)) =
            (entry.flush_id(), shard, entry.revision_before)
        {
            flushes
                .entry(id.to_owned())
                .or_default()
                .entry(*shard)
                .or_insert(revision);
        }
    }
    for row in rows {
        let revisions = row.entry.flush_id().and_then(|id| flushes.get(id));
        row.until = revisions.map(|own| {
            let pairs = own
                .iter()
                .map(|(shard, revision)| format!("{shard}:{revision}"));
            pairs.collect::<Vec<_>>().join(",")
        });
    }
}

fn cells(
    Row {
        entry,
        shard,
        until,
    }: Row,
) -> [String; 6] {
    let source = Some(entry.source).filter(|source| !source.is_empty());
    let of_shard = shard.map_or_default(|shard| format!("shard {shard}: "));
    let until = until.map_or_default(|until| format!(", undone by --until {until}"));
    let after = entry
        .revision_before
        .map(|revision| format!(", after revision {revision}"));
    [
        entry.number.to_string(),
        utc(entry.time_ms),
        entry.node.to_string(),
        entry.user,
        source.unwrap_or_else(|| "-".to_owned()),
        format!(
            "{of_shard}{}{until}{}",
            entry.command,
            after.unwrap_or_default()
        ),
    ]
}

/// The time as in RFC 3339, or the number itself after the year 9999.
pub(crate) fn utc(unix_ms: u64) -> String {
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
