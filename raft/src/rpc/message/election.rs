//! Votes, pre-votes and leader transfer, and their replies.

use bytes::{BufMut, BytesMut};
use kelp_state::NodeId;
use openraft::raft::{
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::type_config::{LogId, TypeConfig, Vote, node_of, raft_node};

const ACCEPTED: u8 = 0;
const VOTE_CHANGED: u8 = 1;
const LOG_NOT_FLUSHED: u8 = 2;

/// A request for a vote or a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the leader of the term before has asked the candidate to take over.
    pub(crate) is_transfer: bool,
}

impl Candidacy {
    pub(crate) fn of(request: &VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }

    /// The request for a voter whose present vote is `own`. A transfer overrides the lease of the
    /// leader that it names. The message names none, so the term decides.
    pub(crate) fn request(self, own: Option<Vote>) -> VoteRequest<TypeConfig> {
        let term_before = self.vote.leader_id.term.checked_sub(1);
        let from = own.filter(|own| self.is_transfer && Some(own.leader_id.term) == term_before);
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: from,
        }
    }
}

impl Codec for Candidacy {
    fn put(&self, out: &mut BytesMut) {
        self.vote.put(out);
        self.last_log_id.put(out);
        out.put_u8(u8::from(self.is_transfer));
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            vote: Vote::read(reader)?,
            last_log_id: Codec::read(reader)?,
            is_transfer: reader.flag("leadership transfer")?,
        })
    }
}

impl Codec for VoteResponse<TypeConfig> {
    fn put(&self, out: &mut BytesMut) {
        self.vote.put(out);
        out.put_u8(u8::from(self.vote_granted));
        self.last_log_id.put(out);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self {
            vote: Vote::read(reader)?,
            vote_granted: reader.flag("vote granted")?,
            last_log_id: Codec::read(reader)?,
        })
    }
}

impl Codec for TransferLeaderRequest<TypeConfig> {
    fn put(&self, out: &mut BytesMut) {
        self.from_leader().put(out);
        out.put_u16(node_of(*self.to_node_id()).get());
        self.last_log_id().copied().put(out);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let from = Vote::read(reader)?;
        let to = raft_node(NodeId::new(reader.u16("transfer target")?));
        Ok(Self::new(from, to, Codec::read(reader)?))
    }
}

impl Codec for TransferLeaderResponse<TypeConfig> {
    fn put(&self, out: &mut BytesMut) {
        match self {
            Ok(()) => out.put_u8(ACCEPTED),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                out.put_u8(VOTE_CHANGED);
                expected.put(out);
                actual.put(out);
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                out.put_u8(LOG_NOT_FLUSHED);
                expected.put(out);
                actual.put(out);
            }
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(match reader.u8("transfer outcome")? {
            ACCEPTED => Ok(()),
            VOTE_CHANGED => Err(TransferLeaderError::VoteChanged {
                expected: Vote::read(reader)?,
                actual: Vote::read(reader)?,
            }),
            LOG_NOT_FLUSHED => Err(TransferLeaderError::LogNotFlushed {
                expected: Codec::read(reader)?,
                actual: Codec::read(reader)?,
            }),
            other => return Err(CodecError::undefined("transfer outcome", other)),
        })
    }
}
