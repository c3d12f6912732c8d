//! Starts the leader's heartbeats at the node's ticks. openraft's own timer drifts against those.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::base::ticks::Ticks;
use crate::snapshot::state_machine::OpenRaft;

/// Runs until the core ends. A new leader sends its first heartbeat at once.
pub(crate) async fn run(
    raft: OpenRaft,
    ticks: Ticks,
    interval: Duration,
    mut status_changes: watch::Receiver<u64>,
) {
    let metrics = raft.server_metrics();
    loop {
        let leads = metrics.borrow_watched().state == ServerState::Leader;
        if leads && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        tokio::select! {
            biased;
            changed = status_changes.changed() => if changed.is_err() { return },
            () = ticks.next(interval), if leads => {}
        }
    }
}
