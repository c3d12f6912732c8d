//! A rebuilt node that receives the membership in which it was the only voter.

use std::collections::BTreeMap;

use kelp_state::GroupId;
use kelp_storage::MemFs;
use openraft::raft::AppendEntriesRequest;

use super::*;
use crate::base::type_config::{LogId, LogPayload, MemberNode, Membership, RaftEntry, TypeConfig};
use crate::testing::{log_id, member, vote};

/// Appends an entry as node 2, the leader of term 5.
async fn append(cluster: &Cluster, prev_log_id: Option<LogId>, log_id: LogId, payload: LogPayload) {
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: vote(5, 2, true),
        prev_log_id,
        entries: vec![RaftEntry { log_id, payload }],
        leader_commit: None,
    };
    let request = message::encode_request(RaftKind::Append, GroupId::new(0), &request);
    let handler = cluster.raft(FIRST).handler();
    handler
        .handle(NodeId::new(2), PeerClass::Control, request)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn it_does_not_elect_itself_before_it_has_an_entry_of_its_leader() {
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    cluster.crash(FIRST);
    cluster.replace_disk(FIRST, MemFs::new());
    cluster.restart(FIRST).await;
    let nodes = BTreeMap::from([(1, MemberNode::from(member(1)))]);
    let alone = Membership::new(vec![[1].into()], nodes).unwrap();
    append(
        &cluster,
        None,
        log_id(0, 1, 0),
        LogPayload::Membership(alone),
    )
    .await;
    for _ in 0..2 {
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.status(FIRST).term.get(), 5);
        cluster.power_cycle(FIRST).await;
    }
    // This shows that the membership still holds.
    append(
        &cluster,
        Some(log_id(0, 1, 0)),
        log_id(5, 2, 1),
        LogPayload::Blank,
    )
    .await;
    assert_eq!(cluster.leader().await, FIRST);
}
