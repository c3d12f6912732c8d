//! The request for a member's feature versions. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::{GroupId, KnownFeatures};

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const FEATURES: u8 = NODE_KIND_FIRST + 7;

const ENVELOPE: Envelope = Envelope::new(FEATURES, "answer about feature versions");

/// The body that asks what the program supports, also while the node holds an upgrade.
pub(crate) const BESIDE_HOLD: &[u8] = &[1];

pub(super) fn encode_request_beside_hold(group: GroupId) -> Bytes {
    ENVELOPE.request(group, Bytes::from_static(BESIDE_HOLD))
}

pub(super) fn encode_request(group: GroupId) -> Bytes {
    ENVELOPE.request(group, Bytes::new())
}

pub(crate) fn encode_reply(wall: WallMillis, known: KnownFeatures) -> Bytes {
    let mut body = BytesMut::with_capacity(8);
    body.put_u32(known.oldest);
    body.put_u32(known.newest);
    ENVELOPE.reply(wall, body.freeze())
}

pub(super) fn decode_reply(reply: Bytes) -> Result<KnownFeatures, MessageError> {
    let mut body = ENVELOPE.reply_body(reply)?;
    if body.len() != 8 {
        return Err(ENVELOPE.malformed());
    }
    Ok(KnownFeatures {
        oldest: body.get_u32(),
        newest: body.get_u32(),
    })
}
