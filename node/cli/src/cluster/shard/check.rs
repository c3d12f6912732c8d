//! `kelp shard check`: collects the violations that the nodes list, and prints them together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kelp_admin::config::quantity::parse_duration;
use kelp_command::interruption::Interruption;
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, terminal};
use kelp_server::ports::services::administration::{
    CHECK_TIME_MAX, ReportedFinding, ShardRequest, SlotRuleReport,
};
use serde::Serialize;
use tokio::time::sleep;

use super::enable::WAY_OUT;
use super::{ORDER_ADVICE, ask};
use crate::base::connection::Target;
use crate::base::output::{print, printable, table};

/// A node that restarts forgets its findings, so those of this last stretch can be lost.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The highest counts that each node has reported.
#[derive(Default)]
struct Collected {
    check: u64,
    /// By request and pattern, and then by node.
    findings: BTreeMap<(String, String), BTreeMap<u16, ReportedFinding>>,
    unlisted: BTreeMap<u16, u64>,
    missing: Vec<u16>,
    waiting_pipelines: BTreeMap<u16, u64>,
    caching_clients: BTreeSet<String>,
}

#[derive(Serialize)]
struct Summary {
    /// The most frequent one is first.
    findings: Vec<ReportedFinding>,
    unlisted: u64,
    missing_nodes: Vec<u16>,
    waiting_pipelines: u64,
    caching_clients: Vec<String>,
}

pub(super) fn parse_length(text: &str) -> Result<Duration, String> {
    let length = parse_duration(text).map_err(|error| error.to_string())?;
    let is_valid = (Duration::from_secs(1)..=CHECK_TIME_MAX).contains(&length);
    is_valid
        .then_some(length)
        .ok_or_else(|| "a check takes from 1 second to 32 days".to_owned())
}

pub(super) async fn run(target: &Target, length: Duration) -> Result<Exit, Failure> {
    let seconds = length.as_secs();
    let check = ask(target, ShardRequest::BeginCheck { seconds })
        .await?
        .check;
    let mut interruption = Interruption::new()?;
    terminal::message(format!(
        "watching all requests for {seconds} s; Ctrl-C ends the check sooner"
    ));
    let mut collected = Collected {
        check,
        ..Collected::default()
    };
    let early_end = tokio::select! {
        () = sleep(length) => None,
        failure = interruption.next() => Some(failure),
        failure = collected.follow(target) => Some(failure),
    };
    let last = ask(target, ShardRequest::EndCheck { check }).await;
    let added = last.and_then(|report| collected.add(report));
    let summary = collected.summary();
    let failure = added.err().or_else(|| summary.incomplete());
    let is_clean = summary.findings.is_empty();
    // An incomplete check must not say that all is well.
    if failure.is_none() || !is_clean {
        print(target.output, &summary, || summary.text())?;
    }
    summary.warn();
    let exit = if is_clean { Exit::Done } else { Exit::Negative };
    failure.or(early_end).map_or(Ok(exit), Err)
}

impl Collected {
    /// Asks for the findings until that fails for good.
    async fn follow(&mut self, target: &Target) -> Failure {
        loop {
            sleep(POLL_INTERVAL).await;
            let report = ask(target, ShardRequest::Findings).await;
            match report.and_then(|report| self.add(report)) {
                // The nodes keep their findings through an outage.
                Err(failure) if failure.exit != Exit::Unavailable => return failure,
                _ => {}
            }
        }
    }

    fn add(&mut self, report: SlotRuleReport) -> Result<(), Failure> {
        if report.check != self.check {
            return Err(Failure::refused(
                "another `kelp shard check` has replaced this one",
            ));
        }
        self.missing = report.missing;
        for member in report.nodes {
            let unlisted = self.unlisted.entry(member.node).or_default();
            *unlisted = member.unlisted.max(*unlisted);
            let affected = member.affected;
            let waiting = self.waiting_pipelines.entry(member.node).or_default();
            *waiting = affected.waiting_pipelines.max(*waiting);
            self.caching_clients.extend(affected.caching_clients);
            for finding in member.findings {
                let (kind, count) = (
                    (finding.request.clone(), finding.pattern.clone()),
                    finding.count,
                );
                let by_node = self.findings.entry(kind).or_default();
                if by_node.is_empty() {
                    terminal::message(format!("found {}: {}", finding.request, finding.example));
                }
                let known = by_node.entry(member.node).or_insert(finding);
                known.count = count.max(known.count);
            }
        }
        Ok(())
    }

    fn summary(self) -> Summary {
        let sums = self.findings.into_values().filter_map(|by_node| {
            by_node.into_values().reduce(|mut sum, finding| {
                sum.count += finding.count;
                sum
            })
        });
        let mut findings: Vec<_> = sums.collect();
        findings.sort_by_key(|finding| Reverse(finding.count));
        Summary {
            findings,
            unlisted: self.unlisted.values().sum(),
            missing_nodes: self.missing,
            waiting_pipelines: self.waiting_pipelines.values().sum(),
            caching_clients: self.caching_clients.into_iter().collect(),
        }
    }
}

impl Summary {
    /// Names the way out of violations, and what keeps the rule but gets slower with shards.
    fn warn(&self) {
        if !self.findings.is_empty() {
            terminal::message(format!("before `kelp shard enable`, {WAY_OUT}"));
        }
        let count = self.waiting_pipelines;
        terminal::message(format!("pipelines that would wait with shards: {count}"));
        terminal::message(ORDER_ADVICE);
        if !self.caching_clients.is_empty() {
            terminal::message(format!(
                "warning: these clients use CLIENT TRACKING, and their cache would stop working for \
                 the keys of other shards: {}; move them to the cluster-mode port",
                printable(&self.caching_clients.join(", "))
            ));
        }
    }

    fn incomplete(&self) -> Option<Failure> {
        let node = self.missing_nodes.first()?;
        let text = format!("the check is incomplete: node {node} does not answer, or is behind");
        Some(Failure::unavailable(text))
    }

    fn text(&self) -> String {
        if self.findings.is_empty() {
            return "no request broke the slot rule\n".to_owned();
        }
        let rows = self.findings.iter().cloned().map(|finding| {
            [
                finding.count.to_string(),
                finding.request,
                finding.example,
                finding.client,
            ]
        });
        let head = ["COUNT", "REQUEST", "EXAMPLE", "CLIENT"].map(str::to_owned);
        let listed = table(std::iter::once(head).chain(rows));
        match self.unlisted {
            0 => listed,
            count => format!(
                "{listed}and {} with further keys or scripts\n",
                counted(count, "request")
            ),
        }
    }
}
