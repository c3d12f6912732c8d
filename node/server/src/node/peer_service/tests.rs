//! Tests the replies to peers of a node without a log.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;

use futures_util::future::join_all;
use kelp_raft::{Raft, Timing};
use kelp_seams::{ManualClock, SeededRng, SteppedExecutor, WallMillis};
use kelp_state::{BatchNumber, Boot, GroupId, SubBatch, SubBatchId};
use kelp_storage::testing::MemFs;
use kelp_storage::{Damage, DamageKind, Database, DatabaseOptions, Quarantine, Seams};

use super::*;
use crate::node::{EntryLimits, GROUP};
use crate::ports::services::members::MemberService;
use crate::replica::discovery::{Addresses, DiscoveryReply, MemberStatus};
use crate::replica::proposer::Proposer;
use crate::replica::proposer::outbox::OutboxLimits;
use crate::replica::proposer::packer::{Packer, SubmitError};
use crate::replica::quarantine::Notice;
use crate::replica::rollback::{Exchange, ExchangeParts, PeerPositions, RaftGate};
use crate::security::tls::Decisions;
use crate::security::tls::fixtures::{authority, material, node_bundle};
use crate::testing::replica::{NoPeers, shards, start_raft};

/// Records suggested addresses.
#[derive(Default)]
struct Heard(Mutex<Vec<(NodeId, String)>>);

impl Addresses for Heard {
    fn suggest(&self, node: NodeId, address: &str) {
        self.0.lock().unwrap().push((node, address.to_owned()));
    }

    fn known(&self) -> Vec<(NodeId, String)> {
        self.0.lock().unwrap().clone()
    }
}

fn exchange(database: &Database, raft: &Raft, seams: &Seams, gate: Arc<RaftGate>) -> Arc<Exchange> {
    let directory = Path::new("/data");
    Arc::new(Exchange::new(ExchangeParts {
        node: NodeId::new(1),
        group: GROUP,
        raft: raft.clone(),
        database: database.clone(),
        is_new: true,
        bus: Arc::new(NoPeers),
        clock: Arc::clone(&seams.clock),
        executor: Arc::clone(&seams.executor),
        election_max: Timing::default().election_max,
        named: BTreeSet::new(),
        memory: PeerPositions::open(Arc::clone(&seams.vfs), directory, database.id()),
        gate,
    }))
}

/// A node whose gate is open.
async fn service() -> PeerService {
    let gate = Arc::new(RaftGate::new());
    gate.open();
    service_behind(gate).await
}

async fn service_behind(gate: Arc<RaftGate>) -> PeerService {
    let clock = Arc::new(ManualClock::new());
    let seams = Seams {
        vfs: Arc::new(MemFs::new()),
        clock: clock.clone(),
        rng: Arc::new(SeededRng::new(1)),
        executor: Arc::new(SteppedExecutor::new(clock.clone())),
    };
    let options = DatabaseOptions::for_tests();
    let database = Database::open(Path::new("/data"), options, seams.clone()).unwrap();
    let node = NodeId::new(1);
    let proposer = Arc::new(Proposer::new(node, Boot::new(1), OutboxLimits::default()));
    let raft = start_raft(&database, &seams, proposer.clone()).await;
    let restored = RestoreCheck::open(raft.clone(), seams.clone(), "/data".as_ref()).unwrap();
    let disks = exchange(&database, &raft, &seams, gate);
    let (packer, packing) = Packer::new(
        raft.clone(),
        database,
        proposer.metrics(),
        EntryLimits::default().in_flight_max,
    );
    tokio::spawn(packing);
    let members = MemberService::new(shards(&raft, &proposer, &seams));
    let redis = Arc::new(Registry::new(NodeId::new(1), Boot::new(1), clock.clone()));
    let material = material(&node_bundle(&authority(1), 1));
    let certificates = Certificates::new(material, GROUP, raft.clone(), Arc::new(NoPeers), seams);
    let group = GroupService {
        id: GROUP,
        messages: raft.handler(),
        raft,
        packer,
        members,
        disk_space: Arc::default(),
        disks,
        addresses: Arc::new(Heard::default()),
        clock: clock.clone(),
    };
    PeerService {
        relay: Arc::default(),
        group,
        redis,
        alarms: Arc::new(Alarms::new(node)),
        certificates,
        backups: Backups::new(None),
        restored,
        hold: UpgradeHold::default(),
        boot: Boot::new(1),
        clock,
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_gets_no_answer_but_those_to_its_search() {
    let service = service().await;
    let answer = async |kind| send(&service, kind, Bytes::new()).await.unwrap();
    assert!(!answer(features::FEATURES).await.is_empty());
    service.certificates.material.decide(|before| Decisions {
        removed: (1..10).map(NodeId::new).collect(),
        ..before.clone()
    });
    let answered = [discovery::DISCOVER, RESTORED, forward::FORWARD];
    for kind in (0..=u8::MAX).filter(|kind| !answered.contains(kind)) {
        assert!(answer(kind).await.is_empty(), "{kind}");
    }
    let refusal = Err(SubmitError::NotLeader { leader: None });
    let refusal = forward::encode_reply(service.clock.wall(), &refusal);
    assert_eq!(answer(forward::FORWARD).await, refusal);
}

async fn send(service: &PeerService, kind: u8, body: Bytes) -> Result<Bytes, HandleError> {
    let group = GROUP;
    let request = PeerRequest { kind, group, body }.encode();
    service
        .handle(NodeId::new(2), PeerClass::Forward, request)
        .await
}

fn sub_batch(node: u16) -> Bytes {
    SubBatch {
        id: SubBatchId {
            node: NodeId::new(node),
            boot: Boot::new(1),
            batch: BatchNumber::new(1),
        },
        floor: BatchNumber::new(1),
        command_count: 0,
        commands: Bytes::new(),
    }
    .encode()
}

#[tokio::test]
async fn sub_batch_that_cannot_be_read_is_answered_as_that() {
    let service = service().await;
    let body = Bytes::from_static(b"of a later version");
    let reply = send(&service, forward::FORWARD, body).await;
    let answer = forward::decode_reply(reply.expect("the connection stays"));
    assert_eq!(answer, Ok(Err(SubmitError::Unreadable)));
}

#[tokio::test]
async fn sub_batch_of_another_node_closes_the_connection() {
    let service = service().await;
    let reply = send(&service, forward::FORWARD, sub_batch(3)).await;
    assert!(matches!(reply, Err(HandleError::Malformed(_))), "{reply:?}");
}

#[tokio::test]
async fn a_request_for_another_group_keeps_the_connection_and_only_discovery_is_answered() {
    let (service, group) = (service().await, GroupId::new(1));
    let answer = async |request| {
        let reply = service.handle(NodeId::new(2), PeerClass::Forward, request);
        reply.await.expect("the connection stays")
    };
    // In its own group, this body closes the connection.
    let of_kind = |kind| {
        let body = sub_batch(3);
        PeerRequest { kind, group, body }.encode()
    };
    let refusal = forward::decode_reply(answer(of_kind(forward::FORWARD)).await);
    assert_eq!(refusal, Ok(Err(SubmitError::NotLeader { leader: None })));
    let found = answer(discovery::encode_request(group, "n2:4801")).await;
    assert_eq!(discovery::decode_reply(found).unwrap().addresses.len(), 1);
    let raft_replies = join_all((0..NODE_KIND_FIRST).map(|kind| answer(of_kind(kind)))).await;
    assert!(raft_replies.iter().all(Bytes::is_empty));
}

#[tokio::test]
async fn node_without_a_log_reports_it_and_does_not_lead() {
    let service = service().await;
    let question = PeerRequest::decode(discovery::encode_request(GROUP, "n2:4801")).unwrap();
    let reply = send(&service, discovery::DISCOVER, question.body).await;
    let expected = DiscoveryReply {
        has_log: false,
        member_status: MemberStatus::Unknown,
        addresses: vec![(NodeId::new(2), "n2:4801".to_owned())],
    };
    assert_eq!(discovery::decode_reply(reply.unwrap()), Ok(expected));
    let reply = send(&service, forward::FORWARD, sub_batch(2)).await;
    let refused = Err(SubmitError::NotLeader { leader: None });
    assert_eq!(forward::decode_reply(reply.unwrap()), Ok(refused));
}

#[tokio::test]
async fn a_quarantine_notice_is_kept_and_answered_with_the_local_boot() {
    let service = service().await;
    let body = Bytes::from_static(b"of a later version");
    let reply = send(&service, quarantine::QUARANTINED, body).await;
    assert!(matches!(reply, Err(HandleError::Malformed(_))), "{reply:?}");
    let damage = Damage {
        kind: DamageKind::Corrupt,
        path: "/data/000012.sst".into(),
        offset: 0,
        fault: "as told".to_owned(),
    };
    let notice = Notice {
        node: NodeId::new(3),
        boot: Boot::new(7),
        quarantine: Quarantine::new(&damage, WallMillis::new(1)),
    };
    let request = PeerRequest::decode(quarantine::encode_request(GROUP, &notice)).unwrap();
    let reply = send(&service, quarantine::QUARANTINED, request.body).await;
    let wall = service.clock.wall();
    let expected = quarantine::encode_reply(wall, Boot::new(1));
    assert_eq!(reply, Ok(expected));
    assert_eq!(service.alarms.raised(), [notice]);
}

#[tokio::test]
async fn a_node_whose_disk_is_not_checked_answers_raft_with_nothing_and_keeps_the_connection() {
    const READ_INDEX: u8 = 5;
    let gate = Arc::new(RaftGate::new());
    let service = service_behind(Arc::clone(&gate)).await;
    assert_eq!(
        send(&service, READ_INDEX, Bytes::new()).await,
        Ok(Bytes::new())
    );
    // Position requests pass the gate: another node may ask first.
    let malformed = send(&service, rollback::POSITIONS, Bytes::new()).await;
    assert!(matches!(malformed, Err(HandleError::Malformed(_))));
    gate.open();
    let reply = send(&service, READ_INDEX, Bytes::new()).await;
    assert!(reply.is_ok_and(|reply| !reply.is_empty()));
}

#[tokio::test]
async fn unknown_kinds_close_the_connection() {
    let service = service().await;
    let reply = send(&service, u8::MAX, Bytes::new()).await;
    assert!(matches!(reply, Err(HandleError::Malformed(_))), "{reply:?}");
}
