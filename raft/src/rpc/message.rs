//! The peer message envelope and the Raft message bodies. See `docs/formats/peer.md`, part 2.
//!
//! The envelope is public because the node sends its own messages (kinds 64 and above) on the same
//! connections. The Raft bodies are private. They mirror openraft's requests field by field, but in
//! Kelp's own encoding, so that an openraft upgrade never changes the wire format.

mod append;
mod election;
mod read;
mod snapshot;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_seams::WallMillis;
use kelp_state::{GroupId, NodeId};

use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::large_copy::copy_step;
use crate::base::type_config::{LeaderId, LogId, Vote, node_of, raft_node};

pub(crate) use append::{AppendReply, SyncNoticeReply};
pub(crate) use election::Candidacy;
pub use read::ReadPoint;
pub(crate) use read::{
    ClockReply, ConfirmReply, ConfirmRequest, Notices, ReadIndexReply, ReadIndexRequest,
};
pub(crate) use snapshot::{
    BEGIN_BYTES_MAX, CHUNK_BYTES_MAX, Meta, Position, SnapshotBegin, SnapshotChunk, SnapshotReply,
    TransferId,
};

/// Version of the envelope and of all bodies.
pub(crate) const PEER_MESSAGE_VERSION: u8 = 1;

/// Kinds from here on belong to the node, below it to this crate.
pub const NODE_KIND_FIRST: u8 = 64;

/// Bytes before the body of a request.
const REQUEST_HEADER_BYTES: usize = 1 + 1 + 4;
/// Bytes before the body of a reply.
const REPLY_HEADER_BYTES: usize = 1 + 1 + 8;

/// Raft's kinds of peer message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RaftKind {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Transfer = 4,
    ReadIndex = 5,
    SnapshotBegin = 6,
    SnapshotChunk = 7,
    SnapshotFinish = 8,
    Confirm = 9,
    Clock = 10,
    SyncNotice = 11,
}

impl RaftKind {
    pub(crate) fn from_u8(value: u8) -> Option<Self> {
        Some(match value {
            1 => Self::Append,
            2 => Self::Vote,
            3 => Self::PreVote,
            4 => Self::Transfer,
            5 => Self::ReadIndex,
            6 => Self::SnapshotBegin,
            7 => Self::SnapshotChunk,
            8 => Self::SnapshotFinish,
            9 => Self::Confirm,
            10 => Self::Clock,
            11 => Self::SyncNotice,
            _ => return None,
        })
    }
}

/// Bytes that are not a peer message of a version that this node knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("peer message cannot be read: {0}")]
pub struct EnvelopeError(String);

impl From<CodecError> for EnvelopeError {
    fn from(error: CodecError) -> Self {
        Self(error.to_string())
    }
}

/// The envelope of a request between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRequest {
    /// The message kind; those below [`NODE_KIND_FIRST`] belong to Raft.
    pub kind: u8,
    /// The target Raft group.
    pub group: GroupId,
    /// The message itself.
    pub body: Bytes,
}

impl PeerRequest {
    /// Encodes the envelope with its body, which is copied.
    pub fn encode(&self) -> Bytes {
        let mut out = request_header(self.kind, self.group, self.body.len());
        out.put_slice(&self.body);
        out.freeze()
    }

    /// Decodes an envelope; the body shares `input`.
    pub fn decode(input: Bytes) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(input);
        reader.version(PEER_MESSAGE_VERSION, "version")?;
        let kind = reader.u8("kind")?;
        let group = GroupId::new(reader.u32("group")?);
        let body = reader.take_rest();
        Ok(Self { kind, group, body })
    }
}

/// The envelope of a reply between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerReply {
    /// The kind of the request that it answers.
    pub kind: u8,
    /// The replier's wall clock when it replied.
    pub wall: WallMillis,
    /// The message itself.
    pub body: Bytes,
}

impl PeerReply {
    /// Encodes the envelope with its body, which is copied.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(REPLY_HEADER_BYTES + self.body.len());
        out.put_u8(PEER_MESSAGE_VERSION);
        out.put_u8(self.kind);
        out.put_u64(self.wall.get());
        out.put_slice(&self.body);
        out.freeze()
    }

    /// Decodes an envelope; the body shares `input`.
    pub fn decode(input: Bytes) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(input);
        reader.version(PEER_MESSAGE_VERSION, "version")?;
        let kind = reader.u8("kind")?;
        let wall = WallMillis::new(reader.u64("wall clock")?);
        let body = reader.take_rest();
        Ok(Self { kind, wall, body })
    }
}

/// Encodes a request of Raft, envelope included.
pub(crate) fn encode_request(kind: RaftKind, group: GroupId, body: &impl Codec) -> Bytes {
    let bytes = body.capacity();
    let mut out = request_header(kind as u8, group, bytes);
    copy_step(bytes, || body.put(&mut out));
    out.freeze()
}

/// Starts a request whose body of about `body_bytes` the caller appends.
pub(crate) fn request_header(kind: u8, group: GroupId, body_bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(REQUEST_HEADER_BYTES + body_bytes);
    out.put_u8(PEER_MESSAGE_VERSION);
    out.put_u8(kind);
    out.put_u32(group.get());
    out
}

/// Bytes of an encoded vote.
const VOTE_BYTES: usize = 8 + 2 + 1;
/// Bytes of an encoded log id that is present.
const LOG_ID_BYTES: usize = 1 + 8 + 2 + 8;

/// Appends `bytes` after their `u32` length.
fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).expect("each part is bounded to a few megabytes"));
    out.put_slice(bytes);
}

impl Codec for LeaderId {
    fn put(&self, out: &mut BytesMut) {
        out.put_u64(self.term);
        out.put_u16(node_of(self.node_id).get());
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            term: reader.u64("term")?,
            node_id: raft_node(NodeId::new(reader.u16("leader")?)),
        })
    }
}

impl Codec for Vote {
    fn put(&self, out: &mut BytesMut) {
        self.leader_id.put(out);
        out.put_u8(u8::from(self.committed));
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            leader_id: LeaderId::read(reader)?,
            committed: reader.flag("vote committed")?,
        })
    }
}

impl Codec for LogId {
    fn put(&self, out: &mut BytesMut) {
        self.leader_id.put(out);
        out.put_u64(self.index);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self::new(LeaderId::read(reader)?, reader.u64("log index")?))
    }
}

impl Codec for Option<LogId> {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.is_some()));
        if let Some(id) = self {
            id.put(out);
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let is_present = reader.flag("log id present")?;
        is_present.then(|| LogId::read(reader)).transpose()
    }
}

#[cfg(test)]
mod tests;
