//! The peer message `shards`. Format: docs/formats/shards.md.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_raft::NODE_KIND_FIRST;
use kelp_seams::WallMillis;
use kelp_state::access::Credential;
use kelp_state::shard::{ShardCommand, SharedTable};
use kelp_state::{
    Command, CommandRef, GroupId, LogIndex, Revision, decode_replies, encode_replies,
};

use super::ShardReport;
use crate::replica::envelope::{Envelope, MessageError};
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

/// Kind of the message.
pub(crate) const SHARDS: u8 = NODE_KIND_FIRST + 13;

const ENVELOPE: Envelope = Envelope::new(SHARDS, "message about shards");

const REPORT: u8 = 1;
const FLUSH: u8 = 2;
const EXECUTE: u8 = 3;
const NEWER: u8 = 4;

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
    /// Asks for the map or a table that is newer than the sender's.
    Newer(Versions),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    pub(super) map: Revision,
    pub(super) tables: [Revision; SharedTable::ALL.len()],
}

/// The answer to [`Request::Newer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Newer {
    Nothing,
    /// The same from a shard that rejoins too, and so may lack a split.
    Unsure,
    Copy(ShardCommand),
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
            Self::Newer(Versions { map, tables }) => {
                body.put_u8(NEWER);
                for version in [map].into_iter().chain(tables) {
                    body.put_u64(version.get());
                }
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
            [NEWER, ref rest @ ..] => {
                let revision = |bytes| Revision::new(u64::from_be_bytes(bytes));
                let (&[map, access, settings, functions], []) = rest.as_chunks() else {
                    return Err(ENVELOPE.malformed());
                };
                let (map, tables) = (revision(map), [access, settings, functions].map(revision));
                Ok(Self::Newer(Versions { map, tables }))
            }
            _ => Err(ENVELOPE.malformed()),
        }
    }
}

/// Whether a node answers this request whatever group it names. An old map lacks the newer shards.
pub(crate) fn is_for_any_group(body: &[u8]) -> bool {
    body.first() == Some(&NEWER)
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

pub(super) fn encode_newer(wall: WallMillis, newer: Option<&Newer>) -> Bytes {
    let body = match newer {
        None => vec![NOT_EXECUTED],
        Some(Newer::Nothing) => vec![DONE],
        Some(Newer::Unsure) => vec![UNKNOWN],
        Some(Newer::Copy(command)) => [&[DONE], &command.body()[..]].concat(),
    };
    ENVELOPE.reply(wall, body.into())
}

pub(super) fn decode_newer(reply: Bytes) -> Option<Newer> {
    match &ENVELOPE.reply_body(reply).ok()?[..] {
        [DONE] => Some(Newer::Nothing),
        [UNKNOWN] => Some(Newer::Unsure),
        [DONE, command @ ..] => ShardCommand::of_body(command).ok().map(Newer::Copy),
        _ => None,
    }
}

/// The fuzzing entry point for the decoders, which must not panic.
pub(crate) fn decode_all(bytes: &Bytes) {
    drop((Request::decode(bytes), decode_newer(bytes.clone())));
    drop((decode_report(bytes.clone()), decode_outcome(bytes.clone())));
}

#[cfg(test)]
mod tests {
    use kelp_raft::PeerRequest;
    use kelp_state::{CommandReply, Operation};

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
            Request::Newer(Versions {
                map: Revision::new(1),
                tables: [2, 3, 4].map(Revision::new),
            }),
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
        for newer in [
            None,
            Some(Newer::Nothing),
            Some(Newer::Unsure),
            Some(Newer::Copy(ShardCommand::Resume)),
        ] {
            all.push(encode_newer(wall, newer.as_ref()));
            assert_eq!(decode_newer(encode_newer(wall, newer.as_ref())), newer);
        }
        golden::check("shards.bin", &all.concat());
    }
}
