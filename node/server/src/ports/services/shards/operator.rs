//! The requests of `kelp shard`. Format: `docs/formats/access.md`.

use std::time::Duration;

use kelp_redis::acl::{Action, Denial, Rights};
use kelp_state::shard::RuleChange;
use kelp_state::{Operation, ReplyStatus, Revision};
use serde::{Deserialize, Serialize};

use super::report::{self, SlotRuleReport};
use crate::access::{AccessError, Actor};
use crate::ports::connections::{PortContext, VisibleKeys};
use crate::ports::services::Services;
use crate::replica::proposer::outbox::WriteOutcome;

/// The longest check. It covers the jobs that run once a month.
pub const CHECK_TIME_MAX: Duration = Duration::from_hours(32 * 24);

/// A check outlasts its time by this, so that it is `kelp shard check` that ends it.
const CHECK_MARGIN_MILLIS: u64 = 60_000;

/// The time for a majority to answer: a few elections.
const CLUSTER_TIME_MAX: Duration = Duration::from_secs(2);

/// A request about the slot rule. Each returns a [`SlotRuleReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ShardRequest {
    /// Changes nothing.
    Status,
    /// Refuses violations from now on.
    Enable,
    /// Stops refusing them.
    Disable,
    /// Makes all nodes list violations, in the place of an earlier check.
    BeginCheck {
        /// Its length.
        seconds: u64,
    },
    /// Returns the findings so far.
    Findings,
    /// Ends a check, and returns its findings.
    EndCheck {
        /// Its id.
        check: u64,
    },
}

impl ShardRequest {
    /// The right that it needs.
    pub(crate) fn action(self) -> Action {
        match self {
            Self::Status => Action::Status,
            _ => Action::Members,
        }
    }

    fn is_about_check(self) -> bool {
        matches!(
            self,
            Self::BeginCheck { .. } | Self::Findings | Self::EndCheck { .. }
        )
    }

    /// Its log command, and the text of its audit record.
    fn change(self) -> Result<Option<(RuleChange, &'static str)>, AccessError> {
        Ok(Some(match self {
            Self::Status | Self::Findings => return Ok(None),
            Self::Enable => (RuleChange::Enable, "shard enable"),
            Self::Disable => (RuleChange::Disable, "shard disable"),
            Self::BeginCheck { seconds } if seconds > CHECK_TIME_MAX.as_secs() => {
                return Err(AccessError::Invalid(
                    "a check takes at most 32 days".to_owned(),
                ));
            }
            Self::BeginCheck { seconds } => {
                let millis = seconds * 1_000 + CHECK_MARGIN_MILLIS;
                (RuleChange::BeginCheck { millis }, "shard check")
            }
            Self::EndCheck { check } => {
                let check = Revision::new(check);
                (RuleChange::EndCheck { check }, "end of shard check")
            }
        }))
    }
}

/// Executes a request. After a change, it waits a moment for all members to apply that.
pub(crate) async fn execute(
    services: &Services,
    actor: Actor,
    request: ShardRequest,
) -> Result<SlotRuleReport, AccessError> {
    // Findings show clients as the slow log does, and are of no use without their keys.
    let shows_findings = request.is_about_check();
    let check = |rights: &Rights| {
        rights.check(request.action())?;
        if !shows_findings {
            return Ok(());
        }
        rights.check(Action::SlowLog)?;
        let reads_all = VisibleKeys::of(rights).has_all();
        reads_all.then_some(()).ok_or(Denial::ALL_KEYS)
    };
    // This also brings the node up to date.
    let port = &services.port;
    port.access.authorize(actor, check).await?;
    if let Some((change, description)) = request.change()? {
        port.access.record(actor, check, description).await?;
        log(port, change).await?;
    }
    let mut report = report::gather(port, &services.members).await;
    if !shows_findings {
        report.nodes.clear();
    }
    Ok(report)
}

/// Returns once this node has applied the change.
async fn log(port: &PortContext, change: RuleChange) -> Result<(), AccessError> {
    let operation = Operation::SlotRule { change };
    match port.replica.execute(&operation, CLUSTER_TIME_MAX).await {
        WriteOutcome::Done { reply, index } if reply.status == ReplyStatus::Ok => {
            let applied = port
                .replica
                .raft
                .wait_applied(index, CLUSTER_TIME_MAX)
                .await;
            applied.map_err(|_| AccessError::Unknown)
        }
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::ConditionFalse => Err(
            AccessError::Invalid(String::from_utf8_lossy(&reply.value).into_owned()),
        ),
        WriteOutcome::Done { .. } | WriteOutcome::NotExecuted(_) => Err(AccessError::Unavailable(
            "no leader took the change".to_owned(),
        )),
        WriteOutcome::Executed | WriteOutcome::Unknown => Err(AccessError::Unknown),
    }
}
