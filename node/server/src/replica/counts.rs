//! Runs the background work on the counts of keys and bytes, on every node.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::Executor;
use kelp_state::CountUpkeep;

use super::{Replica, maintenance};

/// A count retains the memtables and tables of its view for about this long.
const PERIOD: Duration = Duration::from_millis(100);

/// After this long, a new or replaced state is read even if no client asks for its size. Until then
/// the start has the disk for itself. It is also the pause after a failed read.
const UNASKED_PERIOD: Duration = Duration::from_secs(5);

/// Longer work pauses as long as it reads. Shorter work does not, because INFO may wait for it.
const UNPACED_TIME_MAX: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>) {
    let mut unasked_at = replica.clock.monotonic() + UNASKED_PERIOD;
    loop {
        replica.raft.ticks().next(PERIOD).await;
        let now = replica.clock.monotonic();
        if now >= unasked_at {
            unasked_at = now + UNASKED_PERIOD;
            replica.raft.counts().complete_estimates();
        }
        if replica.raft.counts().needs_upkeep() && work(&replica, &*executor).await.is_none() {
            tokio::time::sleep(UNASKED_PERIOD).await;
        }
    }
}

/// Does steps until none is left. Returns `None` if one fails.
async fn work(replica: &Replica, executor: &dyn Executor) -> Option<()> {
    let paced_from = replica.clock.monotonic() + UNPACED_TIME_MAX;
    let mut next = Some(CountUpkeep::default());
    while let Some(mut upkeep) = next {
        let (counts, started) = (Arc::clone(replica.raft.counts()), replica.clock.monotonic());
        let step = move || Ok(upkeep.step(&counts)?.then_some(upkeep));
        next = maintenance::read(executor, step).await?;
        if started > paced_from {
            let elapsed = replica.clock.monotonic().saturating_duration_since(started);
            tokio::time::sleep(elapsed.min(PERIOD)).await;
        }
    }
    Some(())
}
