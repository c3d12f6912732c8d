//! Replicas whose apply stalls for a long time under load, as with a full disk.

use super::*;

/// More than the queue and the 1,024 entries that openraft reads ahead.
const COUNT: u32 = 1200;
const UNAPPLIED_MAX: u64 = 32;

/// Many election timeouts.
const STALL_TIME: Duration = Duration::from_secs(10);

/// Returns a group with a long-stalled follower, that follower, and its last entry before the
/// stall.
async fn stall_follower(unapplied_max: u64) -> (Cluster, NodeId, Option<LogIndex>) {
    let mut options = ClusterOptions::new(3);
    options.fixed.unapplied_max = unapplied_max;
    options.fixed.apply_queue_max = 2 * UNAPPLIED_MAX;
    let mut cluster = Cluster::settled(options).await;
    let (_, stalled) = cluster.leader_and_follower().await;
    let applied = cluster.status(stalled).applied;
    cluster.pause(stalled, Part::Work, true);
    for number in 0..COUNT {
        cluster.put("key", &number.to_string()).await;
    }
    sleep(STALL_TIME).await;
    (cluster, stalled, applied)
}

#[tokio::test(start_paused = true)]
async fn a_follower_recovers_from_a_long_apply_stall() {
    let (cluster, stalled, applied) = stall_follower(UNAPPLIED_MAX).await;
    let status = cluster.status(stalled);
    assert_eq!(status.applied, applied);
    let waiting = status.last_log.unwrap().get() - applied.unwrap().get();
    assert_eq!(waiting, UNAPPLIED_MAX, "entries that wait to be applied");
    let heard = status.leader_contact.unwrap();
    assert!(heard < Duration::from_secs(1), "silent for {heard:?}");
    cluster.pause(stalled, Part::Work, false);
    cluster.assert_agreement().await;
}

/// Shows that the limit is needed, and that these tests notice when it fails.
#[tokio::test(start_paused = true)]
async fn without_a_limit_the_follower_would_fall_silent() {
    let (cluster, stalled, _) = stall_follower(u64::MAX).await;
    let heard = cluster.status(stalled).leader_contact.unwrap();
    assert!(
        heard >= STALL_TIME,
        "openraft has changed: is the limit still needed?"
    );
}
