//! Keeps the slot rule from being enabled for applications that the last check has found to break it.

use std::collections::BTreeSet;

use kelp_command::Failure;
use kelp_server::ports::services::administration::ShardRequest;

use super::ask;
use crate::base::connection::Target;
use crate::base::output::printable;

/// The kinds of request that the refusal names; the check has listed all.
const NAMED_COUNT_MAX: usize = 5;

/// What to do about requests that break the rule.
pub(super) const WAY_OUT: &str = "move those applications to another database than 0, which has \
    no such rule, or give their keys one {tag}";

/// Fails if the rule is disabled, and a member remembers a violation from the last check.
pub(crate) async fn refuse_after_violations(target: &Target) -> Result<(), Failure> {
    let status = ask(target, ShardRequest::Status).await?;
    if status.enabled || status.check == 0 || status.violations == Some(0) {
        return Ok(());
    }
    // The findings need more rights than the count, which a node of release 0.4.0 does not report.
    let nodes = ask(target, ShardRequest::Findings).await;
    let nodes = nodes.map_or_default(|report| report.nodes);
    let findings = nodes.iter().flat_map(|node| &node.findings);
    let requests: BTreeSet<_> = findings.map(|finding| &*finding.request).collect();
    if status.violations.is_none() && requests.is_empty() {
        return Ok(());
    }
    let named = Vec::from_iter(requests.into_iter().take(NAMED_COUNT_MAX)).join(", ");
    let named = if named.is_empty() {
        named
    } else {
        format!(", such as {}", printable(&named))
    };
    let text = format!(
        "the slot rule stays disabled: the last `kelp shard check` found requests that it would \
         refuse{named}"
    );
    Err(Failure::refused(text).hint(format!(
        "{WAY_OUT}; then check again, or accept the errors with `kelp shard enable --force`"
    )))
}
