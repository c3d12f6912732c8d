//! The request for another replica's hash. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::{GroupId, LogIndex};

use crate::replica::envelope::{Envelope, MessageError};

/// Kind of the message.
pub(crate) const HASHES: u8 = NODE_KIND_FIRST + 6;

const ENVELOPE: Envelope = Envelope::new(HASHES, "hash request or reply");

/// The kind of hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// All entries up to an index, with their replies.
    Chain,
    /// The range of the state that the entry asks for.
    Range,
}

pub(super) fn encode_request(group: GroupId, subject: Subject, index: LogIndex) -> Bytes {
    let mut body = BytesMut::with_capacity(9);
    body.put_u8(match subject {
        Subject::Chain => 1,
        Subject::Range => 2,
    });
    body.put_u64(index.get());
    ENVELOPE.request(group, body.freeze())
}

pub(crate) fn decode_request(mut body: &[u8]) -> Result<(Subject, LogIndex), MessageError> {
    let subject = match body.try_get_u8() {
        Ok(1) => Subject::Chain,
        Ok(2) => Subject::Range,
        _ => return Err(ENVELOPE.malformed()),
    };
    let index = body.try_get_u64().map_err(|_| ENVELOPE.malformed())?;
    if body.is_empty() {
        Ok((subject, LogIndex::new(index)))
    } else {
        Err(ENVELOPE.malformed())
    }
}

/// The hash, or nothing when it is not known.
pub(crate) fn encode_reply(wall: WallMillis, hash: Option<u128>) -> Bytes {
    let body = hash.map_or_else(Bytes::new, |hash| {
        Bytes::copy_from_slice(&hash.to_be_bytes())
    });
    ENVELOPE.reply(wall, body)
}

pub(super) fn decode_reply(reply: Bytes) -> Result<Option<u128>, MessageError> {
    let body = ENVELOPE.reply_body(reply)?;
    if body.is_empty() {
        return Ok(None);
    }
    let hash = <[u8; 16]>::try_from(&body[..]).map_err(|_| ENVELOPE.malformed())?;
    Ok(Some(u128::from_be_bytes(hash)))
}
