//! Leader confirmation for reads.

use std::sync::atomic::AtomicBool;

use futures_util::future::join_all;

use super::*;
use crate::base::type_config::Vote;
use crate::rpc::message::ReadIndexReply;

const DEADLINE: Duration = Duration::from_secs(1);

/// A linearizable read of "key" on `node`; `None` if it fails.
async fn read(cluster: &Cluster, node: NodeId) -> Option<Bytes> {
    let raft = cluster.raft(node);
    let point = raft.read_index(DEADLINE).await.ok()?;
    raft.wait_applied(point.index, DEADLINE).await.ok()?;
    cluster.read(node, "key")
}

/// Counts confirmation requests from now on.
fn count_confirm_requests(cluster: &Cluster) -> impl Fn() -> usize + use<> {
    cluster
        .network
        .count(|message| message.is_request(RaftKind::Confirm))
}

/// A follower's replies to two appends take 1.7 s, by which time it follows a new leader. No other
/// message reaches the old leader.
#[tokio::test(start_paused = true)]
async fn replies_to_appends_from_before_a_read_do_not_confirm_it() {
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("key", "old").await;
    cluster.settle().await;
    let (former, witness) = cluster.leader_and_follower().await;
    let is_cut_off = Arc::new(AtomicBool::new(false));
    let cut = Arc::clone(&is_cut_off);
    let mut late = 0;
    cluster.network.filter(move |message| {
        let is_append = message.class == PeerClass::Append;
        let is_elsewhere = message.from != former && message.to != former;
        let is_cut_off = cut.load(Ordering::Relaxed);
        if is_elsewhere || (message.from == former && is_append && !is_cut_off) {
            Verdict::Pass
        } else if message.from == witness && is_append && late < 2 {
            late += 1;
            Verdict::Delay(Duration::from_millis(1_650 + 50 * late))
        } else {
            Verdict::Lose
        }
    });
    // Large ones, since a leader waits longer for the replies to them.
    let large = "v".repeat(1 << 20);
    let raft = cluster.raft(former).clone();
    let sent = Instant::now();
    let mut proposals = Vec::new();
    for key in ["first", "second"] {
        proposals.push(cluster.propose(&raft, key, &large).await);
        sleep(Duration::from_millis(10)).await;
    }
    is_cut_off.store(true, Ordering::Relaxed);
    cluster.leader_other_than(Some(former)).await;
    cluster.put("key", "new").await;
    assert!(
        sent.elapsed() < Duration::from_millis(1_650),
        "the replies came too early"
    );
    while sent.elapsed() < Duration::from_millis(2_500) {
        if let Some(found) = read(&cluster, former).await {
            assert_eq!(found, "new", "after {:?}", sent.elapsed());
        }
        sleep(Duration::from_millis(5)).await;
    }
    cluster.network.heal();
    cluster.settle().await;
    assert_eq!(read(&cluster, former).await.unwrap(), "new");
}

/// Both followers' disks repeatedly stall for half a second while entries arrive.
#[tokio::test(start_paused = true)]
async fn reads_continue_while_follower_disks_stall() {
    const READ_TIME_MAX: Duration = Duration::from_millis(20);
    let mut cluster = Cluster::start(ClusterOptions::new(3)).await;
    cluster.put("key", "value").await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let raft = cluster.raft(leader).clone();
    for stall in 0..4 {
        for paused in [true, false] {
            for follower in cluster.followers(leader) {
                cluster.pause(follower, Part::Disk, paused);
            }
            for number in 0..20 {
                let _outcome = cluster.propose(&raft, "other", &number.to_string()).await;
                let asked = Instant::now();
                let found = read(&cluster, leader).await;
                let took = asked.elapsed();
                assert!(
                    found.is_some() && took <= READ_TIME_MAX,
                    "read {number} of stall {stall}, disks paused {paused}: {found:?} after {took:?}"
                );
                sleep(Duration::from_millis(25)).await;
            }
        }
    }
    assert_eq!(cluster.leader().await, leader);
}

#[tokio::test(start_paused = true)]
async fn reads_on_the_leader_share_a_round() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let raft = cluster.raft(cluster.leader().await);
    let questions = count_confirm_requests(&cluster);
    let reads = join_all((0..100).map(|_| raft.read_index(DEADLINE))).await;
    assert!(reads.iter().all(Result::is_ok));
    let count = questions();
    // The first read may have begun a round of its own.
    assert!((1..=3).contains(&count), "{count} questions");
}

#[tokio::test(start_paused = true)]
async fn a_follower_needs_no_round_if_it_is_a_majority_with_the_leader() {
    for (voter_count, needs_round) in [(3, false), (5, true)] {
        let cluster = Cluster::start(ClusterOptions::new(voter_count)).await;
        let (_, follower) = cluster.leader_and_follower().await;
        let questions = count_confirm_requests(&cluster);
        cluster.raft(follower).read_index(DEADLINE).await.unwrap();
        assert_eq!(questions() > 0, needs_round, "{voter_count} voters");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_with_a_later_vote_or_none_needs_a_round() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    let raft = cluster.raft(leader);
    let later = Vote::new(raft.status().term.get() + 1, raft_node(follower));
    for vote in [Some(later), None] {
        let questions = count_confirm_requests(&cluster);
        raft.inner.reads.answer_peer(follower, vote).await;
        assert!(questions() > 0, "{vote:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_asks_one_voter_and_turns_to_the_other_if_that_is_silent() {
    let cluster = Cluster::start(ClusterOptions::new(3)).await;
    let leader = cluster.leader().await;
    let raft = cluster.raft(leader);
    for silent in cluster.followers(leader) {
        cluster.network.isolate(&[silent]);
        raft.read_index(Duration::from_millis(20)).await.unwrap();
        let questions = count_confirm_requests(&cluster);
        for _ in 0..10 {
            raft.read_index(DEADLINE).await.unwrap();
        }
        assert_eq!(questions(), 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_on_a_follower_does_not_wait_for_a_notice() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let (_, follower) = cluster.leader_and_follower().await;
    // Only appends with this entry arrive, so no heartbeat or notice can bring its commit.
    cluster.network.lose(move |message| {
        let has_entry = message.bytes.windows(6).any(|bytes| bytes == b"marked");
        message.to == follower && message.is_request(RaftKind::Append) && !has_entry
    });
    cluster.put("key", "marked").await;
    assert_eq!(read(&cluster, follower).await.unwrap(), "marked");
}

#[tokio::test(start_paused = true)]
async fn the_reply_to_a_read_names_only_a_commit_of_the_askers_leader() {
    let cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let (leader, follower) = cluster.leader_and_follower().await;
    let raft = cluster.raft(leader);
    let (term, node) = (raft.status().term.get(), raft_node(leader));
    for (vote, names_commit) in [
        (Some(Vote::new_committed(term, node)), true),
        (Some(Vote::new(term, node)), false),
        (Some(Vote::new_committed(term - 1, node)), false),
        (None, false),
    ] {
        let reply = raft.inner.reads.answer_peer(follower, vote).await;
        let ReadIndexReply::Point(_, committed) = reply else {
            panic!("{reply:?}");
        };
        assert_eq!(committed.is_some(), names_commit, "{vote:?}");
    }
}
