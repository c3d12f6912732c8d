//! Messages for reads: read index, leader confirmation and the replicated clock.
//!
//! The request for the clock has no body.

use bytes::{BufMut, BytesMut};
use kelp_state::{LogIndex, NodeId, StampMillis, Term};

use super::{LOG_ID_BYTES, VOTE_BYTES};
use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::type_config::{LogId, Vote};

const POINT: u8 = 0;
const NOT_LEADER: u8 = 1;
const NO_QUORUM: u8 = 2;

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

/// Asks the leader for a read index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadIndexRequest {
    /// The sender's submitted vote, read after its reads began. Without it, the body is empty.
    pub(crate) vote: Option<Vote>,
    /// An empty request needs commit notices, since its reply names no commit.
    pub(crate) notices: Notices,
}

/// The notices that a follower needs without delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Notices {
    None = 0,
    Commits = 1,
    CommitsAndSyncs = 2,
}

impl Codec for ReadIndexRequest {
    fn put(&self, out: &mut BytesMut) {
        if let Some(vote) = self.vote {
            vote.put(out);
            out.put_u8(self.notices as u8);
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        if reader.remaining() == 0 {
            let (vote, notices) = (None, Notices::Commits);
            return Ok(Self { vote, notices });
        }
        let vote = Some(Vote::read(reader)?);
        let notices = match reader.u8("notices")? {
            0 => Notices::None,
            1 => Notices::Commits,
            2 => Notices::CommitsAndSyncs,
            other => return Err(CodecError::undefined("notices", other)),
        };
        Ok(Self { vote, notices })
    }

    fn capacity(&self) -> usize {
        VOTE_BYTES + 1
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReadIndexReply {
    /// Reads that follow this position are linearizable. The id is the last committed entry, if the
    /// request's vote is for the leader that wrote it.
    Point(ReadPoint, Option<LogId>),
    /// The node does not lead; it may know who does.
    NotLeader(Option<NodeId>),
    /// The node leads, but no majority confirmed it in time.
    NoQuorum,
}

impl Codec for ReadIndexReply {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Point(point, committed) => {
                out.put_u8(POINT);
                out.put_u64(point.term.get());
                out.put_u64(point.index.get());
                out.put_u64(point.time.get());
                if let Some(committed) = committed {
                    committed.put(out);
                }
            }
            Self::NotLeader(leader) => {
                out.put_u8(NOT_LEADER);
                out.put_u8(u8::from(leader.is_some()));
                if let Some(leader) = leader {
                    out.put_u16(leader.get());
                }
            }
            Self::NoQuorum => out.put_u8(NO_QUORUM),
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(match reader.u8("read outcome")? {
            POINT => {
                let point = ReadPoint {
                    term: Term::new(reader.u64("term")?),
                    index: LogIndex::new(reader.u64("log index")?),
                    time: StampMillis::new(reader.u64("replicated time")?),
                };
                let committed = (reader.remaining() > 0).then(|| LogId::read(reader));
                Self::Point(point, committed.transpose()?)
            }
            NOT_LEADER => {
                let is_present = reader.flag("leader present")?;
                let leader = is_present.then(|| reader.u16("leader")).transpose()?;
                Self::NotLeader(leader.map(NodeId::new))
            }
            NO_QUORUM => Self::NoQuorum,
            other => return Err(CodecError::undefined("read outcome", other)),
        })
    }

    fn capacity(&self) -> usize {
        1 + 8 + 8 + 8 + LOG_ID_BYTES
    }
}

/// Asks a voter whether it knows of a leader or candidate after the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConfirmRequest {
    /// The round of reads that waits for the answer.
    pub(crate) round: u64,
    /// The sender's vote.
    pub(crate) vote: Vote,
}

impl Codec for ConfirmRequest {
    fn put(&self, out: &mut BytesMut) {
        out.put_u64(self.round);
        self.vote.put(out);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            round: reader.u64("round")?,
            vote: Vote::read(reader)?,
        })
    }

    fn capacity(&self) -> usize {
        8 + VOTE_BYTES
    }
}

/// The answer to a [`ConfirmRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfirmReply {
    /// The round of the request.
    pub(crate) round: u64,
    /// Whether the voter knows of no later leader or candidate.
    pub(crate) confirms: bool,
}

impl Codec for ConfirmReply {
    fn put(&self, out: &mut BytesMut) {
        out.put_u64(self.round);
        out.put_u8(u8::from(self.confirms));
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            round: reader.u64("round")?,
            confirms: reader.flag("leader confirmed")?,
        })
    }

    fn capacity(&self) -> usize {
        8 + 1
    }
}

/// A voter's replicated clock; `None` if it does not know the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClockReply(pub(crate) Option<StampMillis>);

impl Codec for ClockReply {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.0.is_some()));
        if let Some(time) = self.0 {
            out.put_u64(time.get());
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let is_known = reader.flag("time known")?;
        let time = is_known
            .then(|| reader.u64("replicated time"))
            .transpose()?;
        Ok(Self(time.map(StampMillis::new)))
    }

    fn capacity(&self) -> usize {
        1 + 8
    }
}
