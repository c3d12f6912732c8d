//! Has each leader begin an epoch, by which backups know its entries from those of another (ADR 71).

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::Role;
use kelp_seams::Rng;
use kelp_state::{Operation, Term};
use tokio::time::sleep;

use super::Replica;
use super::proposer::outbox::WriteOutcome;

/// The time for a majority to commit it: several elections.
const DEADLINE: Duration = Duration::from_secs(10);

/// The pause after a refusal. The log may be congested.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, rng: Arc<dyn Rng>) {
    let (mut changes, mut begun) = (replica.leadership.changes(), None);
    loop {
        let term = term_as_leader(&replica);
        if term.is_none() || term == begun {
            if changes.changed().await.is_err() {
                return;
            }
        } else if begin(&replica, &*rng).await {
            begun = term;
        } else {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Returns whether a new epoch has begun.
pub(super) async fn begin(replica: &Replica, rng: &dyn Rng) -> bool {
    let random = (u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64())).to_be_bytes();
    let outcome = replica
        .execute(&Operation::BeginEpoch { random }, DEADLINE)
        .await;
    matches!(outcome, WriteOutcome::Done { .. } | WriteOutcome::Executed)
}

pub(super) fn term_as_leader(replica: &Replica) -> Option<Term> {
    let status = replica.raft.status();
    (status.role == Role::Leader).then_some(status.term)
}
