//! Starting, stopping and failing.

use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_seams::SteppedExecutor;
use kelp_state::testing::{self, SteppedDatabase, position};
use kelp_state::{AppliedRecord, ClusterId, GroupId, MetaKey};
use kelp_storage::WriteBatch;
use kelp_storage::raft::{EntryTerm, LogEntry, LogNumber};
use kelp_storage::testing::{Fault, FaultOperation, FaultRule, MemFs};
use openraft::raft::{AppendEntriesRequest, VoteRequest};

use super::*;
use crate::base::codec::Codec;
use crate::base::error::{ProposeError, StartError};
use crate::base::payload;
use crate::base::type_config::{LogPayload, RaftEntry, TypeConfig, empty_append};
use crate::replica::options::{FixedOptions, RaftParts, raft_config};
use crate::rpc::bus::{BusError, PeerBus, PeerClass};
use crate::testing::{LocalNetwork, Recorder, log_id, raft_options, stepping, vote};

/// Parts of a replica whose jobs run only when the executor is stepped.
pub(super) fn empty_parts() -> (RaftParts, Arc<SteppedExecutor>) {
    let opened = SteppedDatabase::on(MemFs::new());
    let parts = RaftParts {
        database: opened.database,
        seams: opened.seams,
        // No other node is attached to this network.
        bus: LocalNetwork::default().bus(FIRST),
        observer: Arc::new(Recorder::default()),
    };
    (parts, opened.executor)
}

/// Starts node 1 of cluster 7.
async fn start(parts: RaftParts) -> Result<Raft, StartError> {
    Raft::start(raft_options(1, 7), parts).await
}

/// An empty replica of node 1 that has no peers.
async fn start_empty() -> (Raft, Arc<SteppedExecutor>) {
    let (parts, executor) = empty_parts();
    let raft = start(parts).await.unwrap();
    (raft, executor)
}

#[tokio::test(start_paused = true)]
async fn the_status_has_the_members_and_the_log_as_soon_as_a_replica_has_started() {
    let mut cluster = Cluster::settled(ClusterOptions::new(3)).await;
    let (_, follower) = cluster.leader_and_follower().await;
    cluster.power_cycle(follower).await;
    let status = cluster.status(follower);
    assert_eq!((status.members.len(), status.last_log.is_some()), (3, true));
}

#[tokio::test]
async fn data_of_another_node_or_cluster_is_refused() {
    let (parts, executor) = empty_parts();
    let raft = start(parts.clone()).await.unwrap();
    stepping(&executor, raft.shutdown()).await;
    for (node, cluster) in [(2, 7), (1, 8)] {
        let error = Raft::start(raft_options(node, cluster), parts.clone())
            .await
            .err();
        let Some(StartError::ForeignData { node, cluster }) = error else {
            panic!("{error:?}")
        };
        assert_eq!((node, cluster), (FIRST, ClusterId::new([7; 16])));
    }
    let again = start(parts).await.unwrap();
    stepping(&executor, again.shutdown()).await;
}

#[tokio::test]
async fn a_log_that_begins_after_the_state_ends_is_refused() {
    let (parts, executor) = empty_parts();
    let log = parts.database.log(LogNumber::new(0)).unwrap();
    let through = position(1, 1, 41);
    log.discard_prefix(through).unwrap();
    executor.run_until_idle();
    let refused = start(parts).await.err().unwrap();
    let StartError::LogGap { needed, first } = refused else {
        panic!("{refused:?}")
    };
    assert_eq!((needed, first), (LogIndex::new(0), LogIndex::new(42)));
}

#[tokio::test]
async fn a_log_that_ends_before_the_state_goes_whatever_its_terms_are() {
    let (parts, executor) = empty_parts();
    let log = parts.database.log(LogNumber::new(0)).unwrap();
    // An isolated leader wrote this entry, and a later leader had only entries of an earlier term.
    // That leader's snapshot was installed here, and power was lost before the log was discarded.
    let alone = LogEntry {
        index: LogIndex::new(0),
        term: EntryTerm { term: 3, leader: 3 },
        payload: payload::encode(&LogPayload::Blank),
    };
    log.append(vec![alone], Box::new(drop)).unwrap();
    let installed = position(2, 2, 9);
    let applied = AppliedRecord {
        position: installed,
        time: ReplicatedTime::default(),
    };
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::Applied.to_bytes(), applied.encode());
    let state = StateReader::open(&parts.database, GroupId::new(0)).unwrap();
    state.keyspace().write(batch).unwrap();
    // An installed snapshot consists of tables.
    state.keyspace().flush();
    executor.run_until_idle();
    let raft = stepping(&executor, start(parts)).await.unwrap();
    assert_eq!((log.purged(), log.last()), (Some(installed), None));
    stepping(&executor, raft.shutdown()).await;
    assert_eq!(raft.stopped().await, StopReason::Shutdown);
}

#[tokio::test]
async fn own_writes_count_for_the_boot_whether_they_are_committed_or_not() {
    // The writers, as node and boot, of a committed entry and of the one after it.
    for (committed, last, expected) in [
        ((1, 2), (1, 3), 3),
        ((1, 2), (2, 9), 2),
        ((2, 9), (1, 1), 1),
        ((2, 8), (2, 9), 0),
    ] {
        let (parts, executor) = empty_parts();
        let log = parts.database.log(LogNumber::new(0)).unwrap();
        let entries = (0..).zip([committed, last]).map(|(index, (node, boot))| {
            let sub_batch = testing::sub_batch(testing::id(node, boot, 1), 1, &[]);
            LogEntry {
                index: LogIndex::new(index),
                term: EntryTerm { term: 1, leader: 2 },
                payload: testing::entry(1, vec![sub_batch]),
            }
        });
        log.append(entries.collect(), Box::new(drop)).unwrap();
        log.put_committed(position(1, 2, 0)).unwrap();
        executor.run_until_idle();
        let raft = stepping(&executor, start(parts)).await.unwrap();
        assert_eq!(raft.wrote_in().get(), expected, "{committed:?} {last:?}");
        stepping(&executor, raft.shutdown()).await;
    }
}

#[tokio::test]
async fn a_replica_that_was_shut_down_answers_nothing() {
    let (raft, executor) = start_empty().await;
    assert_eq!(raft.status().role, Role::Learner);
    stepping(&executor, raft.shutdown()).await;
    assert_eq!(raft.stopped().await, StopReason::Shutdown);
    assert_eq!(raft.status().role, Role::Stopped);
    let read = raft.read_index(Duration::from_secs(1)).await;
    assert!(read.is_err());
    let request = message::request_header(5, GroupId::new(0), 0).freeze();
    let handler = raft.handler();
    let reply = handler.handle(NodeId::new(2), PeerClass::Control, request);
    drop(reply.await);
}

#[tokio::test]
async fn peers_may_speak_only_for_themselves_and_about_this_group() {
    let (raft, executor) = start_empty().await;
    let vote = message::Candidacy::of(&VoteRequest::new(vote(9, 3, false), None));
    let [own, other_group] =
        [0, 4].map(|group| message::encode_request(RaftKind::Vote, GroupId::new(group), &vote));
    let unknown = message::request_header(63, GroupId::new(0), 0).freeze();
    let handler = raft.handler();
    for (from, request) in [(2, own), (3, other_group), (3, unknown)] {
        let reply = handler.handle(NodeId::new(from), PeerClass::Control, request);
        assert!(reply.await.is_err());
    }
    stepping(&executor, raft.shutdown()).await;
}

#[tokio::test]
async fn members_are_checked_before_they_are_written() {
    let (raft, executor) = start_empty().await;
    let member = |name: &str, voter| Member {
        name: name.to_owned(),
        voter,
        ..Member::default()
    };
    let long = "n".repeat(kelp_state::STRING_BYTES_MAX + 1);
    for members in [
        BTreeMap::from([(FIRST, member("one", false))]),
        BTreeMap::from([(FIRST, member(&long, true))]),
        BTreeMap::from([(NodeId::new(2), member("two", true))]),
    ] {
        let result = raft.initialize(members).await;
        assert!(matches!(result, Err(RaftError::Invalid(_))), "{result:?}");
    }
    assert_eq!(raft.status().last_log, None);
    stepping(&executor, raft.shutdown()).await;
}

#[test]
fn timing_that_cannot_work_is_refused_and_safety_switches_are_fixed() {
    let good = raft_config(&raft_options(1, 7), &FixedOptions::default()).unwrap();
    assert_eq!(good.enable_leader_restore, Some(false));
    assert_eq!(good.enable_pre_vote, Some(true));
    assert_eq!(good.allow_log_reversion, Some(false));
    assert_eq!(good.quorum_loss_probe_interval, Some(1000));
    assert_eq!(good.max_in_snapshot_log_to_keep, u64::MAX);
    let mut bad = raft_options(1, 7);
    bad.timing.election_min = bad.timing.heartbeat;
    let error = raft_config(&bad, &FixedOptions::default()).unwrap_err();
    assert!(matches!(error, StartError::Timing(_)));
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_stops_the_replica_for_good() {
    const EIO: i32 = 5;
    let mut cluster = Cluster::start(ClusterOptions::new(1)).await;
    cluster.put("key", "value").await;
    let raft = cluster.raft(FIRST).clone();
    let rule = FaultRule::once(Some(FaultOperation::Sync), 0, Fault::Errno(EIO));
    cluster.node(FIRST).faults.add(rule);
    let proposal = cluster.propose(&raft, "key", "lost").await;
    assert_eq!(proposal.await.unwrap_err(), ProposeError::Stopped);
    let reason = raft.stopped().await;
    assert!(matches!(reason, StopReason::Storage(_)), "{reason:?}");
    assert_eq!(raft.status().role, Role::Stopped);
    // After a restart, the acknowledged writes are still there.
    cluster.power_cycle(FIRST).await;
    cluster.leader().await;
    assert!(cluster.read(FIRST, "key").is_some());
}

#[tokio::test]
async fn appends_enter_the_core_in_order_although_their_task_has_used_up_its_budget() {
    let (raft, executor) = start_empty().await;
    let append = |index: u64| {
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: vote(5, 2, true),
            prev_log_id: index.checked_sub(1).map(|before| log_id(5, 2, before)),
            entries: vec![RaftEntry {
                log_id: log_id(5, 2, index),
                payload: LogPayload::Blank,
            }],
            leader_commit: None,
        };
        let bytes = message::encode_request(RaftKind::Append, GroupId::new(0), &request);
        raft.handler()
            .handle(NodeId::new(2), PeerClass::Append, bytes)
    };
    let (mut first, mut second) = (append(0), tokio::task::unconstrained(append(1)));
    std::future::poll_fn(|context| {
        while tokio::task::coop::has_budget_remaining() {
            let mut one = std::pin::pin!(tokio::task::coop::consume_budget());
            assert!(one.as_mut().poll(context).is_ready());
        }
        assert!(first.poll_unpin(context).is_pending());
        assert!(second.poll_unpin(context).is_pending());
        Poll::Ready(())
    })
    .await;
    let replies = futures_util::future::join(first, second);
    let (first, second) = stepping(&executor, replies).await;
    for reply in [first, second] {
        let body = message::PeerReply::decode(reply.unwrap()).unwrap().body;
        let reply = message::AppendReply::decode(body).unwrap();
        assert_eq!(reply, message::AppendReply::Success);
    }
    stepping(&executor, raft.shutdown()).await;
}

/// A bus that panics.
struct Panicking;

impl PeerBus for Panicking {
    fn call(
        &self,
        _peer: NodeId,
        _class: PeerClass,
        _request: Bytes,
        _deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        panic!("planted")
    }
}

#[tokio::test]
async fn a_read_round_panic_is_reported_and_releases_waiters() {
    let (mut parts, executor) = empty_parts();
    parts.bus = Arc::new(Panicking);
    let raft = start(parts).await.unwrap();
    let request = empty_append(vote(5, 2, true), None);
    let bytes = message::encode_request(RaftKind::Append, GroupId::new(0), &request);
    let handler = raft.handler();
    let mut heartbeat = handler.handle(NodeId::new(2), PeerClass::Append, bytes);
    while raft.status().leader.is_none() {
        executor.run_until_idle();
        let _ = futures_util::poll!(&mut heartbeat);
        tokio::task::yield_now().await;
    }
    let long = Duration::from_hours(1);
    for _ in 0..2 {
        assert_eq!(raft.read_index(long).await, Err(ReadError::Stopped));
    }
    assert_eq!(raft.stopped().await, StopReason::Panicked);
}

#[tokio::test(start_paused = true)]
async fn a_core_panic_is_reported() {
    let cluster = Cluster::start(ClusterOptions::new(1)).await;
    let raft = cluster.raft(FIRST).clone();
    let planted = raft.inner.raft.with_raft_state(|_| panic!("planted")).await;
    assert!(planted.is_err());
    assert_eq!(raft.stopped().await, StopReason::Panicked);
    let mut status_changes = raft.status_watch();
    while status_changes.changed().await.is_ok() {}
    assert_eq!(raft.status().role, Role::Stopped);
}

#[tokio::test(start_paused = true)]
async fn calls_fail_without_a_panic_after_a_shutdown_was_cancelled() {
    let cluster = Cluster::start(ClusterOptions::new(1)).await;
    let raft = cluster.raft(cluster.leader().await).clone();
    assert!(raft.shutdown().now_or_never().is_none());
    raft.shutdown().await;
    let called = raft.inner.raft.is_initialized().await;
    assert!(matches!(called, Err(openraft::errors::Fatal::Stopped)));
}
