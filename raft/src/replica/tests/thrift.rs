//! Followers that commits do not need.

use super::*;

/// Three nodes, and the follower whose messages take longer than those of the other.
async fn with_spare_follower() -> (Cluster, NodeId, Arc<AtomicU64>) {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let (_, spare) = cluster.leader_and_follower().await;
    let append_count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&append_count);
    cluster.network.filter(move |message| {
        if message.class != PeerClass::Append || !message.is_request(RaftKind::Append) {
            return Verdict::Pass;
        }
        counted.fetch_add(u64::from(message.to == spare), Ordering::Relaxed);
        Verdict::Delay(Duration::from_millis(if message.to == spare {
            6
        } else {
            1
        }))
    });
    // Until the demand has ended that the follower's first requests have made.
    let until = Instant::now() + Duration::from_millis(500);
    while Instant::now() < until {
        cluster.put("key", "value").await;
    }
    append_count.store(0, Ordering::Relaxed);
    (cluster, spare, append_count)
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_gets_steady_writes_in_steps() {
    let (mut cluster, _, append_count) = with_spare_follower().await;
    let keys = cluster.put_many("key", "value", 40).await;
    let count = append_count.load(Ordering::Relaxed);
    assert!((1..=25).contains(&count), "{count} appends");
    cluster.assert_present(&keys).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_reads_gets_each_entry_at_once() {
    let (mut cluster, spare, append_count) = with_spare_follower().await;
    let raft = cluster.raft(spare).clone();
    raft.read_index(Duration::from_secs(1)).await.unwrap();
    cluster.put_many("key", "value", 20).await;
    let count = append_count.load(Ordering::Relaxed);
    assert!(count >= 20, "{count} appends");
}

#[tokio::test(start_paused = true)]
async fn a_spare_follower_takes_over_when_the_other_stalls() {
    let (mut cluster, spare, _) = with_spare_follower().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers(leader);
    let other = followers.into_iter().find(|node| *node != spare).unwrap();
    cluster.pause(other, Part::Disk, true);
    for _ in 0..10 {
        let begun = Instant::now();
        cluster.put("key", "value").await;
        assert!(begun.elapsed() <= Duration::from_millis(20));
    }
    cluster.pause(other, Part::Disk, false);
}
