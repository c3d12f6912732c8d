//! A node's disk report and the leader's reply. Format: docs/formats/peer.md, part 3.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{EnvelopeError, GroupId, NODE_KIND_FIRST, PeerReply, PeerRequest};
use kelp_seams::WallMillis;

/// Kind of the message.
pub(crate) const DISK_SPACE: u8 = NODE_KIND_FIRST + 5;

/// Bytes that are not a message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DiskSpaceError {
    #[error("malformed disk space message")]
    Malformed,
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
}

pub(super) fn encode_request(group: GroupId, is_full: bool) -> Bytes {
    PeerRequest {
        kind: DISK_SPACE,
        group,
        body: Bytes::copy_from_slice(&[u8::from(is_full)]),
    }
    .encode()
}

/// Returns whether the sender's disk is full.
pub(crate) fn decode_request(body: &Bytes) -> Result<bool, DiskSpaceError> {
    match &body[..] {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(DiskSpaceError::Malformed),
    }
}

/// Encodes whether this node leads, and the cluster's refusal, if any.
pub(crate) fn encode_reply(wall: WallMillis, leads: bool, refusal: Option<&str>) -> Bytes {
    let text = refusal.unwrap_or_default();
    let mut body = BytesMut::with_capacity(1 + text.len());
    body.put_u8(u8::from(leads));
    body.put_slice(text.as_bytes());
    PeerReply {
        kind: DISK_SPACE,
        wall,
        body: body.freeze(),
    }
    .encode()
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Answer, DiskSpaceError> {
    let PeerReply { kind, mut body, .. } = PeerReply::decode(reply)?;
    let leads = body.try_get_u8().map_err(|_| DiskSpaceError::Malformed)?;
    let text = String::from_utf8(body.into()).map_err(|_| DiskSpaceError::Malformed)?;
    match (kind, leads) {
        (DISK_SPACE, 0) if text.is_empty() => Ok(Answer::AskAnother),
        (DISK_SPACE, 1) if text.is_empty() => Ok(Answer::DiskSpace),
        (DISK_SPACE, 1) => Ok(Answer::Refused(text.into())),
        _ => Err(DiskSpaceError::Malformed),
    }
}

/// The reply to a disk report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The receiver is not the leader.
    AskAnother,
    /// The cluster accepts more data.
    DiskSpace,
    /// It does not, for this reason.
    Refused(Arc<str>),
}
