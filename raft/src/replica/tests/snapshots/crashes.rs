//! Power loss on all nodes while a snapshot is received and installed.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kelp_seams::SeededRng;
use kelp_state::GroupId;
use kelp_state::testing::{SteppedDatabase, seed_count};
use kelp_storage::testing::MemFs;

use super::*;

type Disks = BTreeMap<NodeId, MemFs>;

/// Every nth crash point is tested, plus the first and the last.
const STRIDE: usize = 3;

/// The length of the isolated leader's tail: far more than the others write before they purge.
const TAIL: u64 = 600;

/// Why the receiver needs a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Receiver {
    /// It was offline.
    Away,
    /// It was an isolated leader with many unreplicated entries.
    FormerLeader,
}

/// Cuts the leader off, lets it fill its log, and writes elsewhere until its next entry is gone.
async fn overtaken(options: ClusterOptions) -> (Cluster, NodeId, Vec<String>) {
    let mut cluster = Cluster::start(options).await;
    let mut keys = cluster.put_many("before", VALUE, 10).await;
    let former = cluster.leader().await;
    cluster.settle().await;
    let last = cluster.status(former).last_log;
    cluster.network.cut_off(former);
    let raft = cluster.raft(former).clone();
    let vain = cluster.sub_batch(&[put("never", "committed")]);
    for _ in 0..TAIL {
        drop(propose(&raft, &vain).await.unwrap());
    }
    let end = last.map(|last| last.get() + TAIL);
    let has_tail = || raft.status().last_log.map(|tail| tail.get() + 1) >= end;
    until("a tail", has_tail).await;
    cluster.submit(&vain).await;
    keys.push("never".to_owned());
    keys.extend(write_until_purged(&mut cluster, "away", last).await);
    (cluster, former, keys)
}

/// All disks as a power cut at each sync of the receiver would leave them.
async fn disks_at_each_sync(seed: u64, receiver: Receiver) -> (Vec<Disks>, NodeId, Vec<String>) {
    let options = ClusterOptions {
        seed,
        ..minimal_retention(3)
    };
    let (mut cluster, victim, keys) = match receiver {
        Receiver::Away => left_behind(options).await,
        Receiver::FormerLeader => overtaken(options).await,
    };
    let crash_points = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&crash_points);
    let rng = SeededRng::new(seed);
    let nodes = cluster.members().into_keys();
    let others: Disks = nodes
        .filter(|node| *node != victim)
        .map(|node| (node, cluster.disk(node)))
        .collect();
    let take = move |disk: &MemFs| {
        let mut disks: Disks = others
            .iter()
            .map(|(node, disk)| (*node, disk.crash_clone(&rng)))
            .collect();
        disks.insert(victim, disk.crash_clone(&rng));
        taken.lock().unwrap().push(disks);
    };
    let take = Arc::new(take);
    let hook = Arc::clone(&take);
    cluster
        .disk(victim)
        .on_sync(Arc::new(move |_, disk| hook(disk)));
    match receiver {
        Receiver::Away => cluster.restart(victim).await,
        Receiver::FormerLeader => cluster.network.heal(),
    }
    cluster.wait_for_install(victim).await;
    if receiver == Receiver::FormerLeader {
        let covered = cluster.status(victim).snapshots.snapshot;
        assert!(
            covered.map(LogIndex::get) < Some(TAIL),
            "the tail is too short"
        );
    }
    cluster.settle().await;
    cluster.disk(victim).on_sync(Arc::new(|_, _| ()));
    take(&cluster.disk(victim));
    let crash_points = std::mem::take(&mut *crash_points.lock().unwrap());
    (crash_points, victim, keys)
}

/// The last applied entry of the flushed state on `disk`.
fn flushed_on(disk: &MemFs) -> Option<LogIndex> {
    let opened = SteppedDatabase::on(disk.kill_clone());
    let state = StateReader::open(&opened.database, GroupId::new(0)).unwrap();
    state.applied().unwrap()
}

async fn check(receiver: Receiver) {
    for seed in 0..u64::from(seed_count(3)) {
        let (crash_points, victim, keys) = disks_at_each_sync(seed, receiver).await;
        let states: BTreeSet<_> = crash_points
            .iter()
            .map(|disks| flushed_on(&disks[&victim]))
            .collect();
        assert!(
            states.len() > 1,
            "no crash point after the install: {states:?}"
        );
        let last = crash_points.len() - 1;
        for (point, disks) in crash_points.into_iter().enumerate() {
            if point % STRIDE != usize::try_from(seed).unwrap() % STRIDE && point != last {
                continue;
            }
            let mut cluster = Cluster::resume(minimal_retention(3), disks).await;
            cluster.skip_batches(keys.len());
            let mut keys = keys.clone();
            keys.extend(cluster.put_many("after", VALUE, 2).await);
            cluster.assert_present(&keys).await;
            for node in cluster.live() {
                cluster.crash(node);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_at_any_sync_of_an_install_leaves_a_group_that_recovers() {
    check(Receiver::Away).await;
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_while_a_divergent_tail_is_replaced_leaves_a_group_that_recovers() {
    check(Receiver::FormerLeader).await;
}
