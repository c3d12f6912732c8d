//! The request for another replica's hash. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{EnvelopeError, GroupId, LogIndex, NODE_KIND_FIRST, PeerReply, PeerRequest};
use kelp_seams::WallMillis;

/// Kind of the message.
pub(crate) const HASHES: u8 = NODE_KIND_FIRST + 6;

/// The kind of hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// All entries up to an index, with their replies.
    Chain,
    /// The range of the state that the entry asks for.
    Range,
}

/// Bytes that are not a message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HashesError {
    #[error("malformed hash request or reply")]
    Malformed,
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
}

pub(super) fn encode_request(group: GroupId, subject: Subject, index: LogIndex) -> Bytes {
    let mut body = BytesMut::with_capacity(9);
    body.put_u8(match subject {
        Subject::Chain => 1,
        Subject::Range => 2,
    });
    body.put_u64(index.get());
    PeerRequest {
        kind: HASHES,
        group,
        body: body.freeze(),
    }
    .encode()
}

pub(crate) fn decode_request(mut body: &[u8]) -> Result<(Subject, LogIndex), HashesError> {
    let subject = match body.try_get_u8() {
        Ok(1) => Subject::Chain,
        Ok(2) => Subject::Range,
        _ => return Err(HashesError::Malformed),
    };
    let index = body.try_get_u64().map_err(|_| HashesError::Malformed)?;
    if body.is_empty() {
        Ok((subject, LogIndex::new(index)))
    } else {
        Err(HashesError::Malformed)
    }
}

/// The hash, or nothing when it is not known.
pub(crate) fn encode_reply(wall: WallMillis, hash: Option<u128>) -> Bytes {
    let body = hash.map_or_else(Bytes::new, |hash| {
        Bytes::copy_from_slice(&hash.to_be_bytes())
    });
    PeerReply {
        kind: HASHES,
        wall,
        body,
    }
    .encode()
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Option<u128>, HashesError> {
    let PeerReply { kind, body, .. } = PeerReply::decode(reply)?;
    if kind != HASHES {
        return Err(HashesError::Malformed);
    }
    if body.is_empty() {
        return Ok(None);
    }
    let hash = <[u8; 16]>::try_from(&body[..]).map_err(|_| HashesError::Malformed)?;
    Ok(Some(u128::from_be_bytes(hash)))
}
