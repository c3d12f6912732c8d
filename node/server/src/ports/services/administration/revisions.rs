//! Raises the revisions of a shard above those of an imported file (ADR 96).

use kelp_admin::logs::AUDIT_TARGET;
use kelp_redis::acl::{Action, KeyAccess, Rights};
use kelp_state::{MIGRATION_FEATURES, Operation, RAISED_BASE_MAX, Revision};

use super::nodes::{CLUSTER_TIME_MAX, no_leader, on_disk};
use crate::access::{Access, AccessError, Actor};
use crate::replica::proposer::outbox::WriteOutcome;

/// Returns whether they had to be raised.
pub(super) async fn raise(access: &Access, actor: Actor, above: u64) -> Result<bool, AccessError> {
    let check = |rights: &Rights| rights.check_all_keys(Action::Set, KeyAccess::Write);
    access.authorize(actor, check).await?;
    let current = on_disk(access, |raft| raft.state().view().revision()).await?;
    if current.get() >= above {
        return Ok(false);
    }
    let base = Revision::new(above.saturating_add(1));
    if base > RAISED_BASE_MAX {
        let text = format!("an import raises revisions to at most {RAISED_BASE_MAX}");
        return Err(AccessError::Invalid(text));
    }
    let (replica, _) = access.replica_and_links();
    if replica.raft.features() < MIGRATION_FEATURES {
        let text = format!("it needs feature version {MIGRATION_FEATURES}: finish the upgrade");
        return Err(AccessError::Unavailable(text));
    }
    tracing::info!(target: AUDIT_TARGET, %current, above, "a client raises the revisions");
    let operation = Operation::RaiseRevisionBase { base };
    match replica.execute(&operation, CLUSTER_TIME_MAX).await {
        WriteOutcome::Done { .. } | WriteOutcome::Executed => Ok(true),
        // The client may ask again, because a second raise has no effect.
        WriteOutcome::NotExecuted(_) | WriteOutcome::Unknown => Err(no_leader()),
    }
}
