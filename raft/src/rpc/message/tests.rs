use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use kelp_state::testing::golden;
use kelp_state::{LogIndex, StampMillis, Term};
use openraft::raft::{
    AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use proptest::prelude::*;

use super::*;
use crate::base::type_config::{
    EntryBytes, LogPayload, MemberNode, Membership, RaftEntry, StoredMembership, TypeConfig,
};
use crate::testing::{log_id, vote};

type Append = AppendEntriesRequest<TypeConfig>;

const GROUP: GroupId = GroupId::new(7);

fn member(name: &str) -> MemberNode {
    MemberNode {
        name: name.into(),
        peer: format!("{name}:4801").into(),
        client: format!("{name}:4800").into(),
        http: format!("{name}:4802").into(),
        ..MemberNode::default()
    }
}

fn membership() -> Membership {
    let configs = vec![BTreeSet::from([1, 2]), BTreeSet::from([1, 2, 3])];
    let nodes: BTreeMap<u64, MemberNode> = (1..=4)
        .map(|node| (node, member(&format!("n{node}"))))
        .collect();
    Membership::new(configs, nodes).unwrap()
}

fn append() -> Append {
    let entry = |index, payload| RaftEntry {
        log_id: log_id(3, 2, index),
        payload,
    };
    AppendEntriesRequest {
        vote: vote(3, 2, true),
        prev_log_id: Some(log_id(2, 1, 10)),
        leader_commit: Some(log_id(2, 1, 9)),
        entries: vec![
            entry(11, LogPayload::Blank),
            entry(
                12,
                LogPayload::Normal(EntryBytes(Bytes::from_static(b"\x01entry"))),
            ),
            entry(13, LogPayload::Membership(membership())),
        ],
    }
}

/// Checks that a body survives the wire, alone and in a request.
#[track_caller]
fn check_round_trip<T: Codec + Debug + PartialEq>(body: &T) {
    let request = PeerRequest::decode(encode_request(RaftKind::PreVote, GROUP, body)).unwrap();
    assert_eq!(request.body, body.encode());
    assert_eq!(T::decode(request.body).as_ref(), Ok(body));
}

#[track_caller]
fn check_golden(name: &str, kind: RaftKind, body: &impl Codec) {
    golden::check(name, &encode_request(kind, GROUP, body));
}

#[test]
fn messages_keep_their_bytes() {
    check_golden("peer_append.bin", RaftKind::Append, &append());
    let request = Candidacy {
        vote: vote(4, 3, false),
        last_log_id: Some(log_id(3, 2, 13)),
        is_transfer: true,
    };
    check_golden("peer_vote.bin", RaftKind::Vote, &request);
    check_golden("peer_transfer.bin", RaftKind::Transfer, &transfer());
    let point = ReadPoint {
        term: Term::new(3),
        index: LogIndex::new(13),
        time: StampMillis::new(1_700_000_000_000),
    };
    let reply = PeerReply {
        kind: RaftKind::ReadIndex as u8,
        wall: WallMillis::new(1_800_000_000_000),
        body: ReadIndexReply::Point(point, None).encode(),
    };
    golden::check("peer_read_reply.bin", &reply.encode());
    check_golden("peer_confirm.bin", RaftKind::Confirm, &confirm());
    let reply = ConfirmReply {
        round: 9,
        confirms: true,
    };
    golden::check("peer_confirm_reply.bin", &reply.encode());
    let reply = PeerReply {
        kind: RaftKind::Clock as u8,
        wall: WallMillis::new(1_800_000_000_000),
        body: ClockReply(Some(point.time)).encode(),
    };
    golden::check("peer_clock_reply.bin", &reply.encode());
}

fn confirm() -> ConfirmRequest {
    ConfirmRequest {
        round: 9,
        vote: vote(3, 2, true),
    }
}

fn transfer() -> TransferLeaderRequest<TypeConfig> {
    TransferLeaderRequest::new(vote(3, 2, true), 1, Some(log_id(3, 2, 13)))
}

#[test]
fn a_confirm_request_survives_the_wire() {
    check_round_trip(&confirm());
    for (round, confirms) in [(0, false), (u64::MAX, true)] {
        check_round_trip(&ConfirmReply { round, confirms });
    }
}

#[test]
fn a_clock_reply_survives_the_wire() {
    for time in [None, Some(0), Some(u64::MAX)] {
        check_round_trip(&ClockReply(time.map(StampMillis::new)));
    }
}

fn begin() -> SnapshotBegin {
    SnapshotBegin {
        vote: vote(5, 2, true),
        features: 3,
        meta: Meta {
            last_log_id: Some(log_id(4, 1, 900)),
            last_membership: StoredMembership::new(Some(log_id(3, 2, 13)), membership()),
        },
        description: Bytes::from_static(b"what the engine says"),
    }
}

fn chunk() -> SnapshotChunk {
    SnapshotChunk {
        transfer: TransferId(0x1122_3344_5566_7788),
        at: Position {
            file: 3,
            offset: 1 << 20,
        },
        bytes: Bytes::from_static(b"bytes of a file"),
    }
}

fn snapshot_replies() -> Vec<SnapshotReply> {
    vec![
        SnapshotReply::Position(chunk().transfer, chunk().at),
        SnapshotReply::Vote(vote(6, 3, false)),
        SnapshotReply::Unknown,
        SnapshotReply::Working,
        SnapshotReply::Failed("the state ends at entry 899".to_owned()),
    ]
}

#[test]
fn messages_of_a_snapshot_keep_their_bytes() {
    check_golden("peer_snapshot_begin.bin", RaftKind::SnapshotBegin, &begin());
    check_golden("peer_snapshot_chunk.bin", RaftKind::SnapshotChunk, &chunk());
    let transfer = chunk().transfer;
    check_golden(
        "peer_snapshot_finish.bin",
        RaftKind::SnapshotFinish,
        &transfer,
    );
    let replies = golden::join(snapshot_replies().iter().map(Codec::encode));
    golden::check("peer_snapshot_replies.bin", &replies);
}

#[test]
fn messages_of_a_snapshot_survive_the_wire() {
    check_round_trip(&begin());
    check_round_trip(&chunk());
    check_round_trip(&chunk().transfer);
    snapshot_replies().iter().for_each(check_round_trip);
    let long = SnapshotReply::Failed("\u{e4}".repeat(400));
    let cut = SnapshotReply::decode(long.encode()).unwrap();
    assert_eq!(cut, SnapshotReply::Failed("\u{e4}".repeat(256)));
}

#[test]
fn a_chunk_without_bytes_or_over_its_limit_is_refused() {
    for (count, error) in [
        (0, CodecError::Truncated("chunk")),
        (CHUNK_BYTES_MAX + 1, CodecError::TooLarge("chunk")),
    ] {
        let wrong = SnapshotChunk {
            bytes: Bytes::from(vec![1; count]),
            ..chunk()
        };
        assert_eq!(SnapshotChunk::decode(wrong.encode()), Err(error));
    }
}

#[test]
fn an_append_request_survives_the_wire() {
    let decoded = Append::decode(append().encode()).unwrap();
    assert_eq!(decoded.entries, append().entries);
    assert_eq!(decoded.encode(), append().encode());
}

#[test]
fn entries_with_a_gap_are_refused() {
    // The entries start at 11, which does not follow "no entry": rewrite only the previous id.
    let mut body = append().encode().to_vec();
    body[VOTE_BYTES] = 0;
    body.drain(VOTE_BYTES + 1..VOTE_BYTES + LOG_ID_BYTES);
    let error = Append::decode(Bytes::from(body)).unwrap_err();
    assert_eq!(error, CodecError::undefined("log index", 11_u8));
}

#[test]
#[should_panic(expected = "entries to send must be contiguous")]
fn entries_with_a_gap_are_never_sent() {
    let mut request = append();
    request.prev_log_id = None;
    request.encode();
}

#[test]
fn append_replies_survive_the_wire() {
    for reply in [
        AppendReply::Success,
        AppendReply::PartialSuccess(None),
        AppendReply::PartialSuccess(Some(log_id(3, 2, 12))),
        AppendReply::Conflict,
        AppendReply::HigherVote(vote(9, 1, true)),
    ] {
        check_round_trip::<AppendReply>(&reply);
    }
}

#[test]
fn votes_survive_the_wire() {
    let vote = vote(4, 3, false);
    check_round_trip(&Candidacy::of(&VoteRequest::new(vote, None)));
    check_round_trip(&VoteResponse::<TypeConfig>::new(vote, None, true));
}

#[test]
fn transfers_survive_the_wire() {
    check_round_trip(&transfer());
    for reply in [
        Ok(()),
        Err(TransferLeaderError::VoteChanged {
            expected: vote(3, 2, true),
            actual: vote(4, 1, false),
        }),
        Err(TransferLeaderError::LogNotFlushed {
            expected: Some(log_id(3, 2, 1)),
            actual: None,
        }),
    ] {
        check_round_trip::<TransferLeaderResponse<TypeConfig>>(&reply);
    }
}

#[test]
fn a_request_for_a_read_index_may_lack_the_vote() {
    let vote = Some(Vote::new_committed(3, 2));
    for notices in [Notices::None, Notices::Commits, Notices::CommitsAndSyncs] {
        check_round_trip(&ReadIndexRequest { vote, notices });
    }
    let empty = ReadIndexRequest::decode(Bytes::new()).unwrap();
    assert_eq!((empty.vote, empty.notices), (None, Notices::Commits));
}

#[test]
fn read_replies_survive_the_wire() {
    let point = ReadPoint {
        term: Term::new(3),
        index: LogIndex::new(0),
        time: StampMillis::new(0),
    };
    for reply in [
        ReadIndexReply::Point(point, None),
        ReadIndexReply::Point(point, Some(log_id(3, 2, 7))),
        ReadIndexReply::NotLeader(None),
        ReadIndexReply::NotLeader(Some(NodeId::new(3))),
        ReadIndexReply::NoQuorum,
    ] {
        check_round_trip(&reply);
    }
}

#[test]
fn an_envelope_of_another_version_is_refused() {
    let request = PeerRequest {
        kind: 64,
        group: GROUP,
        body: Bytes::from_static(b"hello"),
    };
    assert_eq!(PeerRequest::decode(request.encode()).unwrap(), request);
    let mut other = request.encode().to_vec();
    other[0] = PEER_MESSAGE_VERSION + 1;
    assert!(PeerRequest::decode(Bytes::from(other.clone())).is_err());
    assert!(PeerReply::decode(Bytes::from(other)).is_err());
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = PeerRequest::decode(bytes.clone());
        let _ = PeerReply::decode(bytes.clone());
        let _ = Append::decode(bytes.clone());
        let _ = AppendReply::decode(bytes.clone());
        let _ = Candidacy::decode(bytes.clone());
        let _ = VoteResponse::<TypeConfig>::decode(bytes.clone());
        let _ = TransferLeaderRequest::<TypeConfig>::decode(bytes.clone());
        let _ = TransferLeaderResponse::<TypeConfig>::decode(bytes.clone());
        let _ = ReadIndexRequest::decode(bytes.clone());
        let _ = ReadIndexReply::decode(bytes.clone());
        let _ = SnapshotBegin::decode(bytes.clone());
        let _ = SnapshotChunk::decode(bytes.clone());
        let _ = TransferId::decode(bytes.clone());
        let _ = SnapshotReply::decode(bytes);
    }

    #[test]
    fn a_damaged_append_never_panics(position in 0_usize..300, value in any::<u8>()) {
        let mut bytes = append().encode().to_vec();
        let position = position % bytes.len();
        bytes[position] = value;
        let _ = Append::decode(Bytes::from(bytes.clone()));
        bytes.truncate(position);
        prop_assert!(Append::decode(Bytes::from(bytes)).is_err());
    }
}

#[test]
fn a_transfer_overrides_only_the_lease_of_the_leader_of_the_term_before() {
    let overridden = |is_transfer, own| {
        let candidacy = Candidacy {
            vote: vote(4, 3, false),
            last_log_id: None,
            is_transfer,
        };
        candidacy.request(Some(own)).leadership_transfer_from
    };
    let (former, later) = (vote(3, 2, true), vote(4, 1, true));
    assert_eq!(overridden(true, former), Some(former));
    assert_eq!(overridden(false, former), None);
    assert_eq!(overridden(true, later), None);
}
