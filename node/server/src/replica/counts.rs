//! Runs the background work on the counts of keys, on every node.

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::CountUpkeep;
use kelp_seams::Executor;

use super::{Replica, maintenance};

/// A count retains the memtables and tables of its view for about this long.
const PERIOD: Duration = Duration::from_millis(100);

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let mut upkeep = CountUpkeep::default();
        while replica.raft.counts().needs_upkeep() {
            let counts = Arc::clone(replica.raft.counts());
            let step = move || Ok(upkeep.step(&counts)?.then_some(upkeep));
            match maintenance::read(&*executor, step).await.flatten() {
                Some(unfinished) => upkeep = unfinished,
                None => break,
            }
        }
    }
}
