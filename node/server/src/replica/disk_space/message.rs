//! A node's disk report and the leader's reply. Format: docs/formats/peer.md, part 3.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::GroupId;

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const DISK_SPACE: u8 = NODE_KIND_FIRST + 5;

const ENVELOPE: Envelope = Envelope::new(DISK_SPACE, "disk space message");

pub(super) fn encode_request(group: GroupId, is_full: bool) -> Bytes {
    ENVELOPE.request(group, Bytes::copy_from_slice(&[u8::from(is_full)]))
}

/// Returns whether the sender's disk is full.
pub(crate) fn decode_request(body: &Bytes) -> Result<bool, MessageError> {
    match &body[..] {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(ENVELOPE.malformed()),
    }
}

/// Encodes whether this node leads, and the cluster's refusal, if any.
pub(crate) fn encode_reply(wall: WallMillis, leads: bool, refusal: Option<&str>) -> Bytes {
    let text = refusal.unwrap_or_default();
    let mut body = BytesMut::with_capacity(1 + text.len());
    body.put_u8(u8::from(leads));
    body.put_slice(text.as_bytes());
    ENVELOPE.reply(wall, body.freeze())
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Answer, MessageError> {
    let mut body = ENVELOPE.reply_body(reply)?;
    let leads = body.try_get_u8().map_err(|_| ENVELOPE.malformed())?;
    let text = String::from_utf8(body.into()).map_err(|_| ENVELOPE.malformed())?;
    match leads {
        0 if text.is_empty() => Ok(Answer::AskAnother),
        1 if text.is_empty() => Ok(Answer::DiskSpace),
        1 => Ok(Answer::Refused(text.into())),
        _ => Err(ENVELOPE.malformed()),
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
