//! A replica without peers, and the status of one with peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_raft::{
    APPEND_ENTRIES_MAX, ApplyObserver, BusError, CHANGES_BYTES_MAX, LogRetention, NEAR_TIME_MAX,
    PeerBus, PeerClass, Raft, RaftOptions, RaftParts, RaftStatus, Role, SNAPSHOT_BYTES_PER_SECOND,
    SnapshotStatus, SnapshotTransfer, Timing,
};
use kelp_state::{LogIndex, Member, NodeId, Term};
use kelp_storage::{Database, Seams};

use crate::node::GROUP;
use crate::peer::PeerHealth;
use crate::replica::features::KNOWN_FEATURES;
use crate::replica::proposer::Proposer;
use crate::replica::shard::{Host, Shards};
use crate::security::tls::fixtures::CLUSTER;

/// A bus on which every call fails.
pub(crate) struct NoPeers;

impl PeerBus for NoPeers {
    fn call(
        &self,
        _peer: NodeId,
        _class: PeerClass,
        _request: Bytes,
        _deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        std::future::ready(Err(BusError::Unreachable("no peers".to_owned()))).boxed()
    }
}

/// Starts the replica of node 1, which reaches no peer.
pub(crate) async fn start_raft(
    database: &Database,
    seams: &Seams,
    observer: Arc<dyn ApplyObserver>,
) -> Raft {
    let options = RaftOptions {
        node: NodeId::new(1),
        cluster: CLUSTER,
        group: GROUP,
        timing: Timing::default(),
        retention: LogRetention::default(),
        changes_bytes_max: CHANGES_BYTES_MAX,
        append_entries_max: APPEND_ENTRIES_MAX,
        near_time_max: NEAR_TIME_MAX,
        snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
        features: KNOWN_FEATURES,
        serves_from: KNOWN_FEATURES.oldest,
    };
    let parts = RaftParts {
        database: database.clone(),
        seams: seams.clone(),
        bus: Arc::new(NoPeers),
        observer,
    };
    Raft::start(options, parts).await.unwrap()
}

/// The part of that replica among shards.
pub(crate) fn shards(raft: &Raft, proposer: &Arc<Proposer>, seams: &Seams) -> Arc<Shards> {
    let (raft, proposer) = (raft.clone(), Arc::clone(proposer));
    Shards::new(
        raft,
        Arc::new(NoPeers),
        proposer,
        seams.clone(),
        Host::default(),
    )
}

/// Node 1 as the leader of `member_count` members, of which the first three vote.
pub(crate) fn leader_status(member_count: u16) -> RaftStatus {
    let member = |number: u16| Member {
        name: format!("n{number}"),
        voter: number <= 3,
        ..Member::default()
    };
    let peers = 2..=member_count;
    RaftStatus {
        node: NodeId::new(1),
        role: Role::Leader,
        term: Term::new(7),
        voted_for: None,
        leader: Some(NodeId::new(1)),
        leader_contact: Some(Duration::from_millis(20)),
        last_log: Some(LogIndex::new(100)),
        committed: Some(LogIndex::new(99)),
        applied: Some(LogIndex::new(90)),
        members: (1..=member_count)
            .map(|number| (NodeId::new(number), member(number)))
            .collect(),
        members_since: Some(LogIndex::new(30)),
        members_are_changing: false,
        replication: peers
            .map(|number| (NodeId::new(number), Some(LogIndex::new(60))))
            .collect(),
        snapshots: SnapshotStatus {
            sending: vec![SnapshotTransfer {
                to: NodeId::new(3),
                sent_bytes: 25,
                bytes: 100,
            }],
            snapshot: Some(LogIndex::new(80)),
            purged: Some(LogIndex::new(40)),
            log_bytes: 4_096,
            sent: 2,
            installed: 1,
            sent_bytes: 2_048,
            received_bytes: 1_024,
        },
    }
}

/// A peer that was heard of just now.
pub(crate) fn peer_health(node: NodeId) -> PeerHealth {
    PeerHealth {
        node,
        address: None,
        connected: true,
        dialled: 4,
        accepted: 3,
        last_heard: Some(Duration::from_millis(50)),
        round_trip: Some(Duration::from_micros(250)),
        last_error: None,
        sent_bytes: 1000,
        received_bytes: 2000,
        dials: 4,
        dial_failures: 1,
    }
}
