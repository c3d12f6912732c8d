//! The append request (log entries or a heartbeat) and its reply, and the reply to a sync notice.
//!
//! The body of a sync notice is a log id.

use bytes::{BufMut, BytesMut};
use openraft::raft::AppendEntriesRequest;

use super::{LOG_ID_BYTES, VOTE_BYTES, put_bytes};
use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::payload;
use crate::base::type_config::{LogId, RaftEntry, TypeConfig, Vote};

/// Bytes of an entry before its payload: term, leader, index, payload length.
const ENTRY_HEADER_BYTES: usize = 8 + 2 + 8 + 4;

const SUCCESS: u8 = 0;
const PARTIAL: u8 = 1;
const CONFLICT: u8 = 2;
const HIGHER_VOTE: u8 = 3;

impl Codec for AppendEntriesRequest<TypeConfig> {
    /// # Panics
    ///
    /// When the entries do not follow the previous log id without a gap: sending them would corrupt
    /// the log of the follower.
    fn put(&self, out: &mut BytesMut) {
        self.vote.put(out);
        self.prev_log_id.put(out);
        self.leader_commit.put(out);
        out.put_u32(u32::try_from(self.entries.len()).expect("entries per request are bounded"));
        for (expected, entry) in (next_index(self.prev_log_id)..).zip(&self.entries) {
            let index = entry.log_id.index;
            assert_eq!(index, expected, "entries to send must be contiguous");
            entry.log_id.put(out);
            put_bytes(out, &payload::encode(&entry.payload));
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let vote = Vote::read(reader)?;
        let prev_log_id = Codec::read(reader)?;
        let leader_commit = Codec::read(reader)?;
        let count = reader.length("entry count")?;
        if count > reader.remaining() / ENTRY_HEADER_BYTES {
            return Err(CodecError::Truncated("entries"));
        }
        let mut entries = Vec::with_capacity(count);
        let mut expected = next_index(prev_log_id);
        for _ in 0..count {
            let log_id = LogId::read(reader)?;
            if log_id.index != expected {
                return Err(CodecError::undefined("log index", log_id.index));
            }
            let next = expected.checked_add(1);
            expected = next.ok_or(CodecError::TooLarge("log index"))?;
            let bytes = reader.length("payload length")?;
            let payload = payload::decode(reader.bytes(bytes, "payload")?)?;
            entries.push(RaftEntry { log_id, payload });
        }
        Ok(Self {
            vote,
            prev_log_id,
            entries,
            leader_commit,
        })
    }

    fn capacity(&self) -> usize {
        let bytes = |entry: &RaftEntry| ENTRY_HEADER_BYTES + payload::entry_bytes(&entry.payload);
        VOTE_BYTES + 2 * LOG_ID_BYTES + 4 + self.entries.iter().map(bytes).sum::<usize>()
    }
}

fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}

/// A follower's answer to an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendReply {
    /// The log is durable up to the end of the request.
    Success,
    /// The log matches up to this entry, and the rest was refused for now.
    PartialSuccess(Option<LogId>),
    /// The log lacks the entry before those of the request.
    Conflict,
    /// The follower knows a later leader or candidate.
    HigherVote(Vote),
}

impl Codec for AppendReply {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Success => out.put_u8(SUCCESS),
            Self::PartialSuccess(matching) => {
                out.put_u8(PARTIAL);
                matching.put(out);
            }
            Self::Conflict => out.put_u8(CONFLICT),
            Self::HigherVote(vote) => {
                out.put_u8(HIGHER_VOTE);
                vote.put(out);
            }
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(match reader.u8("append outcome")? {
            SUCCESS => Self::Success,
            PARTIAL => Self::PartialSuccess(Codec::read(reader)?),
            CONFLICT => Self::Conflict,
            HIGHER_VOTE => Self::HigherVote(Vote::read(reader)?),
            other => return Err(CodecError::undefined("append outcome", other)),
        })
    }
}

/// A follower's answer to a sync notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SyncNoticeReply {
    /// If not, it never commits the entry because of this notice.
    pub(crate) has_committed: bool,
}

impl Codec for SyncNoticeReply {
    fn put(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.has_committed));
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let has_committed = reader.flag("has committed")?;
        Ok(Self { has_committed })
    }
}
