//! Encodes replies, and refusals with retry and leader hints.

use std::time::Duration;

use bytes::BytesMut;
use kelp_state::{CommandReply, LogIndex, ReplyStatus};
use kelp_wire::{
    CollectionType, FEATURE_LARGE_VALUES, FEATURE_OMITTED_VALUES, FEATURE_REDIS,
    FEATURE_STOP_NOTICE, HELLO_VERSION, HelloReply, LeaderHint, Opcode, OperationResult,
    RESPONSE_VALUE_BYTES_MAX, RequestId, Response, ResponseFields, SessionToken, Status,
    TransactionReply, encode_error, encode_response,
};

use super::read::FRAME_BYTES_TARGET;
use super::session::RequestMark;
use crate::ports::connections::PortContext;
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

/// The suggested retry delay on overload or without a leader: about one election.
const RETRY_AFTER: Duration = Duration::from_millis(250);

const ANSWER_LOST: &str = "the write was executed, but its answer is no longer known";

/// Answers a hello.
pub(super) fn hello_reply(port: &PortContext, client_features: u32) -> HelloReply {
    HelloReply {
        version: HELLO_VERSION,
        features: client_features
            & (FEATURE_REDIS | FEATURE_STOP_NOTICE | FEATURE_LARGE_VALUES | FEATURE_OMITTED_VALUES),
        cluster: port.cluster,
        node: port.node,
    }
}

/// Appends the notice that the requests without a reply were not executed.
pub(super) fn stop_notice(out: &mut BytesMut) {
    let (id, fields) = (RequestId::new(0), ResponseFields::default());
    let text = "this node shuts down; try another node";
    encode_error(out, id, Opcode::UNKNOWN, Status::Unavailable, &fields, text);
}

/// Appends a reply with only a value.
pub(super) fn value(out: &mut BytesMut, mark: RequestMark, value: &[u8]) {
    put_response(
        out,
        &Response {
            value,
            ..Response::new(mark.id, mark.opcode, Status::Ok)
        },
    );
}

/// Appends a response, in several frames if its value does not fit into one.
#[inline]
pub(super) fn put_response(out: &mut BytesMut, response: &Response<'_>) {
    if response.value.len() <= RESPONSE_VALUE_BYTES_MAX {
        return encode_response(out, response);
    }
    put_parts(out, response);
}

/// Appends a response whose value is not empty, in frames of the usual size.
fn put_parts(out: &mut BytesMut, response: &Response<'_>) {
    /// More than the header and the fields of a frame.
    const OVERHEAD_BYTES: usize = 256;
    let mut parts = response.value.chunks(FRAME_BYTES_TARGET);
    out.reserve(response.value.len() + response.key.len() + parts.len() * OVERHEAD_BYTES);
    while let Some(value) = parts.next() {
        let is_last = parts.len() == 0;
        let part = Response {
            more: response.more || !is_last,
            key: if is_last { response.key } else { &[] },
            value,
            ..*response
        };
        encode_response(out, &part);
    }
}

/// Appends the refusal to return a value of `bytes`, which is more than the client takes.
pub(super) fn too_long(out: &mut BytesMut, mark: RequestMark, bytes: usize) -> Status {
    let bytes_max = mark.value_bytes_max();
    let text = format!("value of {bytes} bytes is over this client's limit of {bytes_max}");
    plain_refusal(out, mark, Status::TooLarge, &text);
    Status::TooLarge
}

/// Whether the answer of a transaction has a value that the client does not take.
pub(super) fn has_long_value(mark: RequestMark, answer: &[u8]) -> bool {
    let is_long = |result: &OperationResult<'_>| result.value.len() > mark.value_bytes_max();
    answer.len() > mark.value_bytes_max()
        && TransactionReply::decode(answer).is_some_and(|reply| reply.results.iter().any(is_long))
}

/// Appends a refusal, with hints if it is retryable.
pub(super) fn refusal(
    out: &mut BytesMut,
    mark: RequestMark,
    status: Status,
    text: &str,
    port: &PortContext,
) {
    if !matches!(
        status,
        Status::NoLeader | Status::Overloaded | Status::Unavailable
    ) {
        return plain_refusal(out, mark, status, text);
    }
    let hints = port.view.hints();
    let fields = ResponseFields {
        retry_after: Some(RETRY_AFTER),
        leader: hints.leader.as_ref().map(|(node, address)| LeaderHint {
            node: *node,
            address,
        }),
        ..ResponseFields::default()
    };
    encode_error(out, mark.id, mark.opcode.to_byte(), status, &fields, text);
}

/// Appends a refusal without retry hints.
pub(super) fn plain_refusal(out: &mut BytesMut, mark: RequestMark, status: Status, text: &str) {
    let fields = ResponseFields::default();
    encode_error(out, mark.id, mark.opcode.to_byte(), status, &fields, text);
}

/// Appends the outcome of a write and returns its status.
pub(super) fn write_outcome(
    out: &mut BytesMut,
    mark: RequestMark,
    outcome: &WriteOutcome,
    port: &PortContext,
) -> Status {
    let (status, text) = match outcome {
        WriteOutcome::Done { reply, index } => return command_reply(out, mark, reply, *index),
        WriteOutcome::NotExecuted(WriteRefusal::NoLeader) => {
            let hints = port.view.hints();
            refusal(out, mark, Status::NoLeader, &hints.no_leader_text, port);
            return Status::NoLeader;
        }
        WriteOutcome::NotExecuted(WriteRefusal::Overloaded) => (
            Status::Overloaded,
            "this node has too many writes without an answer; try again",
        ),
        WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed) => (
            Status::Unavailable,
            "deadline passed before any leader took the write",
        ),
        WriteOutcome::Executed => (Status::AnswerLost, ANSWER_LOST),
        WriteOutcome::Unknown => (
            Status::OutcomeUnknown,
            "deadline passed after the write was handed to the leader; \
             it may or may not be executed",
        ),
    };
    refusal(out, mark, status, text, port);
    status
}

fn command_reply(
    out: &mut BytesMut,
    mark: RequestMark,
    reply: &CommandReply,
    index: LogIndex,
) -> Status {
    let status = status_of(reply.status);
    if reply.status == ReplyStatus::WrongType {
        let text = wrong_type_text(&String::from_utf8_lossy(&reply.value));
        plain_refusal(out, mark, status, &text);
        return status;
    }
    if reply.status == ReplyStatus::CrossSlot {
        plain_refusal(out, mark, status, &String::from_utf8_lossy(&reply.value));
        return status;
    }
    if reply.status == ReplyStatus::OutOfMemory {
        let text =
            "the data is over maxmemory, and no key can be evicted; delete keys or raise the limit";
        plain_refusal(out, mark, status, text);
        return status;
    }
    if status.is_error() {
        return refused_command(out, mark, reply.status);
    }
    if has_long_value(mark, &reply.value) {
        let bytes_max = mark.value_bytes_max();
        let text =
            format!("the write was executed, but its answer has a value over {bytes_max} bytes");
        plain_refusal(out, mark, Status::AnswerLost, &text);
        return Status::AnswerLost;
    }
    let revision = reply.revision;
    let fields = ResponseFields {
        revision: (revision.get() > 0).then_some(revision),
        token: Some(SessionToken {
            index: index.get(),
            epoch: mark.shard.get().into(),
        }),
        ..ResponseFields::default()
    };
    let response = Response {
        fields,
        value: &reply.value,
        ..Response::new(mark.id, mark.opcode, status)
    };
    put_response(out, &response);
    status
}

/// The refusal to treat a collection of the named type as a plain value.
pub(super) fn wrong_type_text(name: &str) -> String {
    [CollectionType::REFUSAL, name].concat()
}

/// Appends the RESP reply to Redis commands that were read from a view.
pub(super) fn redis_read(
    out: &mut BytesMut,
    mark: RequestMark,
    value: &[u8],
    token: Option<SessionToken>,
) -> Status {
    let bytes_max = mark.reply_bytes_max();
    if value.len() > bytes_max {
        let text = format!("the reply is over {bytes_max} bytes; ask for less");
        plain_refusal(out, mark, Status::TooLarge, &text);
        return Status::TooLarge;
    }
    put_frames(out, mark, value, token);
    Status::Ok
}

/// Appends the RESP reply to Redis commands that the entry at `index` executed, if it is known.
pub(super) fn redis_written(
    out: &mut BytesMut,
    mark: RequestMark,
    value: Option<&[u8]>,
    index: LogIndex,
) -> Status {
    let bytes_max = mark.reply_bytes_max();
    let text = match value {
        Some(value) if value.len() <= bytes_max => {
            let token = SessionToken {
                index: index.get(),
                epoch: mark.shard.get().into(),
            };
            put_frames(out, mark, value, Some(token));
            return Status::Ok;
        }
        Some(_) => &format!("the write was executed, but its answer is over {bytes_max} bytes"),
        None => ANSWER_LOST,
    };
    plain_refusal(out, mark, Status::AnswerLost, text);
    Status::AnswerLost
}

/// Appends a value that is not empty, in as many frames as it needs.
fn put_frames(out: &mut BytesMut, mark: RequestMark, value: &[u8], token: Option<SessionToken>) {
    let mut response = Response::new(mark.id, mark.opcode, Status::Ok);
    (response.fields.token, response.value) = (token, value);
    put_parts(out, &response);
}

/// Appends the error of a refused command.
pub(super) fn refused_command(out: &mut BytesMut, mark: RequestMark, reply: ReplyStatus) -> Status {
    let status = status_of(reply);
    plain_refusal(out, mark, status, text_of(reply));
    status
}

/// The error message for a refused command.
fn text_of(status: ReplyStatus) -> &'static str {
    match status {
        ReplyStatus::ExecutedForgotten => ANSWER_LOST,
        ReplyStatus::SequenceTooFar => {
            "1,024 writes of the session before it have no answer yet; nothing was executed"
        }
        ReplyStatus::NotANumber => "the value is not a whole number in decimal digits",
        ReplyStatus::OutOfRange => "the sum would not fit 64 bits",
        ReplyStatus::SessionExpired => "the session is forgotten; open a new one",
        ReplyStatus::TryAgain => "other commands used up the log entry's budget; send it again",
        ReplyStatus::UnknownOpcode | ReplyStatus::UnknownFlags => {
            "not every node of the cluster knows this command yet"
        }
        ReplyStatus::KeyEmpty => "key is empty",
        ReplyStatus::KeyTooLong => "key is over the limit of the cluster",
        ReplyStatus::ValueTooLarge => {
            "value is over the limit of the cluster: 16 MiB, or 8 MiB until all members are upgraded"
        }
        ReplyStatus::Forbidden => {
            "the user has just lost the right to do that; nothing was executed"
        }
        ReplyStatus::TransactionTooLarge => {
            "the transaction would remove more than 1,000 keys of one range, or answer with more than \
             8 MiB (16 MiB with a larger value), or read more than 64 MiB"
        }
        _ => "the command is malformed",
    }
}

fn status_of(status: ReplyStatus) -> Status {
    match status {
        ReplyStatus::Ok => Status::Ok,
        ReplyStatus::ExecutedForgotten => Status::AnswerLost,
        ReplyStatus::NotFound => Status::NotFound,
        ReplyStatus::ConditionFalse => Status::ConditionFalse,
        ReplyStatus::SessionExpired => Status::SessionExpired,
        ReplyStatus::KeyTooLong | ReplyStatus::ValueTooLarge | ReplyStatus::TransactionTooLarge => {
            Status::TooLarge
        }
        ReplyStatus::UnknownOpcode | ReplyStatus::UnknownFlags => Status::Unsupported,
        ReplyStatus::Forbidden => Status::Refused,
        ReplyStatus::TryAgain => Status::Overloaded,
        ReplyStatus::OutOfMemory => Status::Unavailable,
        _ => Status::BadRequest,
    }
}
