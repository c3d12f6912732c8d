//! Combines the nodes' reports into one view of the cluster and its health.
//!
//! `kelp status` and the console show the same view.

mod access;
mod backups;
mod checker;
mod differences;
mod explain;
mod table;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::status_report::{
    ReportedAccess, ReportedBackups, ReportedHeartbeat, ReportedMember, ReportedQuarantine,
    ReportedRole, ReportedSetup, StatusReport,
};

use checker::{Checker, behind};

/// The result of querying one member.
#[derive(Clone, Debug)]
pub struct Answer {
    pub member: ReportedMember,
    /// `None` if the member did not answer.
    pub report: Option<StatusReport>,
    /// Why there is no answer.
    pub failure: Option<String>,
    /// The additional reports or their errors, in request order.
    pub reported: Vec<Result<String, String>>,
}

/// The one-word state of each member, in the order of `answers`.
pub fn states(answers: &[Answer]) -> Vec<&'static str> {
    let checker = Checker::new(answers);
    answers.iter().map(|answer| checker.state(answer)).collect()
}

impl Answer {
    /// A member that answered.
    pub fn heard(member: ReportedMember, report: StatusReport) -> Self {
        Self {
            member,
            report: Some(report),
            failure: None,
            reported: Vec::new(),
        }
    }

    /// A member that did not answer.
    pub fn silent(member: ReportedMember, failure: String) -> Self {
        Self {
            member,
            report: None,
            failure: Some(failure),
            reported: Vec::new(),
        }
    }

    /// The release that the member runs.
    pub fn version(&self) -> Option<&str> {
        Some(&self.report.as_ref()?.version)
    }

    /// Why it is too far behind to answer reads, by its own report.
    pub fn behind(&self) -> Option<&str> {
        self.report.as_ref()?.behind.as_deref()
    }

    pub fn backups(&self) -> Option<&ReportedBackups> {
        self.report.as_ref()?.backups.as_ref()
    }

    pub fn setup(&self) -> Option<&ReportedSetup> {
        self.report.as_ref()?.setup.as_ref()
    }

    /// The additional report at this index, or its error.
    pub fn reported(&self, index: usize) -> Result<&str, &str> {
        match self.reported.get(index) {
            Some(reported) => reported.as_deref().map_err(String::as_str),
            None => Err(self.failure.as_deref().unwrap_or("no answer")),
        }
    }

    pub fn role(&self) -> &'static str {
        match self.report.as_ref().map(|report| report.role) {
            Some(ReportedRole::Leader) => "leader",
            Some(ReportedRole::Follower) => "follower",
            Some(ReportedRole::Candidate) => "candidate",
            Some(ReportedRole::Learner) => "learner",
            Some(ReportedRole::Stopped) | None => "unknown",
        }
    }
}

/// The JSON of `kelp status`: its shape is fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterView {
    cluster_id: String,
    leader: Option<u16>,
    term: u64,
    nodes: Vec<NodeView>,
    heartbeats_blocked: Vec<Blocked>,
    quarantined: Vec<ReportedQuarantine>,
    /// How many more voters may go down before writes stop.
    can_lose: usize,
    /// The nodes that answer, if the silent voters are enough for a quorum of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    seen_from: Vec<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    access: Option<ReportedAccess>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backups: Option<ReportedBackups>,
    #[serde(skip)]
    voters: usize,
    #[serde(skip)]
    notes: Vec<String>,
    #[serde(skip)]
    health: Health,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct NodeView {
    id: u16,
    role: &'static str,
    state: &'static str,
    client: String,
    last_log: Option<u64>,
    applied: Option<u64>,
    lag: Option<u64>,
    heartbeat_age_ms: Option<u64>,
    heartbeat_state: Option<String>,
    round_trip_us: Option<u64>,
    lost_permille: Option<u16>,
    clock_offset_ms: Option<i64>,
    /// Whether the node serves linearizable reads; null if unknown.
    reads: Option<bool>,
    /// The same for writes that add data.
    writes: Option<bool>,
    /// A description of the node's problem, if any.
    problem: Option<String>,
    /// How its options or its certificate differ from those of the other voters.
    #[serde(skip_serializing_if = "Option::is_none")]
    differs: Option<String>,
    /// The release that the node runs; null if unknown.
    version: Option<String>,
}

/// A direction in which UDP does not get through though TCP does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct Blocked {
    from: u16,
    at: u16,
}

/// The most blocked directions to list; a firewall usually blocks all of them.
const BLOCKED_NAMED_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Every node is up, has its expected role under one leader, and is caught up.
    Healthy,
    /// The cluster serves requests but has a problem.
    Degraded,
    /// No leader with a majority: writes are refused.
    NoQuorum,
}

impl ClusterView {
    /// How many more voters may fail.
    pub fn can_lose(&self) -> usize {
        self.can_lose
    }

    /// Joins the answers of all members. There is at least one report among them.
    pub fn new(cluster_id: String, answers: &[Answer]) -> Self {
        let reports: Vec<&StatusReport> = answers
            .iter()
            .filter_map(|answer| answer.report.as_ref())
            .collect();
        let checker = Checker::new(answers);
        let (leader, health) = (checker.leader, checker.health());
        let mut nodes: Vec<_> = answers
            .iter()
            .map(|answer| {
                let heartbeat = heartbeat_of(answer.member.id, leader, &reports);
                NodeView::new(answer, &checker, heartbeat)
            })
            .collect();
        let quarantined = quarantined(&reports);
        let leads = leader.filter(|_| health != Health::NoQuorum);
        for node in &mut nodes {
            if quarantined.iter().any(|other| other.node == node.id) {
                node.state = "quarantined";
            }
        }
        Self {
            cluster_id,
            // A leader without a majority is not reported.
            leader: leads,
            term: checker.term,
            nodes,
            heartbeats_blocked: blocked(&reports),
            quarantined,
            can_lose: checker.can_lose(),
            seen_from: checker.partial_viewers(),
            access: access::combined(answers),
            backups: backups::combined(answers, leader),
            voters: answers.iter().filter(|answer| answer.member.voter).count(),
            notes: explain::notes(answers, &checker),
            health,
        }
    }

    /// The leader that a majority follows.
    pub fn leader(&self) -> Option<u16> {
        self.leader
    }

    pub fn health(&self) -> Health {
        self.health
    }

    /// The nodes whose view this is, as in `node 1`, if the others may serve without them.
    pub fn viewers(&self) -> Option<String> {
        let ids = Vec::from_iter(self.seen_from.iter().map(u16::to_string));
        let noun = if ids.len() == 1 { "node" } else { "nodes" };
        (!ids.is_empty()).then(|| format!("{noun} {}", ids.join(", ")))
    }

    /// The voters whose options or certificates differ from those of the others.
    pub fn differing(&self) -> impl Iterator<Item = u16> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|node| node.differs.as_ref().map(|_| node.id))
    }

    /// One line of JSON.
    pub fn json(&self) -> String {
        let text = serde_json::to_string(self).expect("numbers and texts always encode");
        format!("{text}\n")
    }

    /// Warnings for the operator, one per line.
    pub fn notes(&self) -> String {
        let quarantined = self.quarantined.iter().map(|quarantined| {
            let ReportedQuarantine {
                node,
                reason,
                file,
                offset,
                fault,
                ..
            } = quarantined;
            format!(
                "node {node} is quarantined: its {file} is {reason} at byte {offset}: {fault}; \
                 docs/operations/bad-data.md says what helps\n"
            )
        });
        let quarantined: String = quarantined.collect();
        let mut notes = self.notes.join("\n");
        if !notes.is_empty() {
            notes.push('\n');
        }
        let open = self.access.as_ref().map_or_default(access::note);
        let mut backups = self.backups.as_ref().map_or_default(backups::note);
        if let Some(viewers) = self.viewers().filter(|_| !backups.is_empty()) {
            backups = format!("as last known to {viewers}, {backups}");
        }
        let heartbeats = self.note_of_heartbeats();
        format!("{quarantined}{notes}{heartbeats}{backups}{open}")
    }

    fn note_of_heartbeats(&self) -> String {
        if self.heartbeats_blocked.is_empty() {
            return String::new();
        }
        let blocked = self.heartbeats_blocked.iter();
        let blocked = blocked.map(|Blocked { from, at }| format!("from node {from} at node {at}"));
        format!(
            "udp heartbeats do not arrive: {}; it works without them, let udp through to the peer \
             ports\n",
            list_some(blocked, BLOCKED_NAMED_MAX)
        )
    }

    /// The summary in one line.
    pub fn headline(&self) -> String {
        let up = self.nodes.iter().filter(|node| node.state == "up").count();
        if let Some(viewers) = self.viewers() {
            return format!(
                "cluster {}: no quorum as seen from {viewers}; writes are refused there, but the \
                 others may be serving; term {}, {up} of {} nodes answer",
                self.cluster_id,
                self.term,
                self.nodes.len()
            );
        }
        let health = match self.health {
            Health::Healthy => "healthy".to_owned(),
            Health::Degraded => "degraded: it serves, but not every node is healthy".to_owned(),
            Health::NoQuorum => match self.voters / 2 + 1 {
                1 => "no quorum: writes are refused until the voter is up".to_owned(),
                needed => format!("no quorum: writes are refused until {needed} voters are up"),
            },
        };
        let leader = match self.leader {
            Some(leader) => format!("leader node {leader}, can lose {} more", self.can_lose),
            None => "no leader".to_owned(),
        };
        format!(
            "cluster {}: {health}; {leader}, term {}, {up} of {} nodes up",
            self.cluster_id,
            self.term,
            self.nodes.len()
        )
    }
}

impl NodeView {
    fn new(answer: &Answer, checker: &Checker<'_>, heartbeat: Option<&ReportedHeartbeat>) -> Self {
        let report = answer.report.as_ref();
        Self {
            id: answer.member.id,
            role: answer.role(),
            state: checker.state(answer),
            client: answer.member.client.clone(),
            last_log: report.and_then(|report| report.last_log),
            applied: report.and_then(|report| report.applied),
            lag: report.and_then(|report| Some(behind(checker.committed?, report))),
            heartbeat_age_ms: heartbeat.and_then(|heartbeat| heartbeat.age_ms),
            heartbeat_state: heartbeat.map(|heartbeat| heartbeat.state.clone()),
            round_trip_us: heartbeat.and_then(|heartbeat| heartbeat.round_trip_us),
            lost_permille: heartbeat.and_then(|heartbeat| heartbeat.lost_permille),
            clock_offset_ms: heartbeat.and_then(|heartbeat| heartbeat.clock_offset_ms),
            reads: checker.serves_reads(answer),
            writes: checker.serves_writes(answer),
            problem: explain::problem(answer, checker),
            differs: checker.difference(answer),
            version: answer
                .version()
                .map(str::to_owned)
                .or_else(|| heartbeat?.version.clone()),
        }
    }

    /// The text of the SERVES column.
    fn serves(&self) -> &'static str {
        match (self.reads, self.writes) {
            (Some(true), Some(true)) => "reads, writes",
            (Some(true), _) => "reads",
            (None, _) => "unknown",
            _ => "nothing",
        }
    }

    fn heartbeat(&self) -> String {
        if self.heartbeat_state.as_deref() == Some(BLOCKED) {
            return "udp blocked".to_owned();
        }
        let age = self.heartbeat_age_ms;
        or_dash(age.map(|age| format!("{age} ms ago")))
    }
}

/// The reported state of heartbeats that do not arrive.
const BLOCKED: &str = "blocked";

/// The heartbeats of `node` as seen by the leader, or by another node if the leader has no data. One
/// that is cut off comes last: it misses those of all.
fn heartbeat_of<'a>(
    node: u16,
    leader: Option<u16>,
    reports: &[&'a StatusReport],
) -> Option<&'a ReportedHeartbeat> {
    let seen = reports.iter().filter_map(|report| {
        let rank = (Some(report.node) != leader, !report.hears_leader);
        Some((
            rank,
            report.heartbeats.iter().find(|seen| seen.peer == node)?,
        ))
    });
    seen.min_by_key(|(rank, _)| *rank).map(|(_, seen)| seen)
}

fn blocked(reports: &[&StatusReport]) -> Vec<Blocked> {
    let of = |report: &&StatusReport| {
        let at = report.node;
        let seen = report.heartbeats.iter();
        let blocked = seen.filter(|seen| seen.state == BLOCKED);
        let blocked = blocked.map(move |seen| Blocked {
            from: seen.peer,
            at,
        });
        blocked.collect::<Vec<_>>()
    };
    reports.iter().flat_map(of).collect()
}

/// The members that any node reports as quarantined, except those that are running again.
fn quarantined(reports: &[&StatusReport]) -> Vec<ReportedQuarantine> {
    let answers = |node| {
        reports
            .iter()
            .any(|report| report.node == node && report.role != ReportedRole::Stopped)
    };
    let reported = reports.iter().flat_map(|report| &report.quarantined);
    let reported = reported.filter(|quarantined| !answers(quarantined.node));
    let by_node: BTreeMap<u16, &ReportedQuarantine> = reported
        .map(|quarantined| (quarantined.node, quarantined))
        .collect();
    by_node.into_values().cloned().collect()
}

/// The first `count_max` of `items`, and how many more there are.
fn list_some(items: impl ExactSizeIterator<Item = String>, count_max: usize) -> String {
    let others = items.len().saturating_sub(count_max);
    let more = (others > 0).then(|| format!("{others} more"));
    let named: Vec<String> = items.take(count_max).chain(more).collect();
    named.join(", ")
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Microseconds as milliseconds with two decimals.
fn milliseconds(micros: u64) -> String {
    let hundredths = micros.saturating_add(5) / 10;
    format!("{}.{:02} ms", hundredths / 100, hundredths % 100)
}

fn percent(permille: u16) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

#[cfg(test)]
pub(crate) mod tests;
