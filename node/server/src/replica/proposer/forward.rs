//! The peer message that forwards a sub-batch to the leader.
//!
//! The sub-batch is encoded exactly as in the log entry. The reply is the state machine's outcome
//! or an error. Format: docs/formats/peer.md, part 3.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::{EnvelopeError, NODE_KIND_FIRST, PeerReply, PeerRequest};
use kelp_seams::WallMillis;
use kelp_state::{GroupId, LogIndex, NodeId, SubBatch, SubBatchOutcome};

use super::packer::{SubmitError, SubmitResult};

#[cfg(test)]
mod tests;

/// Kind of a forwarded sub-batch.
pub(crate) const FORWARD: u8 = NODE_KIND_FIRST;

const OUTCOME: u8 = 0;
const NOT_LEADER: u8 = 1;
const OVERLOADED: u8 = 2;
const UNKNOWN: u8 = 3;
const UNREADABLE: u8 = 4;

/// Stands for "no leader known"; node ids start at 1.
const NO_NODE: u16 = 0;

/// Bytes that are not a message of this version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ForwardError {
    #[error("malformed forward message: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    #[error("malformed outcome in a forward message")]
    Outcome(#[from] kelp_state::DecodeError),
}

pub(crate) fn encode_request(group: GroupId, sub_batch: &SubBatch) -> Bytes {
    kelp_raft::copy_step(sub_batch.encoded_bytes(), || {
        let (kind, body) = (FORWARD, sub_batch.encode());
        PeerRequest { kind, group, body }.encode()
    })
}

/// An invalid forward request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RequestError {
    /// Another version wrote it. The sender gets an error reply.
    #[error("unreadable sub-batch")]
    Unreadable(#[from] kelp_state::DecodeError),
    /// It carries another node's id. The connection is closed.
    #[error("the sub-batch is another node's")]
    OfAnother,
}

/// Decodes a forward request and checks that the sub-batch belongs to the sender.
pub(crate) fn decode_request(from: NodeId, body: &Bytes) -> Result<SubBatch, RequestError> {
    let sub_batch = SubBatch::decode(body)?;
    if sub_batch.id.node != from {
        return Err(RequestError::OfAnother);
    }
    sub_batch.check_commands()?;
    Ok(sub_batch)
}

pub(crate) fn encode_reply(wall: WallMillis, result: &SubmitResult) -> Bytes {
    let mut body = BytesMut::new();
    match result {
        Ok((outcome, index)) => {
            body.put_u8(OUTCOME);
            body.put_u64(index.get());
            outcome.encode_into(&mut body);
        }
        Err(SubmitError::NotLeader { leader }) => {
            body.put_u8(NOT_LEADER);
            body.put_u16(leader.map_or(NO_NODE, NodeId::get));
        }
        Err(SubmitError::Overloaded) => body.put_u8(OVERLOADED),
        Err(SubmitError::Unknown) => body.put_u8(UNKNOWN),
        Err(SubmitError::Unreadable) => body.put_u8(UNREADABLE),
    }
    PeerReply {
        kind: FORWARD,
        wall,
        body: body.freeze(),
    }
    .encode()
}

/// Decodes a reply; the inner result is the leader's answer.
pub(crate) fn decode_reply(reply: Bytes) -> Result<SubmitResult, ForwardError> {
    let PeerReply { kind, mut body, .. } = PeerReply::decode(reply)?;
    if kind != FORWARD {
        return Err(ForwardError::Malformed("the reply is of another kind"));
    }
    let result = match body
        .try_get_u8()
        .map_err(|_| ForwardError::Malformed("the reply is empty"))?
    {
        OUTCOME => {
            let index = body
                .try_get_u64()
                .map_err(|_| ForwardError::Malformed("the outcome has no index"))?;
            return Ok(Ok((SubBatchOutcome::decode(&body)?, LogIndex::new(index))));
        }
        NOT_LEADER => {
            let leader = body
                .try_get_u16()
                .map_err(|_| ForwardError::Malformed("the refusal names no leader"))?;
            Err(SubmitError::NotLeader {
                leader: (leader != NO_NODE).then(|| NodeId::new(leader)),
            })
        }
        OVERLOADED => Err(SubmitError::Overloaded),
        UNKNOWN => Err(SubmitError::Unknown),
        UNREADABLE => Err(SubmitError::Unreadable),
        _ => return Err(ForwardError::Malformed("the reply has an unknown shape")),
    };
    if body.has_remaining() {
        return Err(ForwardError::Malformed("bytes follow the reply"));
    }
    Ok(result)
}
