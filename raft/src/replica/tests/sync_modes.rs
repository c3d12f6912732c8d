//! What a relaxed sync mode may lose, and what it may not.

use kelp_state::{EntryBuilder, Watched};
use kelp_storage::DatabaseOptions;

use super::sole_voter::add_learner;
use super::*;
use crate::log::sync_mode::{SYNCED_EVERY, SyncMode, SyncModeError};

/// One node, whose files and memtables are so large that they cause no sync.
async fn start(mode: SyncMode) -> Cluster {
    let mut options = ClusterOptions::new(1);
    options.database = DatabaseOptions {
        wal_file_bytes: 4 << 20,
        ..DatabaseOptions::default()
    };
    let cluster = Cluster::start(options).await;
    cluster.raft(FIRST).set_sync_mode(mode).await.unwrap();
    cluster
}

fn is_synced(cluster: &Cluster) -> bool {
    let seen = cluster.raft(FIRST).inspect();
    seen.durable == seen.last
}

#[tokio::test(start_paused = true)]
async fn each_mode_syncs_when_it_says() {
    for (mode, expected) in [
        (SyncMode::Always, [true, true]),
        (SyncMode::EverySecond, [false, true]),
        (SyncMode::No, [false, false]),
    ] {
        let mut cluster = start(mode).await;
        cluster.put("key", "value").await;
        let at_reply = is_synced(&cluster);
        sleep(Duration::from_millis(1_010)).await;
        assert_eq!([at_reply, is_synced(&cluster)], expected, "{mode}");
        let raft = cluster.raft(FIRST);
        raft.set_sync_mode(SyncMode::Always).await.unwrap();
        assert!(is_synced(&cluster));
    }
}

#[tokio::test(start_paused = true)]
async fn revisions_after_a_power_cut_are_above_those_of_lost_writes() {
    let mut cluster = start(SyncMode::No).await;
    for number in 0..100 {
        cluster.put("key", &number.to_string()).await;
    }
    let issued = cluster.raft(FIRST).state().view().revision().unwrap();
    cluster.power_cycle(FIRST).await;
    let kept = cluster.read(FIRST, "key");
    assert_ne!(kept, Some(Bytes::from("99")), "nothing was lost");
    let raft = cluster.raft(cluster.leader().await);
    assert!(raft.state().view().revision().unwrap() > issued);
    let watched = Watched {
        database: 0,
        key: Bytes::new(),
        is_prefix: true,
    };
    assert!(raft.changes().read(&watched, issued, 1).is_err());

    // The mode is `Always` again, so another start skips no indexes.
    cluster.power_cycle(FIRST).await;
    assert!(cluster.raft(FIRST).inspect().applied < Some(LogIndex::new(SYNCED_EVERY + 10)));
}

#[tokio::test(start_paused = true)]
async fn the_entry_that_bounds_the_lost_indexes_is_synced() {
    let cluster = start(SyncMode::No).await;
    let raft = cluster.raft(FIRST);
    let mut last = None;
    for _ in raft.inspect().last.unwrap().index.get() + 1..SYNCED_EVERY {
        last = Some(raft.propose_built(EntryBuilder::new()).await.unwrap());
    }
    last.unwrap().await.unwrap();
    let bound = raft.propose_built(EntryBuilder::new()).await.unwrap();
    assert_eq!(bound.await.unwrap().index.get(), SYNCED_EVERY);
    assert!(is_synced(&cluster));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_loses_nothing_and_skips_no_indexes() {
    let mut cluster = start(SyncMode::No).await;
    cluster.put("key", "value").await;
    cluster.raft(FIRST).shutdown().await;
    cluster.power_cycle(FIRST).await;
    assert!(cluster.put("other", "value").await.index.get() < 10);
    assert_eq!(cluster.read(FIRST, "key").unwrap(), "value");
}

#[tokio::test(start_paused = true)]
async fn a_relaxed_mode_and_a_second_member_exclude_each_other() {
    let mut cluster = start(SyncMode::EverySecond).await;
    let raft = cluster.raft(FIRST);
    let refusal = add_learner(raft).await.unwrap_err().to_string();
    assert!(refusal.contains("the sync mode is everysec"), "{refusal}");
    raft.set_sync_mode(SyncMode::Always).await.unwrap();
    add_learner(raft).await.unwrap();
    let refused = raft.set_sync_mode(SyncMode::No).await;
    assert!(matches!(refused, Err(SyncModeError::NotAlone)));

    // A marker that an older release left behind must not change a replicated log.
    raft.inner.sync.set(SyncMode::No).await.unwrap();
    cluster.power_cycle(FIRST).await;
    assert!(cluster.put("key", "value").await.index.get() < 10);
}
