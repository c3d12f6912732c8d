//! Reads, stamps, roles and identity.

use std::assert_matches;

use futures_util::future::join_all;

use super::*;

const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::test(start_paused = true)]
async fn a_linearizable_read_on_any_node_sees_every_acknowledged_write() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    for number in 0..20 {
        let value = number.to_string();
        cluster.put("key", &value).await;
        for node in cluster.live() {
            let raft = cluster.raft(node);
            let point = raft.read_index(DEADLINE).await.unwrap();
            raft.wait_applied(point.index, DEADLINE).await.unwrap();
            let read = cluster.read(node, "key");
            assert_eq!(read.as_deref(), Some(value.as_bytes()), "on node {node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_cut_off_gives_no_read_point() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("key", "old").await;
    let former = cluster.leader().await;
    cluster.network.isolate(&[former]);
    let stale = cluster.raft(former).clone();
    let read = stale.read_index(DEADLINE);
    let error = read.await.unwrap_err();
    assert_matches!(error, ReadError::NoQuorum | ReadError::NoLeader { .. });
    let leader = cluster.leader_other_than(Some(former)).await;
    cluster.raft(leader).read_index(DEADLINE).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reads_on_a_follower_share_a_request() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let (_, follower) = cluster.leader_and_follower().await;
    let questions = cluster
        .network
        .count(move |message| message.from == follower && message.is_request(RaftKind::ReadIndex));
    let raft = cluster.raft(follower);
    let reads = join_all((0..100).map(|_| raft.read_index(DEADLINE))).await;
    assert!(reads.iter().all(Result::is_ok));
    let count = questions();
    assert!(
        (1..=2).contains(&count),
        "{count} questions for 100 reads at once"
    );
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_no_longer_than_its_deadline() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let (_, follower) = cluster.leader_and_follower().await;
    cluster.network.isolate(&[follower]);
    let raft = cluster.raft(follower);
    let start = Instant::now();
    let deadline = Duration::from_millis(30);
    assert_eq!(raft.read_index(deadline).await, Err(ReadError::Timeout));
    assert!(start.elapsed() < deadline + Duration::from_millis(5));
    let far = LogIndex::new(1_000_000);
    let waited = raft.wait_applied(far, deadline).await;
    assert_eq!(waited, Err(ReadError::Timeout));
}

#[tokio::test(start_paused = true)]
async fn a_single_voter_leads_reads_and_writes_alone() {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    let outcome = cluster.put("key", "value").await;
    let raft = cluster.raft(FIRST);
    let point = raft.read_index(DEADLINE).await.unwrap();
    assert!(point.index >= outcome.index);
    assert!(raft.now_stamp() > StampMillis::new(0));
}

#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_to_the_target() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("key", "value").await;
    let (leader, target) = cluster.leader_and_follower().await;
    let mut status_changes = cluster.raft(target).status_watch();
    status_changes.mark_unchanged();
    let refused = cluster.raft(target).transfer_leader(leader).await;
    let known = Some(leader);
    assert_eq!(refused, Err(RaftError::NotLeader { leader: known }));
    cluster.raft(leader).transfer_leader(target).await.unwrap();
    assert_eq!(cluster.leader_other_than(Some(leader)).await, target);
    assert!(status_changes.has_changed().unwrap());
    cluster.put("key", "other").await;
    cluster.assert_agreement().await;
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_writes_again_after_a_transfer_that_nobody_takes() {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    let raft = cluster.raft(cluster.leader().await).clone();
    let term = raft.status().term;
    // As if the target had been removed right after `transfer_leader` checked it.
    let started = raft.start_transfer(NodeId::new(2));
    started.await.unwrap();
    let written = tokio::time::timeout(Duration::from_secs(10), cluster.put("key", "value"));
    written.await.unwrap();
    assert!(raft.status().term > term);
}

#[tokio::test(start_paused = true)]
async fn contact_with_the_leader_is_measured() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("key", "value").await;
    let leader = cluster.leader().await;
    sleep(Duration::from_millis(500)).await;
    for status in cluster.statuses() {
        let contact = status.leader_contact.unwrap();
        assert!(contact < Duration::from_millis(200), "{status:?}");
    }
    let replication = cluster.status(leader).replication;
    assert_eq!(replication.len(), 2);
    let last = cluster.status(leader).last_log;
    assert!(replication.values().all(|matched| *matched == last));
}

#[tokio::test(start_paused = true)]
async fn a_group_is_initialized_once() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let members = cluster.members();
    for node in cluster.live() {
        let again = cluster.raft(node).initialize(members.clone()).await;
        assert_eq!(again, Err(RaftError::AlreadyInitialized));
    }
    let node = NodeId::new(2);
    cluster.power_cycle(node).await;
    let again = cluster.raft(node).initialize(members).await;
    assert_eq!(again, Err(RaftError::AlreadyInitialized));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_does_not_raise_the_term() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let term = cluster.status(leader).term;
    let lonely = cluster.followers(leader)[0];
    cluster.network.isolate(&[lonely]);
    sleep(Duration::from_secs(10)).await;
    cluster.network.heal();
    cluster.put("key", "value").await;
    cluster.settle().await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.status(leader).term, term);
}

#[tokio::test(start_paused = true)]
async fn a_pin_beside_writes_flushes_once() {
    let mut cluster = Cluster::settled(ClusterOptions::new(1)).await;
    cluster.put("key", "before").await;
    let (raft, database) = (
        cluster.raft(FIRST).clone(),
        cluster.node(FIRST).database.clone(),
    );
    let flushes = database.metrics().flushes;

    let pin = tokio::spawn(async move { raft.pin_state(DEADLINE).await.is_ok() });
    while !pin.is_finished() {
        cluster.put("key", "beside").await;
        sleep(Duration::from_millis(2)).await;
    }

    assert!(pin.await.unwrap());
    sleep(Duration::from_millis(100)).await;
    assert_eq!(database.metrics().flushes, flushes + 1);
}
