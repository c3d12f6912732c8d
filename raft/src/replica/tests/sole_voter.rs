//! Reads without a round. The simulator's scenario `sole-voter` covers voters that join and leave.

use super::*;
use crate::replica::member_change::{MemberChange, MemberChanged, MemberError};
use crate::testing::member;

const DEADLINE: Duration = Duration::from_secs(5);

pub(super) async fn add_learner(raft: &Raft) -> Result<MemberChanged, MemberError> {
    let member = Member {
        voter: false,
        stays_learner: true,
        ..member(2)
    };
    raft.change_members(MemberChange::Add { node: None, member }, None, DEADLINE)
        .await
}

#[tokio::test(start_paused = true)]
async fn only_a_running_sole_voter_reads_without_a_round() {
    for node_count in [1, 2, 3] {
        let mut cluster = Cluster::start(ClusterOptions::new(node_count)).await;
        let raft = cluster.raft(cluster.leader().await).clone();
        raft.read_index(DEADLINE).await.unwrap();
        cluster.put("key", "value").await;
        let is_found = raft
            .view_alone()
            .map(|view| view.get(0, b"key").unwrap().is_some());
        assert_eq!(is_found, (node_count == 1).then_some(true));
        raft.shutdown().await;
        assert!(raft.view_alone().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_needs_a_round_while_its_learner_is_ahead() {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    let raft = cluster.raft(FIRST).clone();
    cluster.join(NodeId::new(2)).await;
    let learner = add_learner(&raft).await.unwrap().node;
    raft.read_index(DEADLINE).await.unwrap();
    let next = cluster.put("key", "old").await.index.next();
    assert!(raft.view_alone().is_some());

    cluster.pause(FIRST, Part::Work, true);
    let proposal = cluster.propose(&raft, "key", "new").await;
    let ahead = cluster.raft(learner);
    ahead.wait_applied(next, DEADLINE).await.unwrap();
    assert_eq!(cluster.read(FIRST, "key").unwrap(), "old");
    assert!(raft.view_alone().is_none());

    cluster.pause(FIRST, Part::Work, false);
    proposal.await.unwrap();
    assert!(raft.view_alone().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_membership_entry_ends_the_reads_without_a_round() {
    let cluster = Cluster::start(ClusterOptions::new(1)).await;
    let raft = cluster.raft(cluster.leader().await);
    raft.read_index(DEADLINE).await.unwrap();
    assert!(raft.view_alone().is_some());
    add_learner(raft).await.unwrap();
    assert_eq!(
        raft.inspect().applied,
        raft.inspect().last.map(|last| last.index)
    );
    assert!(raft.view_alone().is_none());
}
