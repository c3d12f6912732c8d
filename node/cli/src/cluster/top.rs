//! `kelp top`: shows the live activity of each node.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use comfy_table::{ContentArrangement, Table, presets};
use indicatif::HumanBytes;
use kelp_admin::cluster_view::Answer;
use kelp_admin::config::quantity::parse_duration;
use kelp_command::{Exit, Failure, block_on, keyboard, terminal};
use kelp_server::observe::metrics::{
    CLIENT_REQUESTS, Family, REQUEST_DURATION, REQUESTS, RESP_COMMANDS, RESP_FAILURES,
    WAL_SYNC_DURATION, WAL_WRITTEN_BYTES,
};
use kelp_server::observe::reports::ReportKind;
use kelp_server::observe::{FAILURES, RequestKind};
use kelp_wire::Status;
use prometheus_parse::Labels;
use serde::Serialize;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::samples::Samples;
use super::shard::routing::Routing;
use crate::base::connection::Target;
use crate::base::output::print;
use crate::base::{ClientArgs, Context, OutputFormat};

/// Faster polling loads the nodes for little benefit.
const INTERVAL_MIN: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = "\
Shows each reachable node's activity per interval, until q or Ctrl-C. Reads, writes and errors are
those of both ports; REDIS/S counts all Redis commands. P99 is the 99th percentile of the latency
of reads and writes, and SYNC that of log syncs. Watches and blocking commands have no latency.
FAILED/S counts the errors that are the cluster's fault, and ERRORS/S all errors by cause.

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
    /// Given if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    writes_per_second: f64,
    reads_per_second: f64,
    redis_commands_per_second: f64,
    /// 0 without reads and writes, because scripts expect a number.
    p99_ms: f64,
    sync_p99_ms: Option<f64>,
    log_bytes_per_second: f64,
    disk_free_bytes: Option<f64>,
    read_p99_ms: Option<f64>,
    write_p99_ms: Option<f64>,
    failures_per_second: f64,
    /// By status; only those that occurred.
    errors_per_second: BTreeMap<&'static str, f64>,
}

pub(crate) fn run(args: TopArgs, context: Context<'_>) -> Result<Exit, Failure> {
    if args.every < INTERVAL_MIN {
        let text = format!("--every is at least {INTERVAL_MIN:?}");
        return Err(Failure::usage(text));
    }
    let target = args.client.resolve(context)?;
    block_on(async {
        tokio::select! {
            shown = watch(&target, args.every, args.times) => shown,
            () = keyboard::pressed(b'q') => Ok(()),
        }
    })?;
    Ok(Exit::Done)
}

async fn watch(target: &Target, every: Duration, times: Option<u64>) -> Result<(), Failure> {
    let mut routing = Routing::find(target).await?;
    let mut ticker = interval(every);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker.tick().await;
    let mut before = query(&routing).await?;
    let mut scraped = Instant::now();
    let mut shown = 0;
    while times.is_none_or(|times| shown < times) {
        // A split may have added a shard.
        routing.refresh(every / 2).await;
        ticker.tick().await;
        let now = match query(&routing).await {
            Ok(now) => now,
            // A failover is when one looks, so the other members take the place of the endpoints.
            Err(failure) if failure.exit == Exit::Unavailable => {
                let members = before.values().map(|(answer, ..)| &answer.member.client);
                routing.add_endpoints(members);
                query(&routing).await?
            }
            Err(failure) => return Err(failure),
        };
        let passed = scraped.elapsed();
        scraped = Instant::now();
        let activities: Vec<Activity> = now
            .iter()
            .filter_map(|(node, (answer, samples, shard))| {
                let (_, earlier, _) = before.get(node)?;
                let gained = samples.since(earlier);
                Some(Activity {
                    shard: *shard,
                    ..Activity::of(answer, &gained, samples, passed)
                })
            })
            .collect();
        if target.output == OutputFormat::Table {
            terminal::clear()?;
        }
        print(target.output, &activities, || {
            table(
                &activities,
                io::stdout().is_terminal().then(terminal::columns),
            )
        })?;
        before = now;
        shown += 1;
    }
    Ok(())
}

type Scraped = BTreeMap<u16, (Answer, Samples, Option<u32>)>;

/// Fetches the metrics of all nodes that answer.
async fn query(routing: &Routing) -> Result<Scraped, Failure> {
    let shards = routing.query_all(&[ReportKind::Metrics]).await?;
    let mut scraped = Scraped::new();
    for queried in shards {
        let shard = (routing.shards().len() > 1).then_some(queried.shard);
        scraped.extend(queried.answers.into_iter().filter_map(|answer| {
            let samples = Samples::parse(answer.reported(0).ok()?);
            Some((answer.member.id, (answer, samples, shard)))
        }));
    }
    Ok(scraped)
}

impl Activity {
    fn of(answer: &Answer, gained: &Samples, now: &Samples, passed: Duration) -> Self {
        let per_second = |count: f64| count / passed.as_secs_f64();
        let all = |family: Family| per_second(gained.sum(family.name, |_| true));
        let durations = &[REQUEST_DURATION.name];
        let rate = |kind| per_second(gained.sum(REQUESTS.name, |labels| is_of(labels, &[kind])));
        let p99 = |families: &[&str], wanted: &dyn Fn(&Labels) -> bool| {
            let seconds = gained.quantile(families, wanted, 0.99);
            seconds.map(|seconds| seconds * 1e3)
        };
        let is_timed = |labels: &Labels| is_of(labels, &RequestKind::TIMED);
        let errors = |status: Status| {
            let wanted = |labels: &Labels| labels.get("status") == Some(status.name());
            let families = [CLIENT_REQUESTS, RESP_FAILURES].into_iter();
            per_second(families.map(|family| gained.sum(family.name, wanted)).sum())
        };
        let statuses = Status::ALL.into_iter().filter(|status| status.is_error());
        let by_status = statuses.map(|status| (status.name(), errors(status)));
        Self {
            node: answer.member.id,
            role: answer.role(),
            shard: None,
            writes_per_second: rate(RequestKind::Write),
            reads_per_second: rate(RequestKind::Read),
            redis_commands_per_second: all(RESP_COMMANDS),
            p99_ms: p99(durations, &is_timed).unwrap_or(0.0),
            sync_p99_ms: p99(&[WAL_SYNC_DURATION.name], &|_| true),
            log_bytes_per_second: all(WAL_WRITTEN_BYTES),
            disk_free_bytes: now.value("kelp_storage_disk_free_bytes"),
            read_p99_ms: p99(durations, &|labels| is_of(labels, &[RequestKind::Read])),
            write_p99_ms: p99(durations, &|labels| is_of(labels, &[RequestKind::Write])),
            failures_per_second: FAILURES.into_iter().map(errors).sum(),
            errors_per_second: by_status.filter(|(_, rate)| *rate > 0.0).collect(),
        }
    }
}

fn is_of(labels: &Labels, kinds: &[RequestKind]) -> bool {
    let found = labels.get("kind");
    kinds.iter().any(|kind| found == Some(kind.label()))
}

const COLUMNS: [&str; 14] = [
    "NODE",
    "ROLE",
    "SHARD",
    "WRITES/S",
    "READS/S",
    "REDIS/S",
    "P99",
    "SYNC",
    "LOG/S",
    "DISK FREE",
    "READ P99",
    "WRITE P99",
    "FAILED/S",
    "ERRORS/S",
];

/// The column from which a narrow terminal gets a second table.
const SECOND_TABLE_FROM: usize = 8;

/// The column that a cluster of one shard lacks.
const SHARD_COLUMN: usize = 2;

/// One line for each node, or two if that is more than the `width` of a terminal.
fn table(activities: &[Activity], width: Option<usize>) -> String {
    let has_shards = activities.iter().any(|activity| activity.shard.is_some());
    let of_columns = |is_shown: &dyn Fn(usize) -> bool| {
        let shown = |cells: [String; COLUMNS.len()]| {
            let cells = cells.into_iter().enumerate();
            let cells = cells.filter(|(at, _)| has_shards || *at != SHARD_COLUMN);
            let cells = cells.filter_map(|(at, cell)| is_shown(at).then_some(cell));
            cells.collect::<Vec<_>>()
        };
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(shown(COLUMNS.map(str::to_owned)));
        table.add_rows(activities.iter().map(cells).map(shown));
        table
    };
    let whole = of_columns(&|_| true).trim_fmt() + "\n";
    let Some(width) = width.filter(|width| whole.lines().any(|line| line.len() > *width)) else {
        return whole;
    };
    let first = of_columns(&|at| at < SECOND_TABLE_FROM);
    let mut second = of_columns(&|at| at == 0 || at >= SECOND_TABLE_FROM);
    // The causes of errors wrap.
    second.set_content_arrangement(ContentArrangement::Dynamic);
    second.set_width(u16::try_from(width).unwrap_or(u16::MAX));
    format!("{}\n\n{}\n", first.trim_fmt(), second.trim_fmt())
}

fn cells(activity: &Activity) -> [String; COLUMNS.len()] {
    let time = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms"));
    [
        activity.node.to_string(),
        activity.role.to_owned(),
        activity.shard.unwrap_or(0).to_string(),
        format!("{:.0}", activity.writes_per_second),
        format!("{:.0}", activity.reads_per_second),
        format!("{:.0}", activity.redis_commands_per_second),
        time(Some(activity.p99_ms).filter(|ms| *ms > 0.0)),
        time(activity.sync_p99_ms),
        bytes(Some(activity.log_bytes_per_second)),
        bytes(activity.disk_free_bytes),
        time(activity.read_p99_ms),
        time(activity.write_p99_ms),
        format!("{:.0}", activity.failures_per_second.ceil()),
        causes(&activity.errors_per_second),
    ]
}

/// Rounds up, so that a rare error is not shown as none.
fn causes(rates: &BTreeMap<&str, f64>) -> String {
    if rates.is_empty() {
        return "-".to_owned();
    }
    let rates = rates
        .iter()
        .map(|(status, rate)| format!("{status} {:.0}", rate.ceil()));
    rates.collect::<Vec<_>>().join(", ")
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
    use kelp_admin::testing::up;
    use serde_json::{Value, json};

    use super::*;

    const SERIES: &str = r#"
kelp_client_requests_total{op="put",status="ok"} 10
kelp_client_requests_total{op="txn",status="no_leader"} 10
kelp_client_requests_total{op="get",status="ok"} 6
kelp_client_requests_total{op="status",status="ok"} 99
kelp_node_requests_total{port="client",kind="write"} 20
kelp_node_requests_total{port="redis",kind="write"} 4
kelp_node_requests_total{port="redis",kind="read"} 8
kelp_node_requests_total{port="redis",kind="wait"} 70
kelp_node_request_duration_seconds_bucket{port="redis",kind="read",le="0.125"} 8
kelp_node_request_duration_seconds_bucket{port="redis",kind="read",le="0.5"} 8
kelp_node_request_duration_seconds_bucket{port="client",kind="write",le="0.125"} 0
kelp_node_request_duration_seconds_bucket{port="client",kind="write",le="0.5"} 9
kelp_resp_failures_total{status="no_leader"} 2
kelp_resp_failures_total{status="bad_request"} 4
"#;

    fn activity(text: &str) -> Activity {
        let gained = Samples::parse(text);
        Activity::of(&up(2, None), &gained, &gained, Duration::from_secs(2))
    }

    fn fields(activity: &Activity, names: &str) -> Value {
        let json = serde_json::to_value(activity).unwrap();
        names.split(' ').map(|name| json[name].clone()).collect()
    }

    #[test]
    fn rates_latencies_and_errors_cover_both_ports() {
        let activity = activity(SERIES);
        let rates = "writes_per_second reads_per_second failures_per_second errors_per_second";
        let errors = json!({"no_leader": 6.0, "bad_request": 2.0});
        assert_eq!(fields(&activity, rates), json!([12.0, 4.0, 6.0, errors]));
        let latencies = fields(&activity, "p99_ms read_p99_ms write_p99_ms");
        assert_eq!(latencies, json!([500.0, 125.0, 500.0]));
        let activity = Activity {
            shard: Some(1),
            ..activity
        };
        let narrow = table(std::slice::from_ref(&activity), Some(80));
        assert!(narrow.lines().all(|line| line.len() <= 80), "{narrow}");
        assert!(COLUMNS.iter().all(|name| narrow.contains(name)), "{narrow}");
        let table = table(&[activity], None);
        assert_eq!(table.lines().count(), 2, "{table}");
        assert!(table.ends_with("bad_request 2, no_leader 6\n"), "{table}");
    }
}
