//! Followers that commit by themselves.

use std::sync::atomic::AtomicUsize;

use super::*;

const ONE_WAY: Duration = Duration::from_millis(10);
const DEADLINE: Duration = Duration::from_secs(1);

/// Delays each message by `one_way`, until the quick round trips before no longer count.
/// Returns the count of sync notices.
async fn delay_all(cluster: &Cluster, one_way: Duration) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);
    cluster.network.filter(move |message| {
        let is_notice = message.is_request(RaftKind::SyncNotice);
        counted.fetch_add(usize::from(is_notice), Ordering::Relaxed);
        if one_way.is_zero() {
            Verdict::Pass
        } else {
            Verdict::Delay(one_way)
        }
    });
    sleep(Duration::from_secs(16)).await;
    count
}

/// Proposes a write as if `follower` had forwarded it.
async fn forward(cluster: &mut Cluster, follower: NodeId, value: &str) -> Proposal {
    cluster.raft(follower).note_forwarding();
    sleep(ONE_WAY).await;
    let leader = cluster.raft(cluster.leader().await).clone();
    cluster.propose(&leader, "key", value).await
}

#[tokio::test(start_paused = true)]
async fn a_far_follower_applies_before_its_leader_knows_of_the_commit() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    delay_all(&cluster, ONE_WAY).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    let _outcome = forward(&mut cluster, follower, "new").await;
    sleep(ONE_WAY * 3 / 2).await;
    assert_eq!(cluster.read(follower, "key").unwrap(), "new");
    assert_eq!(cluster.read(leader, "key"), None);
    let point = cluster.raft(leader).read_index(DEADLINE).await.unwrap();
    assert_eq!(Some(point.index), cluster.raft(follower).last_applied());
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_no_sync_notice_if_it_is_near_or_no_majority_with_the_leader() {
    for (voter_count, one_way, expected) in
        [(3, ONE_WAY, 1), (3, Duration::ZERO, 0), (5, ONE_WAY, 0)]
    {
        let mut cluster = Cluster::settled(ClusterOptions::new(voter_count)).await;
        let count = delay_all(&cluster, one_way).await;
        let (_, follower) = cluster.leader_and_follower().await;
        forward(&mut cluster, follower, "new").await.await.unwrap();
        let count = count.load(Ordering::Relaxed);
        assert_eq!(count, expected, "{voter_count} voters, {one_way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_commits_nothing_that_it_has_not_synced() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let count = delay_all(&cluster, ONE_WAY).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    for follower in cluster.followers(leader) {
        cluster.pause(follower, Part::Disk, true);
    }
    let _outcome = forward(&mut cluster, follower, "new").await;
    sleep(ONE_WAY * 5).await;
    assert_eq!(count.load(Ordering::Relaxed), 1);
    let committed = |node| cluster.raft(node).inner.reads.leader_cache.committed();
    assert_eq!(committed(follower), committed(leader));
}

#[tokio::test(start_paused = true)]
async fn a_read_does_not_wait_for_an_entry_that_the_followers_have_declined() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    delay_all(&cluster, ONE_WAY).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    for follower in cluster.followers(leader) {
        cluster.pause(follower, Part::Disk, true);
    }
    let _outcome = forward(&mut cluster, follower, "new").await;
    sleep(ONE_WAY / 2).await;
    let raft = cluster.raft(leader);
    let (announced, applied) =
        tokio::join!(raft.read_index(DEADLINE), raft.applied_read_index(DEADLINE));
    assert_eq!(applied.unwrap().index.next(), announced.unwrap().index);
}

#[tokio::test(start_paused = true)]
async fn the_leader_itself_checks_that_a_follower_is_a_majority_with_it() {
    let mut cluster = Cluster::settled(ClusterOptions::new(5)).await;
    let count = delay_all(&cluster, ONE_WAY).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    let demands = &cluster.raft(leader).inner.server.demands;
    demands.note(follower, message::Notices::CommitsAndSyncs);
    cluster.put("key", "new").await;
    assert_eq!(count.load(Ordering::Relaxed), 0);
}
