//! Fuzzing entry points for private decoders; not a stable API. A decoder must not panic or
//! allocate disproportionately, and accepted input must survive a round trip.

use bytes::Bytes;

use crate::base::codec::CodecError;
use crate::base::payload;
use crate::log::vote_record;
use crate::rpc::message::{self, PeerReply, PeerRequest, RaftKind};

pub use kelp_state::internal::state_records;

/// Decodes a request between nodes, envelope and body.
pub fn peer_request(bytes: &Bytes) {
    let Ok(request) = PeerRequest::decode(bytes.clone()) else {
        return;
    };
    assert_eq!(request.encode(), bytes);
    let PeerRequest { group, body, .. } = request;
    match RaftKind::from_u8(request.kind) {
        Some(RaftKind::Append) => check(body, message::decode_append, |append| {
            body_of(message::encode_append(group, append))
        }),
        Some(kind @ (RaftKind::Vote | RaftKind::PreVote)) => {
            check(body, message::decode_vote, |ask| {
                body_of(message::encode_vote(group, kind, ask))
            });
        }
        Some(RaftKind::Transfer) => check(body, message::decode_transfer, |ask| {
            body_of(message::encode_transfer(group, ask))
        }),
        Some(RaftKind::SnapshotBegin) => check(body, message::decode_begin, |begin| {
            body_of(message::encode_begin(group, begin))
        }),
        Some(RaftKind::SnapshotChunk) => check(body, message::decode_chunk, |chunk| {
            body_of(message::encode_chunk(group, chunk))
        }),
        Some(RaftKind::SnapshotFinish) => check(body, message::decode_finish, |transfer| {
            body_of(message::encode_finish(group, *transfer))
        }),
        Some(RaftKind::Confirm) => check(body, message::decode_confirm, |ask| {
            body_of(message::encode_confirm(group, ask))
        }),
        // The body of a read index request is empty.
        Some(RaftKind::ReadIndex) | None => {}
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
        Some(RaftKind::Append) => check(
            body,
            message::decode_append_reply,
            message::encode_append_reply,
        ),
        Some(RaftKind::Vote | RaftKind::PreVote) => {
            check(body, message::decode_vote_reply, message::encode_vote_reply);
        }
        Some(RaftKind::Transfer) => check(
            body,
            message::decode_transfer_reply,
            message::encode_transfer_reply,
        ),
        Some(RaftKind::ReadIndex) => {
            check(body, message::decode_read_reply, message::encode_read_reply);
        }
        Some(RaftKind::Confirm) => check(
            body,
            message::decode_confirm_reply,
            message::encode_confirm_reply,
        ),
        Some(RaftKind::SnapshotBegin | RaftKind::SnapshotChunk | RaftKind::SnapshotFinish) => {
            check(
                body,
                message::decode_snapshot_reply,
                message::encode_snapshot_reply,
            );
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
    check(bytes.clone(), vote_record::decode, vote_record::encode);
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

fn body_of(request: Bytes) -> Bytes {
    PeerRequest::decode(request)
        .expect("it was encoded just now")
        .body
}
