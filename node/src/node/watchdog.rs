//! Detects a hung disk: transfers leadership, and finally stops the node.
//!
//! Heartbeats and commits do not need the leader's disk, so Raft would keep such a leader until its
//! memory is full and all writes block. If the disk stays hung the node exits, so that clients fail
//! over instead of waiting forever.

use std::convert::Infallible;
use std::time::Duration;

use kelp_raft::{Raft, Role};
use kelp_seams::mutant;
use kelp_storage::Database;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The node exits after a sync this long. Cloud disks can stall for seconds; other databases use a
/// similar limit.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(20);

/// Minimum interval between leadership transfers, which only do harm if all disks are slow.
const HAND_OVER_EVERY: Duration = Duration::from_secs(10);

const LOOKS_PER_ELECTION: u32 = 4;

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
    };
    // A leadership transfer may take long, as the Raft core waits for the same disk.
    let reason = tokio::select! {
        biased;
        reason = disk.given_up() => reason,
        never = disk.hand_over_while_slow(&raft) => match never {},
    };
    ended.send_replace(Some(reason));
}

struct Disk {
    database: Database,
    election_max: Duration,
}

impl Disk {
    /// Sleeps one interval. Returns the log's current disk wait if it is too long for a leader.
    async fn look(&self) -> Option<Duration> {
        sleep(self.election_max / LOOKS_PER_ELECTION).await;
        let running = self.database.disk_wait()?;
        (running > self.election_max && !mutant!("trust_hung_disk")).then_some(running)
    }

    /// Resolves with the exit reason when the disk is hung.
    async fn given_up(&self) -> String {
        let mut was_overdue = false;
        loop {
            let running = self.look().await;
            let is_overdue = running.is_some_and(|running| running > GIVEN_UP_AFTER);
            // Check twice: a resumed process also sees a long wait, but only once.
            if is_overdue && was_overdue {
                return format!("its disk has not finished a sync for {GIVEN_UP_AFTER:?}");
            }
            was_overdue = is_overdue;
        }
    }

    async fn hand_over_while_slow(&self, raft: &Raft) -> Infallible {
        let mut was_told = false;
        let mut handed_over: Option<Instant> = None;
        loop {
            let Some(running) = self.look().await else {
                was_told = false;
                continue;
            };
            let is_soon = handed_over.is_some_and(|at| at.elapsed() < HAND_OVER_EVERY);
            if raft.status().role != Role::Leader || is_soon {
                continue;
            }
            if !std::mem::replace(&mut was_told, true) {
                tracing::warn!(
                    ?running,
                    "the disk of this leader does not answer, another is to lead"
                );
            }
            // A failed transfer is retried at the next check.
            if raft.hand_over().await.is_ok() {
                handed_over = Some(Instant::now());
            }
        }
    }
}
