//! The discovery request and reply. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::{GroupId, NodeId};

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const DISCOVER: u8 = NODE_KIND_FIRST + 1;

const ENVELOPE: Envelope = Envelope::new(DISCOVER, "discovery message");

/// Members in an answer, as many as a group may have.
const MEMBERS_MAX: usize = 64;

/// The sender's membership status, confirmed by a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberStatus {
    /// There is no log or no majority.
    Unknown = 0,
    Member = 1,
    /// It was removed or never added. This is final for its id.
    NotMember = 2,
}

/// A discovery reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DiscoveryReply {
    /// Whether the node has a log, which means that the cluster is initialized.
    pub(crate) has_log: bool,
    pub(crate) member_status: MemberStatus,
    /// Where it dials the others.
    pub(crate) addresses: Vec<(NodeId, String)>,
}

/// `own` is this node's peer address, empty if unknown.
pub(crate) fn encode_request(group: GroupId, own: &str) -> Bytes {
    let mut body = BytesMut::with_capacity(1 + own.len());
    put_text(&mut body, own);
    ENVELOPE.request(group, body.freeze())
}

/// Returns the sender's address, if it sent one.
pub(crate) fn decode_request(body: &Bytes) -> Result<Option<String>, MessageError> {
    let mut body = body.clone();
    let address = take_text(&mut body).filter(|_| body.is_empty());
    let address = address.ok_or(ENVELOPE.malformed())?;
    Ok((!address.is_empty()).then_some(address))
}

pub(crate) fn encode_reply(wall: WallMillis, reply: &DiscoveryReply) -> Bytes {
    let mut body = BytesMut::with_capacity(64);
    body.put_u8(u8::from(reply.has_log));
    body.put_u8(reply.member_status as u8);
    for (node, address) in reply.addresses.iter().take(MEMBERS_MAX) {
        body.put_u16(node.get());
        put_text(&mut body, address);
    }
    ENVELOPE.reply(wall, body.freeze())
}

pub(crate) fn decode_reply(reply: Bytes) -> Result<DiscoveryReply, MessageError> {
    decode_body(ENVELOPE.reply_body(reply)?).ok_or(ENVELOPE.malformed())
}

fn decode_body(mut body: Bytes) -> Option<DiscoveryReply> {
    let has_log = match body.try_get_u8().ok()? {
        0 => false,
        1 => true,
        _ => return None,
    };
    let member_status = match body.try_get_u8().ok()? {
        0 => MemberStatus::Unknown,
        1 => MemberStatus::Member,
        2 => MemberStatus::NotMember,
        _ => return None,
    };
    let mut addresses = Vec::new();
    while !body.is_empty() {
        let node = NodeId::new(body.try_get_u16().ok()?);
        addresses.push((node, take_text(&mut body)?));
        if addresses.len() > MEMBERS_MAX {
            return None;
        }
    }
    Some(DiscoveryReply {
        has_log,
        member_status,
        addresses,
    })
}

/// Writes a text with a one-byte length prefix, which is enough for member addresses.
fn put_text(body: &mut BytesMut, text: &str) {
    let text = if text.len() > usize::from(u8::MAX) {
        ""
    } else {
        text
    };
    body.put_u8(u8::try_from(text.len()).unwrap_or(0));
    body.put_slice(text.as_bytes());
}

fn take_text(body: &mut Bytes) -> Option<String> {
    let length = usize::from(body.try_get_u8().ok()?);
    if length > body.len() {
        return None;
    }
    String::from_utf8(body.split_to(length).into()).ok()
}

#[cfg(test)]
mod tests;
