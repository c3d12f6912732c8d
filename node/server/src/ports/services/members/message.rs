//! The peer message that forwards a membership change. Format: docs/formats/peer.md, part 3.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{EnvelopeError, NODE_KIND_FIRST, PeerReply, PeerRequest};
use kelp_seams::WallMillis;
use kelp_state::GroupId;
use kelp_wire::Status;

use super::Answer;

/// Kind of the message.
pub(crate) const MEMBERS: u8 = NODE_KIND_FIRST + 4;

/// Bytes that are not a message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MessageError {
    #[error("malformed answer")]
    Malformed,
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
}

pub(super) fn encode_request(group: GroupId, deadline: Duration, request: &Bytes) -> Bytes {
    let mut body = BytesMut::with_capacity(4 + request.len());
    body.put_u32(u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX));
    body.put_slice(request);
    PeerRequest {
        kind: MEMBERS,
        group,
        body: body.freeze(),
    }
    .encode()
}

pub(super) fn decode_request(mut body: Bytes) -> Option<(Duration, Bytes)> {
    let millis = body.try_get_u32().ok()?;
    Some((Duration::from_millis(millis.into()), body))
}

pub(crate) fn encode_reply(wall: WallMillis, answer: &Answer) -> Bytes {
    let mut body = BytesMut::with_capacity(1 + answer.text.len());
    body.put_u8(answer.status.to_byte());
    body.put_slice(answer.text.as_bytes());
    PeerReply {
        kind: MEMBERS,
        wall,
        body: body.freeze(),
    }
    .encode()
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Answer, MessageError> {
    let PeerReply { kind, mut body, .. } = PeerReply::decode(reply)?;
    let status = body.try_get_u8().map_err(|_| MessageError::Malformed)?;
    let status = Status::from_byte(status).filter(|_| kind == MEMBERS);
    Ok(Answer {
        status: status.ok_or(MessageError::Malformed)?,
        text: String::from_utf8(body.into()).map_err(|_| MessageError::Malformed)?,
    })
}
