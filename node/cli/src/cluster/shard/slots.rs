//! `kelp shard slots`: shows where the keys, bytes and requests are.

use std::time::Duration;

use clap::Args;
use indicatif::HumanBytes;
use kelp_admin::config::quantity::parse_duration;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::{
    ShardQuery, ShardSlots, SlotRange, SlotSummary, SlotUsage,
};
use serde::Serialize;
use tokio::time::sleep;

use super::query;
use super::routing::ShardChoice;
use crate::base::connection::Target;
use crate::base::output::{print, printable, table};
use crate::base::{ClientArgs, Context};
use crate::cluster::usage::shown;

#[derive(Debug, Args)]
#[command(after_help = "\
The figures come from samples in memory, so they take the same time for any amount of data. Keys and
bytes are exact up to 7,000 rows. The busiest keys of the busiest slots are named if you may list
them; `kelp usage` shows more about keys. Exit code 3: a shard does not answer.

Examples:
  kelp shard slots --over 10s
  kelp shard slots -o json      has each slot")]
pub(super) struct SlotsArgs {
    /// Count the requests for this long [default: since each node started]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    over: Option<Duration>,
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Serialize)]
struct Report {
    shards: Vec<SlotSummary>,
}

pub(super) fn run(args: SlotsArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let shards = block_on(async {
        let before = measure(&target, args.choice.shard).await?;
        let Some(time) = args.over else {
            return Ok(before);
        };
        sleep(time).await;
        since(&before, measure(&target, args.choice.shard).await?)
    })?;
    let have_answered = shards.iter().all(|shard| shard.has_answered);
    let mut shards: Vec<_> = shards.into_iter().map(ShardSlots::into_summary).collect();
    let (slots, recent) = (SlotSummary::busiest_slots(&shards), args.over.is_some());
    if !slots.is_empty() {
        match block_on(query::<Vec<_>>(
            &target,
            ShardQuery::SlotKeys { slots, recent },
        )) {
            Ok(keys) => SlotSummary::add_keys(&mut shards, &keys),
            Err(failure) => terminal::message(format!("no key is named: {}", failure.message)),
        }
    }
    let report = Report { shards };
    print(target.output, &report, || {
        report
            .shards
            .iter()
            .map(text)
            .collect::<Vec<_>>()
            .join("\n")
    })?;
    Ok(if have_answered {
        Exit::Done
    } else {
        Exit::Unavailable
    })
}

/// The slots of one shard, or of all.
pub(super) async fn measure(
    target: &Target,
    shard: Option<u32>,
) -> Result<Vec<ShardSlots>, Failure> {
    query(target, ShardQuery::Slots { shard }).await
}

/// Keeps only the requests after `before`.
fn since(before: &[ShardSlots], mut now: Vec<ShardSlots>) -> Result<Vec<ShardSlots>, Failure> {
    let changed = || Failure::unavailable("the nodes or shards have changed meanwhile: try again");
    for (old, new) in before.iter().zip(&mut now) {
        let has_lost_counts = old
            .slots
            .iter()
            .any(|usage| new.usage_of(usage.slot).requests < usage.requests);
        if has_lost_counts
            || old.last_slot != new.last_slot
            || old.missing_nodes != new.missing_nodes
        {
            return Err(changed());
        }
        for usage in &mut new.slots {
            usage.requests -= old.usage_of(usage.slot).requests;
        }
    }
    Ok(now)
}

/// A table of ranges, each with a label.
pub(super) fn range_table(ranges: &[(&str, SlotRange)]) -> String {
    let rows = ranges.iter().map(|(label, range)| {
        let slots = match (range.first_slot, range.last_slot) {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        };
        [
            (*label).to_owned(),
            slots,
            range.keys.to_string(),
            HumanBytes(range.bytes).to_string(),
            range.requests.to_string(),
        ]
    });
    let head = ["", "SLOTS", "KEYS", "BYTES", "REQUESTS"].map(str::to_owned);
    table(std::iter::once(head).chain(rows))
}

/// The lines below a table of the shard's ranges.
pub(super) fn footnotes(shard: &ShardSlots) -> String {
    let mut lines = Vec::new();
    if shard.other_bytes > 0 {
        lines.push(format!(
            "the other databases have {}, and stay in shard 0",
            HumanBytes(shard.other_bytes)
        ));
    }
    lines.extend(shard.halving_slot().map(|at| {
        let percent = 100 * shard.sum(at..=shard.last_slot).bytes / shard.bytes();
        format!("a split with --at {at} comes closest to halving the bytes: it moves {percent} %")
    }));
    lines.extend(shard.notes());
    lines.join("\n") + "\n"
}

fn text(summary: &SlotSummary) -> String {
    let shard = &summary.measured;
    let single = |usage: &SlotUsage| shard.sum(usage.slot..=usage.slot);
    let mut rows = vec![("all", summary.total)];
    rows.extend(summary.ranges.iter().map(|range| ("range", *range)));
    rows.extend(
        summary
            .largest
            .iter()
            .map(|usage| ("largest", single(usage))),
    );
    rows.extend(
        summary
            .busiest
            .iter()
            .map(|usage| ("busiest", single(usage))),
    );
    let figures = if shard.has_answered {
        range_table(&rows)
    } else {
        String::new()
    };
    let keys = summary
        .busiest_keys
        .chunk_by(|one, next| one.slot == next.slot);
    let keys = keys.map(|keys| {
        let names = keys.iter().map(|own| printable(&shown(&own.name.key)));
        let names = names.collect::<Vec<_>>().join(", ");
        format!("the busiest keys of slot {}: {names}\n", keys[0].slot)
    });
    let keys: String = keys.collect();
    format!("shard {}\n{figures}{keys}{}", shard.shard, footnotes(shard))
}
