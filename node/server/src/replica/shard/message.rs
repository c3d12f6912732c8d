//! The peer message `shards`. Format: docs/formats/shards.md.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::access::Credential;
use kelp_raft::{
    Command, CommandRef, GroupId, LogIndex, NODE_KIND_FIRST, decode_replies, encode_replies,
};
use kelp_seams::WallMillis;

use super::ShardReport;
use crate::replica::envelope::{Envelope, MessageError};
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

/// Kind of the message.
pub(crate) const SHARDS: u8 = NODE_KIND_FIRST + 13;

const ENVELOPE: Envelope = Envelope::new(SHARDS, "message about shards");

const REPORT: u8 = 1;
const FLUSH: u8 = 2;
const EXECUTE: u8 = 3;

const NOT_EXECUTED: u8 = 0;
const UNKNOWN: u8 = 1;
const DONE: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Report,
    /// Starts a flush of the state, and then reports.
    Flush,
    /// Proposes a command in the receiver's group.
    Execute(Credential, Command),
}

impl Request {
    /// `group` is that of the receiver.
    pub(super) fn encode(&self, group: GroupId) -> Bytes {
        let mut body = BytesMut::new();
        match self {
            Self::Report => body.put_u8(REPORT),
            Self::Flush => body.put_u8(FLUSH),
            Self::Execute(credential, command) => {
                body.put_u8(EXECUTE);
                command.encode_into(&mut body);
                credential.attach(&mut body, 1);
            }
        }
        ENVELOPE.request(group, body.freeze())
    }

    pub(super) fn decode(body: &Bytes) -> Result<Self, MessageError> {
        match body[..] {
            [REPORT] => Ok(Self::Report),
            [FLUSH] => Ok(Self::Flush),
            [EXECUTE, ..] => {
                let whole = Command::decode(&body.slice(1..)).map_err(|_| ENVELOPE.malformed())?;
                let (head, body) = (whole.head(), &whole.body);
                let detached = Credential::detach(&CommandRef { head, body });
                let (credential, bare) = detached.ok_or(ENVELOPE.malformed())?;
                Ok(Self::Execute(
                    credential,
                    Command::new(bare.head, body.slice_ref(bare.body)),
                ))
            }
            _ => Err(ENVELOPE.malformed()),
        }
    }
}

pub(super) fn encode_report(wall: WallMillis, report: &ShardReport) -> Bytes {
    let json = serde_json::to_vec(report).expect("texts and numbers always encode");
    ENVELOPE.reply(wall, json.into())
}

/// `None` also for the empty reply of a node of another group.
pub(super) fn decode_report(reply: Bytes) -> Option<ShardReport> {
    serde_json::from_slice(&ENVELOPE.reply_body(reply).ok()?).ok()
}

pub(super) fn encode_outcome(wall: WallMillis, outcome: &WriteOutcome) -> Bytes {
    let mut body = BytesMut::new();
    match outcome {
        WriteOutcome::NotExecuted(_) => body.put_u8(NOT_EXECUTED),
        WriteOutcome::Executed | WriteOutcome::Unknown => body.put_u8(UNKNOWN),
        WriteOutcome::Done { reply, .. } => {
            body.put_u8(DONE);
            encode_replies(std::slice::from_ref(reply), &mut body);
        }
    }
    ENVELOPE.reply(wall, body.freeze())
}

/// The index of an outcome is 0, because its entry is in another log.
pub(super) fn decode_outcome(reply: Bytes) -> Option<WriteOutcome> {
    let mut body = ENVELOPE.reply_body(reply).ok()?;
    match body.try_get_u8().ok()? {
        NOT_EXECUTED => Some(WriteOutcome::NotExecuted(WriteRefusal::NoLeader)),
        DONE => Some(WriteOutcome::Done {
            reply: decode_replies(&body).ok()?.pop()?,
            index: LogIndex::new(0),
        }),
        _ => None,
    }
}

/// The fuzzing entry point for the decoders, which must not panic.
pub(crate) fn decode_all(bytes: &Bytes) {
    drop(Request::decode(bytes));
    drop((decode_report(bytes.clone()), decode_outcome(bytes.clone())));
}

#[cfg(test)]
mod tests {
    use kelp_raft::{CommandReply, Operation, PeerRequest, Revision};

    use super::*;
    use crate::golden;

    #[test]
    fn messages_round_trip_and_keep_their_bytes() {
        let command = Operation::put("k".into(), "v".into()).command(0);
        let mut all = Vec::new();
        for request in [
            Request::Report,
            Request::Flush,
            Request::Execute(Credential::Node, command),
        ] {
            all.push(request.encode(GroupId::new(2)));
            let body = PeerRequest::decode(request.encode(GroupId::new(2)))
                .unwrap()
                .body;
            assert_eq!(Request::decode(&body), Ok(request));
        }
        let (wall, report) = (WallMillis::new(5), ShardReport::default());
        let done = WriteOutcome::Done {
            reply: CommandReply::done(Revision::new(9)),
            index: LogIndex::new(0),
        };
        assert_eq!(
            decode_outcome(encode_outcome(wall, &done)).as_ref(),
            Some(&done)
        );
        assert_eq!(
            decode_report(encode_report(wall, &report)).as_ref(),
            Some(&report)
        );
        all.extend([encode_outcome(wall, &done), encode_report(wall, &report)]);
        golden::check("shards.bin", &all.concat());
    }
}
