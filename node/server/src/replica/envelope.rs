//! The envelope and the error that the node's own peer messages share.
//!
//! Format: docs/formats/peer.md, part 3.

use bytes::Bytes;
use kelp_raft::{EnvelopeError, HandleError, PeerReply, PeerRequest};
use kelp_seams::WallMillis;
use kelp_state::GroupId;

/// The envelope of one kind of message.
#[derive(Clone, Copy)]
pub(crate) struct Envelope {
    kind: u8,
    /// What an error calls the message.
    name: &'static str,
}

impl Envelope {
    pub(crate) const fn new(kind: u8, name: &'static str) -> Self {
        Self { kind, name }
    }

    pub(crate) fn request(self, group: GroupId, body: Bytes) -> Bytes {
        let kind = self.kind;
        PeerRequest { kind, group, body }.encode()
    }

    pub(crate) fn reply(self, wall: WallMillis, body: Bytes) -> Bytes {
        let kind = self.kind;
        PeerReply { kind, wall, body }.encode()
    }

    /// The body of a reply, which must be of this kind.
    pub(crate) fn reply_body(self, reply: Bytes) -> Result<Bytes, MessageError> {
        if reply.is_empty() {
            return Err(MessageError::Refused);
        }
        let PeerReply { kind, body, .. } = PeerReply::decode(reply)?;
        (kind == self.kind).then_some(body).ok_or(self.malformed())
    }

    pub(crate) fn malformed(self) -> MessageError {
        MessageError::Malformed(self.name)
    }
}

/// Bytes that are not a message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MessageError {
    /// The empty reply that a removed node gets, or one of another shard.
    #[error("the peer refuses the requests of this node")]
    Refused,
    #[error("malformed {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
}

impl From<MessageError> for HandleError {
    fn from(error: MessageError) -> Self {
        Self::Malformed(error.to_string())
    }
}
