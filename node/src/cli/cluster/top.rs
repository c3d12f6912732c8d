//! `kelp top`: shows the live activity of each node.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use comfy_table::{Table, presets};
use indicatif::HumanBytes;
use serde::Serialize;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::samples::Samples;
use super::samples::label;
use super::status::ask_members_for;
use crate::cli::base::connection::Target;
use crate::cli::base::{
    ClientArgs, Environment, Exit, Failure, OutputFormat, client_runtime, console,
};
use crate::config::quantity::parse_duration;
use crate::observe::cluster_view::Answer;
use crate::observe::reports::ReportKind;

/// Faster polling loads the nodes for little benefit.
const INTERVAL_MIN: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = "\
Shows each reachable node's activity per interval, until Ctrl-C. P99 is the 99th percentile of
request latency, and SYNC that of log syncs. Redis commands count in REDIS/S, not in WRITES/S or
READS/S.

Examples:
  kelp top
  kelp top --every 10s --times 6 -o json     one minute, as JSON")]
pub(crate) struct TopArgs {
    /// Refresh interval, at least 200ms
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    every: Duration,
    /// Exit after N refreshes [default: never]
    #[arg(long, value_name = "N")]
    times: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

/// A node's activity in one interval.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct Activity {
    node: u16,
    role: &'static str,
    writes_per_second: f64,
    reads_per_second: f64,
    redis_commands_per_second: f64,
    p99_ms: Option<f64>,
    sync_p99_ms: Option<f64>,
    log_bytes_per_second: f64,
    disk_free_bytes: Option<f64>,
}

pub(crate) fn run(
    args: TopArgs,
    above: ClientArgs,
    environment: Environment<'_>,
) -> Result<Exit, Failure> {
    if args.every < INTERVAL_MIN {
        let text = format!("--every is at least {INTERVAL_MIN:?}");
        return Err(Failure::usage(text));
    }
    let target = args.client.resolve(above, environment)?;
    client_runtime()?.block_on(watch(&target, args.every, args.times))?;
    Ok(Exit::Done)
}

async fn watch(target: &Target, every: Duration, times: Option<u64>) -> Result<(), Failure> {
    let mut ticker = interval(every);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker.tick().await;
    let mut before = query(target).await?;
    let mut scraped = Instant::now();
    let mut shown = 0;
    while times.is_none_or(|times| shown < times) {
        ticker.tick().await;
        let now = query(target).await?;
        let passed = scraped.elapsed();
        scraped = Instant::now();
        let activities: Vec<Activity> = now
            .iter()
            .filter_map(|(node, (answer, samples))| {
                let (_, earlier) = before.get(node)?;
                Some(Activity::of(
                    answer,
                    &samples.since(earlier),
                    samples,
                    passed,
                ))
            })
            .collect();
        show(target.output, &activities)?;
        before = now;
        shown += 1;
    }
    Ok(())
}

type Scraped = BTreeMap<u16, (Answer, Samples)>;

/// Fetches the metrics of all nodes that answer.
async fn query(target: &Target) -> Result<Scraped, Failure> {
    let (_, answers) = ask_members_for(target, &[ReportKind::Metrics]).await?;
    let scraped = answers.into_iter().filter_map(|answer| {
        let samples = Samples::parse(answer.reported(0).ok()?);
        Some((answer.member.id, (answer, samples)))
    });
    Ok(scraped.collect())
}

impl Activity {
    fn of(answer: &Answer, gained: &Samples, now: &Samples, passed: Duration) -> Self {
        let per_second = |count: f64| count / passed.as_secs_f64();
        let requests = |is_wanted: fn(&str) -> bool| {
            let wanted = |labels: &str| label(labels, "op").is_some_and(is_wanted);
            per_second(gained.sum("kelp_client_requests_total", wanted))
        };
        let p99 = |family| gained.quantile(family, 0.99).map(|seconds| seconds * 1e3);
        Self {
            node: answer.member.id,
            role: answer.role(),
            writes_per_second: requests(is_write),
            reads_per_second: requests(|op| matches!(op, "get" | "scan")),
            redis_commands_per_second: per_second(gained.sum("kelp_resp_commands_total", |_| true)),
            p99_ms: p99("kelp_client_request_duration_seconds"),
            sync_p99_ms: p99("kelp_storage_wal_sync_duration_seconds"),
            log_bytes_per_second: per_second(
                gained.sum("kelp_storage_wal_written_bytes_total", |_| true),
            ),
            disk_free_bytes: now.value("kelp_storage_disk_free_bytes"),
        }
    }
}

fn is_write(op: &str) -> bool {
    matches!(
        op,
        "put" | "delete" | "cas" | "incr" | "batch" | "txn" | "expire"
    )
}

fn show(output: OutputFormat, activities: &[Activity]) -> Result<(), Failure> {
    let text = match output {
        OutputFormat::Json | OutputFormat::Raw => {
            let json = serde_json::to_string(activities).expect("numbers and names are JSON");
            format!("{json}\n")
        }
        OutputFormat::Table => {
            console::clear()?;
            table(activities)
        }
    };
    console::data(text.as_bytes())
}

fn table(activities: &[Activity]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header([
        "NODE",
        "ROLE",
        "WRITES/S",
        "READS/S",
        "REDIS/S",
        "P99",
        "SYNC",
        "LOG/S",
        "DISK FREE",
    ]);
    for activity in activities {
        let time = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms"));
        table.add_row([
            activity.node.to_string(),
            activity.role.to_owned(),
            format!("{:.0}", activity.writes_per_second),
            format!("{:.0}", activity.reads_per_second),
            format!("{:.0}", activity.redis_commands_per_second),
            time(activity.p99_ms),
            time(activity.sync_p99_ms),
            bytes(Some(activity.log_bytes_per_second)),
            bytes(activity.disk_free_bytes),
        ]);
    }
    let lines: Vec<String> = table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect();
    format!("{}\n", lines.join("\n"))
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "counts of bytes are whole, positive and far below 2^53"
)]
fn bytes(count: Option<f64>) -> String {
    count.map_or_else(
        || "-".to_owned(),
        |count| HumanBytes(count as u64).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::status_report::ReportedMember;

    #[test]
    fn counters_become_rates() {
        let answer = Answer {
            access: None,
            version: None,
            member: ReportedMember {
                id: 2,
                name: "n2".to_owned(),
                voter: true,
                client: String::new(),
                peer: String::new(),
                http: String::new(),
            },
            report: None,
            failure: None,
            reported: Vec::new(),
        };
        let gained = Samples::parse(
            "kelp_client_requests_total{op=\"put\",status=\"ok\"} 10\n\
             kelp_client_requests_total{op=\"txn\",status=\"ok\"} 10\n\
             kelp_client_requests_total{op=\"get\",status=\"ok\"} 6\n\
             kelp_client_requests_total{op=\"status\",status=\"ok\"} 99\n",
        );
        let activity = Activity::of(&answer, &gained, &gained, Duration::from_secs(2));
        assert!((activity.writes_per_second - 10.0).abs() < 1e-9);
        assert!((activity.reads_per_second - 3.0).abs() < 1e-9);
        let table = table(&[activity]);
        assert_eq!(table.lines().count(), 2, "{table}");
    }
}
