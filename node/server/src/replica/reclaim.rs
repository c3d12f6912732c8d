//! Deletes the rows of collections that no record names, such as one that SET has replaced.
//!
//! The leader walks slowly from collection to collection, and proposes only when it finds orphans.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::find_orphans;
use kelp_seams::Executor;

use super::{Replica, maintenance};

/// The pause between walks. Without collections a walk is one seek.
const WALK_PAUSE: Duration = Duration::from_secs(5);
/// The pause between steps. A walk over a million collections takes half an hour.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The collections of a step. Their prefixes fit one command.
const STEP_COUNT: usize = 64;

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>) {
    loop {
        tokio::time::sleep(WALK_PAUSE).await;
        let mut from = Bytes::new();
        while replica.leads()
            && replica.raft.redis_settings().is_some()
            && let Some(next) = step(&replica, &*executor, from).await
        {
            from = next;
        }
    }
}

/// Returns where the walk continues. It does not pause while it deletes orphans.
async fn step(replica: &Replica, executor: &dyn Executor, from: Bytes) -> Option<Bytes> {
    let view = replica.raft.state().view();
    let find = move || {
        let clock = view.clock()?.get();
        view.redis(0)?
            .read(|store| find_orphans(store, from, clock, STEP_COUNT))
    };
    let (orphans, next) = maintenance::read(executor, find).await?;
    let has_orphans = !orphans.is_empty();
    let command = [Bytes::from("kelp.reclaim")]
        .into_iter()
        .chain(orphans)
        .collect();
    if !has_orphans || maintenance::propose(replica, command).await.is_none() {
        tokio::time::sleep(STEP_PAUSE).await;
    }
    next
}
