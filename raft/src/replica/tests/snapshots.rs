//! A node whose next entry was discarded installs a snapshot atomically.

mod broken;
mod crashes;

use kelp_redis::acl::Rights;
use kelp_state::testing::keyspace;
use kelp_state::{CountUpkeep, KeyScope, ScanRange};
use kelp_storage::testing::{Fault, FaultOperation, FaultRule};

use super::*;

/// Values that fill a memtable of the tests in a few hundred writes.
const VALUE: &str = "a value of some length, so that a few hundred of them are many tables";

/// Longer than the delay between a flush and the purge. openraft keeps entries that a connection
/// attempt may still send, so a down peer delays the purge until the next attempt. Writing during
/// the pause would make the amount to purge unpredictable.
pub(super) const PURGE_PAUSE: Duration = Duration::from_secs(1);

/// The error of a full disk.
const ENOSPC: i32 = 28;

/// A group with minimal log retention.
pub(super) fn minimal_retention(node_count: u16) -> ClusterOptions {
    let mut options = ClusterOptions::new(node_count);
    options.retention.kept_bytes = 2 << 10;
    options.retention.flush_bytes = 4 << 10;
    options
}

/// Writes until the leader has discarded the entry after `last`; returns the keys.
async fn write_until_purged(
    cluster: &mut Cluster,
    prefix: &str,
    last: Option<LogIndex>,
) -> Vec<String> {
    let mut keys = Vec::new();
    for round in 0..20 {
        let prefix = format!("{prefix}{round}");
        keys.extend(cluster.put_many(&prefix, VALUE, 20).await);
        let leader = cluster.leader().await;
        let is_purged = || cluster.status(leader).snapshots.purged > last.map(LogIndex::next);
        let purged = until("a purge", is_purged);
        if tokio::time::timeout(PURGE_PAUSE, purged).await.is_ok() {
            return keys;
        }
    }
    panic!("the log was never purged: {:#?}", cluster.statuses());
}

/// A group whose follower is down until its next entry is gone everywhere; that follower; the keys.
async fn left_behind(options: ClusterOptions) -> (Cluster, NodeId, Vec<String>) {
    let mut cluster = Cluster::start(options).await;
    let mut keys = cluster.put_many("before", VALUE, 10).await;
    let (_, victim) = cluster.leader_and_follower().await;
    let last = cluster.status(victim).last_log;
    cluster.crash(victim);
    keys.extend(write_until_purged(&mut cluster, "away", last).await);
    (cluster, victim, keys)
}

#[tokio::test(start_paused = true)]
async fn the_log_is_discarded_behind_the_flushes_and_a_restart_still_knows_all() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let mut keys = write_until_purged(&mut cluster, "key", None).await;
    keys.extend(cluster.put_many("more", VALUE, 200).await);
    for status in cluster.statuses() {
        let snapshots = status.snapshots;
        assert!(snapshots.purged <= snapshots.snapshot && snapshots.snapshot <= status.applied);
        assert!(snapshots.log_bytes < 100 << 10, "{snapshots:?}");
    }
    cluster.restart_all().await;
    keys.extend(cluster.put_many("after", VALUE, 3).await);
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_while_the_log_was_purged_catches_up_under_load() {
    let (mut cluster, victim, mut keys) = left_behind(minimal_retention(3)).await;
    cluster.restart(victim).await;
    keys.extend(cluster.put_many("load", VALUE, 100).await);
    cluster.assert_present(&keys).await;
    let status = cluster.status(victim);
    assert_eq!(status.snapshots.installed, 1, "{:?}", status.snapshots);
    assert!(status.snapshots.received_bytes > 0);
    let leader = cluster.status(cluster.leader().await);
    assert!(leader.snapshots.sent >= 1 && leader.snapshots.sent_bytes > 0);
    let observer = Arc::clone(&cluster.node(victim).observer);
    assert_eq!(observer.installed.lock().unwrap().len(), 1);
    // It continues as a full member, also after a power loss.
    cluster.power_cycle(victim).await;
    keys.extend(cluster.put_many("after", VALUE, 10).await);
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn the_keys_are_counted_again_after_an_install() {
    let (mut cluster, victim, mut keys) = left_behind(minimal_retention(3)).await;
    cluster.restart(victim).await;
    let exact_and_estimated = |raft: &Raft| {
        let (counts, scope) = (raft.counts(), KeyScope::readable(0, &Rights::all("user")));
        let exact = counts.count(&raft.state().view(), &scope, &|| true);
        counts.complete_estimates();
        let mut upkeep = CountUpkeep::default();
        while upkeep.step(counts).unwrap() {}
        [exact.unwrap().unwrap(), counts.estimate_keys(0)]
    };
    exact_and_estimated(cluster.raft(victim));
    assert_eq!(cluster.status(victim).snapshots.installed, 0);
    keys.extend(cluster.put_many("load", VALUE, 10).await);
    cluster.assert_present(&keys).await;
    assert_eq!(cluster.status(victim).snapshots.installed, 1);
    assert_eq!(
        exact_and_estimated(cluster.raft(victim)),
        [keys.len() as u64; 2]
    );
}

#[tokio::test(start_paused = true)]
async fn an_install_drops_a_divergent_tail_and_leaves_open_scans_alone() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let mut keys = cluster.put_many("before", VALUE, 150).await;
    let former = cluster.leader().await;
    cluster.settle().await;
    let raft = cluster.raft(former).clone();
    cluster.network.cut_off(former);
    let lost = cluster.sub_batch(&[put("never", "committed")]);
    for _ in 0..5 {
        assert!(attempt(&raft, &lost).await.is_none());
    }
    let tail = raft.status().last_log;
    assert!(tail > raft.status().committed, "nothing diverges");
    let everything = || raft.state().view().scan(ScanRange::all(0));
    let expected: Vec<_> = everything().map(Result::unwrap).collect();
    let mut scan = everything();
    let mut seen: Vec<_> = scan.by_ref().take(3).map(Result::unwrap).collect();
    // The write that was never executed has used up a batch number.
    cluster.submit(&lost).await;
    keys.extend(write_until_purged(&mut cluster, "away", tail).await);
    cluster.network.heal();
    cluster.wait_for_install(former).await;
    seen.extend(scan.map(Result::unwrap));
    assert_eq!(seen, expected, "an open scan saw another state");
    keys.extend(cluster.put_many("after", VALUE, 10).await);
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn a_read_that_waits_for_an_entry_is_woken_by_the_install_that_skips_it() {
    let (mut cluster, victim, keys) = left_behind(minimal_retention(3)).await;
    // No entry follows the snapshot.
    cluster
        .network
        .lose(move |message| message.to == victim && message.class == PeerClass::Append);
    cluster.restart(victim).await;
    let leader = cluster.leader().await;
    let point = cluster.status(leader).snapshots.purged.unwrap();
    let waited = cluster
        .raft(victim)
        .wait_applied(point, Duration::from_secs(30));
    waited.await.unwrap();
    cluster.network.heal();
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn log_held_for_a_transfer_is_purged_even_without_writes() {
    let (mut cluster, victim, keys) = left_behind(minimal_retention(3)).await;
    let leader = cluster.leader().await;
    cluster.restart(victim).await;
    // These writes come after the snapshot.
    let written = cluster.put_many("held", VALUE, 100).await;
    cluster.settle().await;
    assert!(cluster.status(victim).snapshots.installed > 0);
    let log_bytes = || cluster.status(leader).snapshots.log_bytes;
    assert!(log_bytes() > 8 << 10, "nothing is held: {}", log_bytes());
    sleep(Duration::from_secs(75)).await;
    assert!(log_bytes() < 3 << 10, "still held: {}", log_bytes());
    cluster.assert_present(&[keys, written].concat()).await;
}

#[tokio::test(start_paused = true)]
async fn a_receiver_whose_disk_was_full_is_sent_the_snapshot_again() {
    let (mut cluster, victim, mut keys) = left_behind(minimal_retention(3)).await;
    // The fault is at the second write, so the snapshot needs several tables.
    keys.extend(cluster.put_many("more", VALUE, 600).await);
    cluster.restart(victim).await;
    cluster.node(victim).faults.add(FaultRule {
        name: Some("*.sst".to_owned()),
        count: 3,
        ..FaultRule::once(Some(FaultOperation::Write), 1, Fault::Errno(ENOSPC))
    });
    cluster.wait_for_install(victim).await;
    cluster.assert_present(&keys).await;
    let status = cluster.status(victim);
    let leader = cluster.status(cluster.leader().await);
    assert!(
        leader.snapshots.sent_bytes > status.snapshots.received_bytes,
        "nothing was sent in vain"
    );
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_entries_continue_during_a_snapshot_transfer() {
    let (mut cluster, victim, mut keys) = left_behind(minimal_retention(3)).await;
    let leader = cluster.leader().await;
    let term = cluster.status(leader).term;
    // Every message of the transfer takes longer than an election.
    let delay = Verdict::Delay(Duration::from_millis(700));
    cluster
        .network
        .apply(delay, |message| message.class == PeerClass::Snapshot);
    cluster.restart(victim).await;
    keys.extend(cluster.put_many("load", VALUE, 100).await);
    cluster.wait_for_install(victim).await;
    let now = cluster.status(victim).term;
    assert_eq!(now, term, "the transfer cost the leader its leadership");
    cluster.network.heal();
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn an_install_ends_the_preference_for_a_snapshot_that_the_node_was_sending() {
    let (mut cluster, victim, keys) = left_behind(minimal_retention(3)).await;
    cluster.network.filter(|_| Verdict::Lose);
    cluster.restart(victim).await;
    // An interrupted transfer from the time when this node led.
    let shipping = Arc::clone(&cluster.raft(victim).inner.shipping);
    let (meta, pinned) = (message::Meta::default(), keyspace().pin());
    drop(shipping.start(cluster.followers(victim)[0], &meta, &pinned));
    assert!(shipping.resumable_snapshot().is_some());
    cluster.network.heal();
    cluster.assert_present(&keys).await;
    assert_eq!(cluster.status(victim).snapshots.installed, 1);
    assert!(shipping.resumable_snapshot().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_committed_entries_is_acknowledged_only_when_they_are_durable() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.settle().await;
    let (leader, receiver) = cluster.leader_and_follower().await;
    cluster.pause(receiver, Part::Disk, true);
    cluster.put("key", "value").await;
    let status = || cluster.status(receiver);
    let last = cluster.status(leader).last_log;
    until("the commit", || status().committed == last).await;

    let raft = cluster.raft(leader);
    raft.pin_applied_state(PURGE_PAUSE).await.unwrap();
    let (links, shipping) = (&raft.inner.links, &raft.inner.shipping);
    let pinned = crate::snapshot::pinned(&*raft.inner.executor, raft.inner.state.keyspace());
    let (snapshot, never) = (pinned.await.unwrap().unwrap(), std::future::pending());
    let vote = raft.inner.server.submitted_vote.get().unwrap();
    let sent = crate::snapshot::send(links, shipping, receiver, vote, snapshot, never);
    let mut sent = std::pin::pin!(sent);
    let early = tokio::time::timeout(Duration::from_secs(5), &mut sent).await;
    assert!(early.is_err(), "acknowledged before the sync");
    assert!(status().snapshots.received_bytes > 0);
    cluster.pause(receiver, Part::Disk, false);
    assert_eq!(sent.await.unwrap().vote, vote);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_no_replies_is_replaced_although_it_offers_a_snapshot() {
    let timing = crate::Timing::default();
    for delay in (0..1_000).step_by(200).map(Duration::from_millis) {
        let (mut cluster, victim, _) = left_behind(minimal_retention(3)).await;
        let former = cluster.leader().await;
        cluster
            .network
            .lose(move |message| message.to == former && message.from == victim);
        cluster.restart(victim).await;
        sleep(delay).await;
        cluster.network.lose(move |message| message.to == former);
        let start = Instant::now();
        cluster.leader_other_than(Some(former)).await;
        let elapsed = start.elapsed();
        assert!(elapsed < timing.election_max * 3, "{delay:?}: {elapsed:?}");
    }
}
