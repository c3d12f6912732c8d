//! Replication over links that are slow, silent or one-way.

use super::*;

#[tokio::test(start_paused = true)]
async fn append_requests_do_not_wait_for_the_replies_before_them() {
    const ONE_WAY: Duration = Duration::from_millis(50);
    const INTERVAL: Duration = Duration::from_millis(5);
    const COUNT: u32 = 40;
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let raft = cluster.raft(cluster.leader().await).clone();
    cluster.network.apply(Verdict::Delay(ONE_WAY), |message| {
        message.class == PeerClass::Append
    });
    let start = Instant::now();
    let mut proposals = Vec::new();
    for number in 0..COUNT {
        proposals.push(cluster.propose(&raft, "key", &number.to_string()).await);
        sleep(INTERVAL).await;
    }
    for proposal in proposals {
        proposal.await.unwrap();
    }
    let elapsed = start.elapsed();
    // One after the other they would take a round trip each, four seconds together.
    let pipelined = INTERVAL * COUNT + ONE_WAY * 4;
    assert!(
        elapsed < pipelined,
        "{elapsed:?} for {COUNT} entries, at most {pipelined:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_append_link_fell_silent_catches_up_once_it_is_back() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let (leader, deaf) = cluster.leader_and_follower().await;
    cluster
        .network
        .lose(move |message| message.class == PeerClass::Append && message.to == deaf);
    cluster.put_many("key", "value", 30).await;
    assert!(cluster.status(deaf).applied < cluster.status(leader).applied);
    assert_eq!(
        cluster.leader().await,
        leader,
        "heartbeats still came through"
    );
    cluster.network.heal();
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_connected_majority_elects_although_the_old_leader_still_reaches_one_of_it() {
    let mut cluster = Cluster::start(ClusterOptions::new(5)).await;
    cluster.put("before", "1").await;
    let former = cluster.leader().await;
    let others = cluster.followers(former);
    let (bridge, lonely) = (others[0], others[1]);
    cluster.network.lose(move |message| {
        let ends = [message.from, message.to];
        ends.contains(&lonely) || (ends.contains(&former) && !ends.contains(&bridge))
    });
    let leader = cluster.leader_other_than(Some(former)).await;
    let raft = cluster.raft(leader).clone();
    let outcome = cluster.propose(&raft, "key", "value").await.await;
    assert!(outcome.is_ok(), "{outcome:?}");
    cluster.network.heal();
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_hears_no_replies_is_replaced_whenever_its_last_write_began() {
    let timing = crate::Timing::default();
    for delay in (0..500).step_by(50).map(Duration::from_millis) {
        let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
        cluster.put("before", "1").await;
        let former = cluster.leader().await;
        let raft = cluster.raft(former).clone();
        cluster.network.lose(move |message| message.to == former);
        let start = Instant::now();
        sleep(delay).await;
        let _unanswered = cluster.propose(&raft, "key", "value").await;
        cluster.leader_other_than(Some(former)).await;
        // Its own lease ends, then that of the followers, and then they elect.
        let elapsed = start.elapsed();
        assert!(elapsed < timing.election_max * 3, "{delay:?}: {elapsed:?}");
        cluster.network.heal();
        cluster.assert_agreement().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_backlog_is_sent_in_bounded_pieces() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let (leader, late) = cluster.leader_and_follower().await;
    cluster.network.isolate(&[late]);
    let value = "v".repeat(700 << 10);
    cluster.put_many("key", &value, 12).await;
    let large = cluster
        .network
        .count(|message| message.bytes.len() >= 3 << 20);
    let last = cluster.status(leader).last_log;
    until("the late node catches up", || {
        cluster.status(late).applied >= last
    })
    .await;
    assert_eq!(large(), 0, "messages of 3 MiB or more");
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_apply_for_long_still_acknowledges_what_is_in_its_log() {
    // A few seconds of writes, each an entry of its own.
    const COUNT: u32 = 1_500;
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let others = cluster.followers(leader);
    cluster.network.cut_off(others[0]);
    cluster.pause(others[1], Part::Work, true);
    for number in 0..COUNT {
        cluster.put("key", &number.to_string()).await;
    }
    assert_eq!(cluster.leader().await, leader, "heartbeats are answered");
    cluster.pause(others[1], Part::Work, false);
    cluster.network.heal();
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn appends_and_heartbeats_are_no_change_of_the_status() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let (_, follower) = cluster.leader_and_follower().await;
    let changes = cluster.raft(follower).status_watch();
    let before = *changes.borrow();
    cluster.put("key", "value").await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(*changes.borrow(), before);
}
