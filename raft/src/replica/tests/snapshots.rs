//! A node whose next entry was discarded installs a snapshot atomically.

mod broken;
mod crashes;

use kelp_state::ScanRange;

use kelp_storage::{DatabaseOptions, Fault, FaultOperation, FaultRule};

use super::*;
use crate::rpc::bus::PeerClass;
use crate::rpc::message::{self, PeerRequest, Position, RaftKind};
use crate::snapshot::retention::LogRetention;
use crate::testing::{Cluster, ClusterOptions, Part, Verdict, attempt, eventually, put};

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
    ClusterOptions {
        retention: LogRetention {
            kept_bytes: 2 << 10,
            flush_bytes: 4 << 10,
            ..LogRetention::default()
        },
        database: DatabaseOptions::for_tests(),
        ..ClusterOptions::new(node_count)
    }
}

/// Writes until the leader has discarded the entry after `last`; returns the keys.
async fn write_until_purged(
    cluster: &mut Cluster,
    prefix: &str,
    last: Option<LogIndex>,
) -> Vec<String> {
    let mut keys = Vec::new();
    for round in 0..20 {
        keys.extend(
            cluster
                .put_many(&format!("{prefix}{round}"), VALUE, 20)
                .await,
        );
        let leader = cluster.leader().await;
        let purged = eventually("a purge", || {
            let purged = cluster.raft(leader).status().snapshots.purged;
            (purged > last.map(LogIndex::next)).then_some(())
        });
        if tokio::time::timeout(PURGE_PAUSE, purged).await.is_ok() {
            return keys;
        }
    }
    panic!("the log was never purged: {:#?}", cluster.statuses());
}

/// Takes a follower away until its next entry is gone everywhere.
async fn left_behind(cluster: &mut Cluster) -> (NodeId, Vec<String>) {
    let mut keys = cluster.put_many("before", VALUE, 10).await;
    let leader = cluster.leader().await;
    let victim = cluster.followers(leader)[0];
    let last = cluster.raft(victim).status().last_log;
    cluster.crash(victim);
    keys.extend(write_until_purged(cluster, "away", last).await);
    (victim, keys)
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
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, mut keys) = left_behind(&mut cluster).await;
    cluster.restart(victim).await;
    keys.extend(cluster.put_many("load", VALUE, 100).await);
    cluster.assert_present(&keys).await;
    let status = cluster.raft(victim).status();
    assert_eq!(status.snapshots.installed, 1, "{:?}", status.snapshots);
    assert!(status.snapshots.received_bytes > 0);
    let leader = cluster.raft(cluster.leader().await).status();
    assert!(leader.snapshots.sent >= 1 && leader.snapshots.sent_bytes > 0);
    let observer = Arc::clone(&cluster.node(victim).observer);
    assert_eq!(observer.installed.lock().unwrap().len(), 1);
    // It continues as a full member, also after a power loss.
    cluster.crash(victim);
    cluster.restart(victim).await;
    keys.extend(cluster.put_many("after", VALUE, 10).await);
    cluster.assert_present(&keys).await;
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
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, keys) = left_behind(&mut cluster).await;
    // No entry follows the snapshot.
    cluster
        .network
        .lose(move |message| message.to == victim && message.class == PeerClass::Append);
    cluster.restart(victim).await;
    let leader = cluster.leader().await;
    let point = cluster.raft(leader).status().snapshots.purged.unwrap();
    let waited = cluster
        .raft(victim)
        .wait_applied(point, Duration::from_secs(30));
    waited.await.unwrap();
    cluster.network.heal();
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn log_held_for_a_transfer_is_purged_even_without_writes() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, keys) = left_behind(&mut cluster).await;
    let leader = cluster.leader().await;
    cluster.restart(victim).await;
    // These writes come after the snapshot.
    let written = cluster.put_many("held", VALUE, 100).await;
    cluster.settle().await;
    assert!(cluster.raft(victim).status().snapshots.installed > 0);
    let log_bytes = || cluster.raft(leader).status().snapshots.log_bytes;
    assert!(log_bytes() > 8 << 10, "nothing is held: {}", log_bytes());
    tokio::time::sleep(Duration::from_secs(75)).await;
    assert!(log_bytes() < 3 << 10, "still held: {}", log_bytes());
    cluster.assert_present(&[keys, written].concat()).await;
}

#[tokio::test(start_paused = true)]
async fn a_receiver_whose_disk_was_full_is_sent_the_snapshot_again() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, keys) = left_behind(&mut cluster).await;
    cluster.restart(victim).await;
    cluster.node(victim).faults.add(FaultRule {
        name: Some("*.sst".to_owned()),
        count: 3,
        ..FaultRule::once(Some(FaultOperation::Write), 1, Fault::Errno(ENOSPC))
    });
    cluster.wait_for_install(victim).await;
    cluster.assert_present(&keys).await;
    let status = cluster.raft(victim).status();
    let leader = cluster.raft(cluster.leader().await).status();
    assert!(
        leader.snapshots.sent_bytes > status.snapshots.received_bytes,
        "nothing was sent in vain"
    );
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_entries_continue_during_a_snapshot_transfer() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, mut keys) = left_behind(&mut cluster).await;
    let leader = cluster.leader().await;
    let term = cluster.raft(leader).status().term;
    // Every message of the transfer takes longer than an election.
    cluster.network.filter(|message| match message.class {
        PeerClass::Snapshot => Verdict::Delay(Duration::from_millis(700)),
        _ => Verdict::Pass,
    });
    cluster.restart(victim).await;
    keys.extend(cluster.put_many("load", VALUE, 100).await);
    let installed = eventually("an install", || {
        let status = cluster.raft(victim).status();
        (status.snapshots.installed > 0).then_some(status)
    });
    assert_eq!(
        installed.await.term,
        term,
        "the transfer cost the leader its leadership"
    );
    cluster.network.heal();
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn an_install_ends_the_preference_for_a_snapshot_that_the_node_was_sending() {
    let mut cluster = Cluster::start(minimal_retention(3)).await;
    let (victim, keys) = left_behind(&mut cluster).await;
    cluster.network.filter(|_| Verdict::Lose);
    cluster.restart(victim).await;
    // An interrupted transfer from the time when this node led.
    let shipping = Arc::clone(&cluster.raft(victim).inner.shipping);
    let (meta, pinned) = (
        openraft::SnapshotMeta::default(),
        kelp_state::testing::keyspace().pin(),
    );
    drop(shipping.start(cluster.followers(victim)[0], &meta, &pinned));
    assert!(shipping.resumable_snapshot().is_some());
    cluster.network.heal();
    cluster.assert_present(&keys).await;
    assert_eq!(cluster.raft(victim).status().snapshots.installed, 1);
    assert!(shipping.resumable_snapshot().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_of_committed_entries_is_acknowledged_only_when_they_are_durable() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let receiver = cluster.followers(leader)[0];
    cluster.pause(receiver, Part::Disk, true);
    cluster.put("key", "value").await;
    let status = || cluster.raft(receiver).status();
    let last = cluster.raft(leader).status().last_log;
    eventually("the commit", || (status().committed == last).then_some(())).await;

    let raft = cluster.raft(leader);
    raft.pin_applied_state(PURGE_PAUSE).await.unwrap();
    let Inner {
        links,
        shipping,
        executor,
        ..
    } = &*raft.inner;
    let pinned = crate::snapshot::pinned(&**executor, raft.inner.state.keyspace());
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
