//! What all members know of the slot rule. They are asked with the peer message `members`.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_state::{NodeId, Revision};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::question::Question;
use crate::ports::connections::PortContext;
use crate::ports::services::members::MemberService;
use crate::replica::shard::{AffectedClients, Shards};

/// The time in which a member that runs applies a committed change and answers.
const MEMBER_TIME_MAX: Duration = Duration::from_secs(2);

/// The pause before a member that is behind is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The slot rule of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SlotRuleReport {
    /// Whether violations are refused.
    pub enabled: bool,
    /// The id of the last check; 0 if there was none.
    pub check: u64,
    /// The findings of each member that has answered; empty unless the request is about a check.
    pub nodes: Vec<NodeFindings>,
    /// The members that do not answer, or have not applied the last change.
    pub missing: Vec<u16>,
    /// The violations of the last check that the members remember. `None` before release 0.5.0.
    #[serde(default)]
    pub violations: Option<u64>,
}

/// What one member has seen of the last check since it started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeFindings {
    /// Its id.
    pub node: u16,
    /// The revision of the last change of the rule that it has applied.
    pub changed: u64,
    /// The violations that it has listed.
    pub findings: Vec<ReportedFinding>,
    /// The number of those beyond the limits of that list.
    pub unlisted: u64,
    /// The clients that a split would slow down.
    pub affected: AffectedClients,
}

/// Violations by one kind of request that differ only in the ids within their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReportedFinding {
    /// The kind of request.
    pub request: String,
    /// The cause without ids and slots.
    pub pattern: String,
    /// The cause of the first one.
    pub example: String,
    /// Its client; empty for a call of a script.
    pub client: String,
    /// How many there were.
    pub count: u64,
}

/// Asks all members, until they have applied what this node has.
pub(super) async fn gather(port: &PortContext, service: &MemberService) -> SlotRuleReport {
    let raft = &port.replica.raft;
    let (rule, _) = raft.slot_guard().report();
    let mut report = SlotRuleReport {
        enabled: rule.is_enforced,
        check: rule.check.get(),
        nodes: vec![own_findings(&service.shards)],
        ..SlotRuleReport::default()
    };
    // Without a change there is nothing to wait for.
    let members = raft.status().members.into_keys();
    let others = members.filter(|node| *node != port.node && rule.changed != Revision::ABSENT);
    let answers = others.map(|node| async move {
        (
            node,
            timeout(MEMBER_TIME_MAX, ask(service, node, rule.changed)).await,
        )
    });
    for (node, answer) in join_all(answers).await {
        match answer {
            Ok(findings) => report.nodes.push(findings),
            Err(_) => report.missing.push(node.get()),
        }
    }
    let counts = report.nodes.iter().flat_map(|node| {
        let listed = node.findings.iter().map(|finding| finding.count);
        listed.chain([node.unlisted])
    });
    report.violations = Some(counts.fold(0, u64::saturating_add));
    report
}

async fn ask(service: &MemberService, node: NodeId, changed: Revision) -> NodeFindings {
    loop {
        if let Some(text) = Question::SlotRule(1)
            .ask(service, node, MEMBER_TIME_MAX)
            .await
            && let Ok(findings) = serde_json::from_str::<NodeFindings>(&text)
            && findings.changed >= changed.get()
        {
            return findings;
        }
        sleep(RETRY_PAUSE).await;
    }
}

pub(super) fn own_findings(shards: &Shards) -> NodeFindings {
    let raft = &shards.raft;
    let (rule, findings) = raft.slot_guard().report();
    let listed = findings.listed.into_iter().flat_map(|(request, patterns)| {
        patterns.into_iter().map(move |finding| ReportedFinding {
            request: request.clone(),
            pattern: finding.pattern,
            example: finding.example,
            client: finding.client,
            count: finding.count,
        })
    });
    NodeFindings {
        node: raft.status().node.get(),
        changed: rule.changed.get(),
        findings: listed.collect(),
        unlisted: findings.unlisted_count,
        affected: shards.affected.report(rule.check.get()),
    }
}
