//! Replicas whose apply stalls for a long time under load, as with a full disk.

use super::*;
use crate::replica::options::FixedOptions;
use crate::testing::{Cluster, ClusterOptions, Part};

const COUNT: u32 = 300;
const UNAPPLIED_MAX: u64 = 32;

/// Long enough for ticks to fill the queue of the core many times.
const STALL_TIME: Duration = Duration::from_secs(10);

/// Returns a group with a long-stalled follower, that follower, and its last entry before the
/// stall.
async fn stall_follower(unapplied_max: u64) -> (Cluster, NodeId, Option<LogIndex>) {
    let mut options = ClusterOptions::new(3);
    options.fixed = FixedOptions {
        unapplied_max,
        apply_queue_max: 2 * UNAPPLIED_MAX,
        ..FixedOptions::default()
    };
    let mut cluster = Cluster::start(options).await;
    cluster.put("before", "1").await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let still = cluster.followers(leader)[0];
    let applied = cluster.raft(still).status().applied;
    cluster.pause(still, Part::Work, true);
    for number in 0..COUNT {
        cluster.put("key", &number.to_string()).await;
    }
    tokio::time::sleep(STALL_TIME).await;
    (cluster, still, applied)
}

#[tokio::test(start_paused = true)]
async fn a_follower_recovers_from_a_long_apply_stall() {
    let (cluster, still, applied) = stall_follower(UNAPPLIED_MAX).await;
    let status = cluster.raft(still).status();
    assert_eq!(status.applied, applied);
    let waiting = status.last_log.unwrap().get() - applied.unwrap().get();
    assert_eq!(waiting, UNAPPLIED_MAX, "entries that wait to be applied");
    let heard = status.leader_contact.unwrap();
    assert!(heard < Duration::from_secs(1), "silent for {heard:?}");
    cluster.pause(still, Part::Work, false);
    cluster.assert_agreement().await;
}

/// Shows that the limit is needed, and that these tests notice when it fails.
#[tokio::test(start_paused = true)]
async fn without_a_limit_the_core_and_its_state_machine_would_wait_for_each_other() {
    let (cluster, still, _) = stall_follower(u64::MAX).await;
    cluster.pause(still, Part::Work, false);
    // Many times what the other test needs.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let last = cluster.raft(cluster.leader().await).status().last_log;
    let applied = cluster.raft(still).status().applied;
    assert!(
        applied < last,
        "openraft has changed: is the limit still needed?"
    );
}
