//! The start of a new node whose state ends with `suspend`. Node 1 is the parent.

use kelp_seams::SteppedExecutor;
use kelp_state::shard::{FIRST_SHARD, Suspension};
use kelp_state::testing::position;
use kelp_state::{AppliedRecord, GroupId, MembershipPayload, MembershipRecord, MetaKey};
use kelp_storage::WriteBatch;
use kelp_storage::raft::{Log, LogEntry, LogNumber, LogPosition};

use super::start::empty_parts;
use super::*;
use crate::RaftParts;
use crate::base::payload;
use crate::base::type_config::{LogPayload, Vote};
use crate::log::vote_record;
use crate::testing::{member, planned_split, raft_options, stepping, vote};

const CHILD: GroupId = GroupId::new(1);

fn suspend() -> LogPosition {
    position(2, 1, 9)
}

/// The parent's state, with nodes 2 to 4 as the new nodes.
fn suspended_state() -> WriteBatch {
    let members = |first| (first..=4).map(|node| (NodeId::new(node), member(node)));
    let mut state = planned_split(1, 4);
    let parent = state.map.shards.get_mut(&FIRST_SHARD).unwrap();
    parent.split.as_mut().unwrap().members = members(2).collect();
    state.suspension = Some(Suspension {
        child: CHILD,
        index: suspend().index,
    });
    let payload = MembershipPayload {
        voters: vec![[FIRST].into()],
        members: members(1).collect(),
    };
    let membership = MembershipRecord {
        position: position(2, 1, 5),
        payload: payload.encode(),
    };
    let applied = AppliedRecord {
        position: suspend(),
        time: ReplicatedTime::default(),
    };
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::ShardState.to_bytes(), state.record());
    batch.put(MetaKey::Membership.to_bytes(), membership.encode());
    batch.put(MetaKey::Applied.to_bytes(), applied.encode());
    batch
}

/// Starts and stops `node` twice. The parent's leader had sent it committed entries up to `last`.
async fn converted(node: u16, last: LogPosition) -> (Log, MembershipRecord) {
    let (parts, executor) = empty_parts();
    convert(&parts, &executor, node, last).await
}

async fn convert(
    parts: &RaftParts,
    executor: &SteppedExecutor,
    node: u16,
    last: LogPosition,
) -> (Log, MembershipRecord) {
    let state = StateReader::open(&parts.database, FIRST_SHARD).unwrap();
    state.keyspace().write(suspended_state()).unwrap();
    let log = parts.database.log(LogNumber::new(0)).unwrap();
    log.discard_prefix(suspend()).unwrap();
    for index in suspend().index.get() + 1..=last.index.get() {
        let entry = LogEntry {
            index: LogIndex::new(index),
            term: last.term,
            payload: payload::encode(&LogPayload::Blank),
        };
        log.append(vec![entry], Box::new(drop)).unwrap();
    }
    log.put_committed(last).unwrap();
    let voted = vote_record::encode_in(FIRST_SHARD, &vote(last.term.term, 1, true));
    log.put_vote(&voted, Box::new(drop)).unwrap();
    executor.run_until_idle();

    for _ in 0..2 {
        let start = Raft::start(raft_options(node, 7), parts.clone());
        let raft = stepping(executor, start).await.unwrap();
        assert_eq!(raft.group(), CHILD);
        stepping(executor, raft.shutdown()).await;
        assert_eq!(raft.stopped().await, StopReason::Shutdown);
    }
    (log, state.view().membership().unwrap().unwrap())
}

#[tokio::test]
async fn the_log_and_its_committed_mark_go_back_to_suspend() {
    let (log, _) = converted(2, position(2, 1, 12)).await;
    assert_eq!((log.purged(), log.last()), (Some(suspend()), None));
    assert_eq!(log.committed(), Some(suspend()));
}

#[tokio::test]
async fn the_vote_passes_every_dropped_entry_so_that_no_peer_sees_a_rollback() {
    for last in [suspend(), position(2, 1, 12), position(6, 1, 12)] {
        let (log, _) = converted(2, last).await;
        let voted = vote_record::decode_with_shard(log.vote().unwrap()).unwrap();
        assert_eq!(voted, (CHILD, vote(last.term.term + 1, 2, false)));
    }
}

#[tokio::test]
async fn new_nodes_with_different_logs_begin_with_the_same_members_and_log_id() {
    for (node, last) in [(2, suspend()), (3, position(6, 1, 12))] {
        let (log, membership) = converted(node, last).await;
        assert_eq!(log.purged(), Some(suspend()));
        assert_eq!(membership.position, suspend());
        let payload = MembershipPayload::decode(&membership.payload).unwrap();
        assert_eq!(payload.voters, [[2, 3, 4].map(NodeId::new).into()]);
        assert!(!payload.members.contains_key(&FIRST));
    }
}

/// Whether node 4 elects itself as the only voter of the new child, if it starts with `stored`.
async fn elects_itself(stored: Vote) -> bool {
    let (parts, executor) = empty_parts();
    let (log, mut membership) = convert(&parts, &executor, 4, suspend()).await;
    let alone = MembershipPayload {
        voters: vec![[NodeId::new(4)].into()],
        members: [(NodeId::new(4), member(4))].into(),
    };
    membership.payload = alone.encode();
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::Membership.to_bytes(), membership.encode());
    let state = StateReader::open(&parts.database, FIRST_SHARD).unwrap();
    state.keyspace().write(batch).unwrap();
    let saved = vote_record::save(&log, CHILD, &stored);
    stepping(&executor, saved).await.unwrap();

    let start = Raft::start(raft_options(4, 7), parts.clone());
    let raft = stepping(&executor, start).await.unwrap();
    stepping(&executor, sleep(Duration::from_secs(5))).await;
    stepping(&executor, raft.shutdown()).await;
    log.last().is_some()
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_of_a_new_child_campaigns_unless_it_waits_for_a_leader() {
    assert!(elects_itself(vote(5, 4, false)).await);
    assert!(!elects_itself(vote(5, 3, true)).await);
}
