//! A rebuilt node that receives the membership in which it was the only voter, and a real only voter.

use std::collections::BTreeMap;
use std::path::Path;

use kelp_state::GroupId;
use kelp_storage::seams::Vfs;
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Seams};
use openraft::raft::AppendEntriesRequest;

use super::*;
use crate::base::type_config::{LogId, LogPayload, MemberNode, Membership, RaftEntry, TypeConfig};
use crate::rpc::message::Candidacy;
use crate::testing::{log_id, member, vote};

const GROUP: GroupId = GroupId::new(0);

/// Appends an entry as node 2, the leader of `term`.
async fn append(
    cluster: &Cluster,
    term: u64,
    prev_log_id: Option<LogId>,
    log_id: LogId,
    payload: LogPayload,
) {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: vote(term, 2, true),
        prev_log_id,
        entries: vec![RaftEntry { log_id, payload }],
        leader_commit: None,
    };
    send(
        cluster,
        message::encode_request(RaftKind::Append, GROUP, &request),
    )
    .await;
}

/// Gets the vote for node 2 in the next term.
async fn campaign(cluster: &Cluster) {
    let term = cluster.status(FIRST).term.get() + 1;
    let request = Candidacy {
        vote: vote(term, 2, false),
        last_log_id: Some(log_id(term - 1, 2, 100)),
        is_transfer: true,
    };
    send(
        cluster,
        message::encode_request(RaftKind::Vote, GROUP, &request),
    )
    .await;
    let stored = cluster.raft(FIRST).disk_end().vote.unwrap();
    assert_eq!((stored.term, stored.leader), (term, 2));
}

async fn send(cluster: &Cluster, request: Bytes) {
    let handler = cluster.raft(FIRST).handler();
    let answer = handler.handle(NodeId::new(2), PeerClass::Control, request);
    answer.await.unwrap();
}

/// Node 1 on an empty disk, with the first entry from the leader of term 5.
async fn rebuilt() -> Cluster {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    cluster.crash(FIRST);
    cluster.replace_disk(FIRST, MemFs::new());
    cluster.restart(FIRST).await;
    let nodes = BTreeMap::from([(1, MemberNode::from(member(1)))]);
    let alone = LogPayload::Membership(Membership::new(vec![[1].into()], nodes).unwrap());
    append(&cluster, 5, None, log_id(0, 1, 0), alone).await;
    cluster
}

/// The node stays in `term` across restarts, and leads once it has an entry of that term.
async fn assert_held_until_an_entry_of(cluster: &mut Cluster, term: u64) {
    for _ in 0..3 {
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.status(FIRST).term.get(), term);
        cluster.power_cycle(FIRST).await;
    }
    let (first, second) = (log_id(0, 1, 0), log_id(term, 2, 1));
    append(cluster, term, Some(first), second, LogPayload::Blank).await;
    assert_eq!(cluster.leader().await, FIRST);
}

async fn assert_leads_after_a_vote_and_a_restart(cluster: &mut Cluster) {
    campaign(cluster).await;
    cluster.power_cycle(FIRST).await;
    assert_eq!(cluster.leader().await, FIRST);
}

#[tokio::test(start_paused = true)]
async fn it_does_not_elect_itself_before_it_has_an_entry_of_its_leader() {
    assert_held_until_an_entry_of(&mut rebuilt().await, 5).await;
}

#[tokio::test(start_paused = true)]
async fn the_hold_outlives_a_granted_vote_and_a_restart() {
    let mut cluster = rebuilt().await;
    for _ in 0..2 {
        campaign(&cluster).await;
        cluster.power_cycle(FIRST).await;
    }
    assert_held_until_an_entry_of(&mut cluster, 7).await;
    assert_leads_after_a_vote_and_a_restart(&mut cluster).await;
}

/// The candidate may have a membership that a power cut has taken from the only voter.
#[tokio::test(start_paused = true)]
async fn the_only_voter_does_not_wait_for_a_candidate_that_never_wins() {
    let mut cluster = Cluster::settled(ClusterOptions::new(1)).await;
    assert_leads_after_a_vote_and_a_restart(&mut cluster).await;
}

/// A power cut can come between a vote and the removal of the marker.
#[tokio::test(start_paused = true)]
async fn a_start_removes_a_marker_that_the_stored_vote_does_not_need() {
    let mut cluster = rebuilt().await;
    cluster.crash(FIRST);
    let (disk, marker) = (cluster.disk(FIRST), Path::new("/data/ELECTION_HOLD.0"));
    disk.create(marker).unwrap();
    cluster.restart(FIRST).await;
    assert!(!disk.exists(marker).unwrap());
    assert_held_until_an_entry_of(&mut cluster, 5).await;
}

/// A recovery blocks, so its database needs real threads.
fn recover(disk: MemFs) {
    let seams = Seams {
        vfs: Arc::new(disk),
        ..Seams::system().unwrap()
    };
    let database = Database::open(Path::new("/data"), DatabaseOptions::for_tests(), seams).unwrap();
    let survivor = crate::survivor(&database, GROUP).unwrap();
    crate::recover(&database, GROUP, &survivor).unwrap();
    database.close().unwrap();
}

#[tokio::test(start_paused = true)]
async fn recovery_ends_the_wait_of_an_only_voter_for_a_lost_leader() {
    let mut cluster = Cluster::settled(ClusterOptions::new(1)).await;
    cluster.put("key", "value").await;
    let database = cluster.node(FIRST).database.clone();
    let refused = crate::survivor(&database, GROUP);
    assert!(matches!(refused, Err(crate::RecoverError::Alone(FIRST))));
    // The node takes the vote, and lacks the entry before this one.
    let (missing, next) = (log_id(5, 2, 100), log_id(5, 2, 101));
    append(&cluster, 5, Some(missing), next, LogPayload::Blank).await;
    cluster.power_cycle(FIRST).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.status(FIRST).term.get(), 5);

    cluster.crash(FIRST);
    recover(cluster.disk(FIRST));
    cluster.restart(FIRST).await;
    assert_eq!(cluster.leader().await, FIRST);
    cluster.put("next", "value").await;
    assert_eq!(cluster.read(FIRST, "key").unwrap(), "value");
}
