//! Detects a hung disk: transfers leadership, and finally stops the node.
//!
//! Heartbeats and commits do not need the leader's disk, so Raft would keep such a leader until its
//! memory is full and all writes block. If the disk stays hung the node exits, so that clients fail
//! over instead of waiting forever.

use std::convert::Infallible;
use std::time::Duration;

use kelp_raft::{Raft, Role, Ticks};
use kelp_seams::mutant;
use kelp_storage::Database;
use tokio::sync::watch;
use tokio::time::Instant;

/// The node exits after a sync this long. Cloud disks can stall for seconds; other databases use a
/// similar limit.
const HUNG_AFTER: Duration = Duration::from_secs(20);

/// Minimum interval between leadership transfers, which only do harm if all disks are slow.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// The further time for a sync with a large entry: 33 MiB on a disk that writes 10 MB per second.
const LARGE_ENTRY_TIME: Duration = Duration::from_millis(3_500);

const CHECKS_PER_ELECTION: u32 = 5;

/// Watches log syncs until one hangs, then sends the exit reason to `ended`.
pub(super) async fn watch(
    raft: Raft,
    database: Database,
    election_max: Duration,
    ended: watch::Sender<Option<String>>,
) {
    let disk = Disk {
        database,
        election_max,
        ticks: raft.ticks(),
    };
    // A leadership transfer may take long, as the Raft core waits for the same disk.
    let reason = tokio::select! {
        biased;
        reason = disk.hung() => reason,
        never = disk.transfer_while_slow(&raft) => match never {},
    };
    ended.send_replace(Some(reason));
}

struct Disk {
    database: Database,
    election_max: Duration,
    ticks: Ticks,
}

impl Disk {
    /// Sleeps one interval. Returns the log's current disk wait if it is too long for a leader.
    async fn check(&self) -> Option<Duration> {
        self.ticks
            .next(self.election_max / CHECKS_PER_ELECTION)
            .await;
        let running = self.database.disk_wait()?;
        (running > self.election_max && !mutant!("trust_hung_disk")).then_some(running)
    }

    /// Resolves with the exit reason when the disk is hung.
    async fn hung(&self) -> String {
        let mut was_overdue = false;
        loop {
            let running = self.check().await;
            let is_overdue = running.is_some_and(|running| running > HUNG_AFTER);
            // Check twice: a resumed process also sees a long wait, but only once.
            if is_overdue && was_overdue {
                return format!("its disk has not finished a sync for {HUNG_AFTER:?}");
            }
            was_overdue = is_overdue;
        }
    }

    async fn transfer_while_slow(&self, raft: &Raft) -> Infallible {
        let mut has_warned = false;
        let mut transferred_at: Option<Instant> = None;
        loop {
            let Some(running) = self.check().await else {
                has_warned = false;
                continue;
            };
            let is_soon = transferred_at.is_some_and(|at| at.elapsed() < TRANSFER_INTERVAL);
            let is_busy =
                raft.is_syncing_large_entry() && running <= self.election_max + LARGE_ENTRY_TIME;
            if raft.status().role != Role::Leader || is_soon || is_busy {
                continue;
            }
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    ?running,
                    "the disk of this leader does not answer, another is to lead"
                );
            }
            // A failed transfer is retried at the next check.
            if raft.hand_over().await.is_ok() {
                transferred_at = Some(Instant::now());
            }
        }
    }
}
