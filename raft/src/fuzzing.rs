//! Fuzzing entry points for private decoders. A decoder must not panic or
//! allocate disproportionately, and accepted input must survive a round trip.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};

use crate::base::codec::{Codec, CodecError};
use crate::base::payload;
use crate::base::type_config::{LogId, TypeConfig};
use crate::log::vote_record;
use crate::rpc::message::{
    AppendReply, Candidacy, ClockReply, ConfirmReply, ConfirmRequest, PeerReply, PeerRequest,
    RaftKind, ReadIndexReply, ReadIndexRequest, SnapshotBegin, SnapshotChunk, SnapshotReply,
    SyncNoticeReply, TransferId,
};

/// Decodes a request between nodes, envelope and body.
pub fn peer_request(bytes: &Bytes) {
    let Ok(request) = PeerRequest::decode(bytes.clone()) else {
        return;
    };
    assert_eq!(request.encode(), bytes);
    let body = request.body;
    match RaftKind::from_u8(request.kind) {
        Some(RaftKind::Append) => check_body::<AppendEntriesRequest<TypeConfig>>(body),
        Some(RaftKind::Vote | RaftKind::PreVote) => check_body::<Candidacy>(body),
        Some(RaftKind::Transfer) => check_body::<TransferLeaderRequest<TypeConfig>>(body),
        Some(RaftKind::SnapshotBegin) => check_body::<SnapshotBegin>(body),
        Some(RaftKind::SnapshotChunk) => check_body::<SnapshotChunk>(body),
        Some(RaftKind::SnapshotFinish) => check_body::<TransferId>(body),
        Some(RaftKind::Confirm) => check_body::<ConfirmRequest>(body),
        Some(RaftKind::ReadIndex) => check_body::<ReadIndexRequest>(body),
        Some(RaftKind::SyncNotice) => check_body::<LogId>(body),
        // It has no body.
        Some(RaftKind::Clock) | None => {}
    }
}

/// Decodes a reply between nodes, envelope and body.
pub fn peer_reply(bytes: &Bytes) {
    let Ok(reply) = PeerReply::decode(bytes.clone()) else {
        return;
    };
    assert_eq!(reply.encode(), bytes);
    let body = reply.body;
    match RaftKind::from_u8(reply.kind) {
        Some(RaftKind::Append) => check_body::<AppendReply>(body),
        Some(RaftKind::Vote | RaftKind::PreVote) => check_body::<VoteResponse<TypeConfig>>(body),
        Some(RaftKind::Transfer) => check_body::<TransferLeaderResponse<TypeConfig>>(body),
        Some(RaftKind::ReadIndex) => check_body::<ReadIndexReply>(body),
        Some(RaftKind::Confirm) => check_body::<ConfirmReply>(body),
        Some(RaftKind::Clock) => check_body::<ClockReply>(body),
        Some(RaftKind::SyncNotice) => check_body::<SyncNoticeReply>(body),
        Some(RaftKind::SnapshotBegin | RaftKind::SnapshotChunk | RaftKind::SnapshotFinish) => {
            check_body::<SnapshotReply>(body);
        }
        None => {}
    }
}

/// Decodes the payload of a log entry.
pub fn log_payload(bytes: &Bytes) {
    check(bytes.clone(), payload::decode, payload::encode);
}

/// Decodes the vote that the log keeps.
pub fn vote_record(bytes: &Bytes) {
    check(
        bytes.clone(),
        vote_record::decode_with_shard,
        |(shard, vote)| vote_record::encode_in(*shard, vote),
    );
}

/// If `bytes` decode, checks that the value survives a round trip.
fn check<T>(
    bytes: Bytes,
    decode: impl Fn(Bytes) -> Result<T, CodecError>,
    encode: impl Fn(&T) -> Bytes,
) {
    if let Ok(value) = decode(bytes) {
        let encoded = encode(&value);
        let again = decode(encoded.clone()).map(|value| encode(&value));
        assert_eq!(again, Ok(encoded));
    }
}

fn check_body<T: Codec>(body: Bytes) {
    check(body, T::decode, T::encode);
}
