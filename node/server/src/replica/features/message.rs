//! The request for a member's feature versions. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{EnvelopeError, GroupId, KnownFeatures, NODE_KIND_FIRST, PeerReply, PeerRequest};
use kelp_seams::WallMillis;

/// Kind of the message.
pub(crate) const FEATURES: u8 = NODE_KIND_FIRST + 7;

/// Bytes that are not an answer of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FeaturesError {
    #[error("malformed answer about feature versions")]
    Malformed,
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
}

pub(super) fn encode_request(group: GroupId) -> Bytes {
    PeerRequest {
        kind: FEATURES,
        group,
        body: Bytes::new(),
    }
    .encode()
}

pub(crate) fn encode_reply(wall: WallMillis, known: KnownFeatures) -> Bytes {
    let mut body = BytesMut::with_capacity(8);
    body.put_u32(known.oldest);
    body.put_u32(known.newest);
    PeerReply {
        kind: FEATURES,
        wall,
        body: body.freeze(),
    }
    .encode()
}

pub(super) fn decode_reply(reply: Bytes) -> Result<KnownFeatures, FeaturesError> {
    let PeerReply { kind, mut body, .. } = PeerReply::decode(reply)?;
    if kind != FEATURES || body.len() != 8 {
        return Err(FeaturesError::Malformed);
    }
    Ok(KnownFeatures {
        oldest: body.get_u32(),
        newest: body.get_u32(),
    })
}
