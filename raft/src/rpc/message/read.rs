//! Messages for reads: a follower's read index request (no body) and leader confirmation.

use bytes::{BufMut, Bytes, BytesMut};
use kelp_state::{GroupId, LogIndex, NodeId, StampMillis, Term};

use super::{RaftKind, VOTE_BYTES, put_vote, read_vote, request_header};
use crate::base::codec::{CodecError, Reader};
use crate::base::type_config::Vote;

const POINT: u8 = 0;
const NOT_LEADER: u8 = 1;
const NO_QUORUM: u8 = 2;

/// Bytes of the longest reply.
const POINT_BYTES: usize = 1 + 8 + 8 + 8;

/// A position such that a read of a state that includes it is linearizable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadPoint {
    /// Term of the leader that wrote the entry.
    pub term: Term,
    /// The entry that must be applied before the read.
    pub index: LogIndex,
    /// The leader's current stamp. Remaining TTLs count from here, because the time in the state
    /// advances only with writes.
    pub time: StampMillis,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadIndexReply {
    /// Reads that follow this position are linearizable.
    Point(ReadPoint),
    /// The node does not lead; it may know who does.
    NotLeader(Option<NodeId>),
    /// The node leads, but no majority confirmed it in time.
    NoQuorum,
}

pub(crate) fn encode_read_reply(reply: &ReadIndexReply) -> Bytes {
    let mut out = BytesMut::with_capacity(POINT_BYTES);
    match reply {
        ReadIndexReply::Point(point) => {
            out.put_u8(POINT);
            out.put_u64(point.term.get());
            out.put_u64(point.index.get());
            out.put_u64(point.time.get());
        }
        ReadIndexReply::NotLeader(leader) => {
            out.put_u8(NOT_LEADER);
            out.put_u8(u8::from(leader.is_some()));
            if let Some(leader) = leader {
                out.put_u16(leader.get());
            }
        }
        ReadIndexReply::NoQuorum => out.put_u8(NO_QUORUM),
    }
    out.freeze()
}

pub(crate) fn decode_read_reply(body: Bytes) -> Result<ReadIndexReply, CodecError> {
    let mut reader = Reader::new(body);
    let reply = match reader.u8("read outcome")? {
        POINT => ReadIndexReply::Point(ReadPoint {
            term: Term::new(reader.u64("term")?),
            index: LogIndex::new(reader.u64("log index")?),
            time: StampMillis::new(reader.u64("replicated time")?),
        }),
        NOT_LEADER => {
            let leader = if reader.flag("leader present")? {
                Some(NodeId::new(reader.u16("leader")?))
            } else {
                None
            };
            ReadIndexReply::NotLeader(leader)
        }
        NO_QUORUM => ReadIndexReply::NoQuorum,
        other => return Err(CodecError::undefined("read outcome", other)),
    };
    reader.finish()?;
    Ok(reply)
}

/// Asks a voter whether it knows of a leader or candidate after the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfirmRequest {
    /// The round of reads that waits for the answer.
    pub(crate) round: u64,
    /// The sender's vote.
    pub(crate) vote: Vote,
}

/// Bytes of the body of a [`ConfirmRequest`].
const CONFIRM_BYTES: usize = 8 + VOTE_BYTES;

pub(crate) fn encode_confirm(group: GroupId, request: &ConfirmRequest) -> Bytes {
    let mut out = request_header(RaftKind::Confirm as u8, group, CONFIRM_BYTES);
    out.put_u64(request.round);
    put_vote(&mut out, &request.vote);
    out.freeze()
}

pub(crate) fn decode_confirm(body: Bytes) -> Result<ConfirmRequest, CodecError> {
    let mut reader = Reader::new(body);
    let request = ConfirmRequest {
        round: reader.u64("round")?,
        vote: read_vote(&mut reader)?,
    };
    reader.finish()?;
    Ok(request)
}

/// The answer to a [`ConfirmRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfirmReply {
    /// The round of the request.
    pub(crate) round: u64,
    /// Whether the voter knows of no later leader or candidate.
    pub(crate) confirms: bool,
}

pub(crate) fn encode_confirm_reply(reply: &ConfirmReply) -> Bytes {
    let mut out = BytesMut::with_capacity(8 + 1);
    out.put_u64(reply.round);
    out.put_u8(u8::from(reply.confirms));
    out.freeze()
}

pub(crate) fn decode_confirm_reply(body: Bytes) -> Result<ConfirmReply, CodecError> {
    let mut reader = Reader::new(body);
    let reply = ConfirmReply {
        round: reader.u64("round")?,
        confirms: reader.flag("leader confirmed")?,
    };
    reader.finish()?;
    Ok(reply)
}
