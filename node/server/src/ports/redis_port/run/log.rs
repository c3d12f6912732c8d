//! Hands writes to the lane. A usual one goes there from the input, without an allocation.
//!
//! ```text
//! input -> encoded request of the connection -> group of the lane -> open sub-batch
//! ```

pub(crate) mod operations;

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Request;
use kelp_redis::command::{Command, Staging};
use kelp_redis::route::Pop;
use kelp_redis::shard::has_only_one_key;
use kelp_redis::table::{Flag, Keys};
use kelp_state::{CommandReply, OperationRef, ReplyStatus, is_digest};

use super::Next;
use super::incoming::Incoming;
use super::pops::Pops;
use super::staged::GROWN;
use super::task::propose_alone;
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::blocking::AwaitedPushes;
use crate::ports::redis_port::command_meta::{CommandMeta, Wait};
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::pops::SentPop;
use crate::ports::redis_port::proposal::{Purpose, is_deferred};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::{CommandLane, CommandOrder};
use crate::ports::redis_port::state::{Elements, PushedElements};
use crate::ports::redis_port::steps::stage;
use crate::replica::proposer::outbox::WriteOutcome;

#[derive(Default)]
pub(crate) struct Log {
    /// The newest small request.
    encoded: Vec<u8>,
    /// Its slot, if there is no other copy from which to repeat it.
    slot: Option<u64>,
    /// The slot of the last PUBLISH.
    last_publish: Option<u64>,
    pub(crate) pops: Pops,
    pub(crate) pushed: PushedElements,
    awaited_pushes: AwaitedPushes,
}

impl Log {
    /// Hands checked operations to the lane, which are executed together.
    #[inline]
    pub(crate) fn submit(
        &mut self,
        connection: &Connection,
        lane: &mut CommandLane,
        pass: &mut InputPass,
        meta: &CommandMeta,
        operations: &[OperationRef<'_>],
    ) {
        let database = connection.database;
        let footprint = match operations {
            [only] if self.compares_keys(lane) => Footprint::of_operation(database, only),
            _ => Footprint::Everything,
        };
        enqueue(
            connection, lane, pass, meta, database, operations, footprint,
        );
        self.pushed.forget(footprint);
    }

    /// Encodes a small request straight from the input.
    #[inline]
    pub(crate) fn request(
        &mut self,
        connection: &Connection,
        lane: &mut CommandLane,
        pass: &mut InputPass,
        meta: &CommandMeta,
        incoming: &Incoming<'_, '_>,
    ) {
        let (context, database) = (&connection.context, connection.database);
        let (command, sent) = (incoming.command, incoming.arguments.sent);
        let is_disk_full = pass.facts(context).admission.full_disk.is_some();
        self.encoded.clear();
        Request::encode_command(sent.from(0), meta.version, is_disk_full, &mut self.encoded);
        self.slot = Some(meta.slot);
        let key = sent.get(1).filter(|_| has_only_one_key(command));
        let (footprint, request) = (self.footprint_of(lane, database, key), &self.encoded);
        let operation = &[OperationRef::Redis { request }];
        enqueue(connection, lane, pass, meta, database, operation, footprint);
        if meta.wait == Wait::Pop {
            self.pushed.forget(footprint);
            let pop = SentPop::Encoded {
                request: self.encoded[..].into(),
                credential: connection.login.gate.actor().credential,
                database,
                is_move: command.pop() == Some(Pop::Move),
            };
            return self.pops.insert(meta.slot, pop);
        }
        self.awaited_pushes
            .note_sent(context, database, command, sent);
        if self.pushed.is_on() {
            let added =
                Elements::of(command, sent).filter(|_| !pass.facts(context).settings.is_full);
            self.pushed.note_write(lane.open_group(), footprint, added);
        }
    }

    /// Like [`Log::request`], for one that was copied. An error means that it was not sent.
    pub(crate) fn propose(
        &mut self,
        connection: &Connection,
        lane: &mut CommandLane,
        replies: &mut Replies,
        pass: &mut InputPass,
        meta: &CommandMeta,
        call: Arc<Call>,
    ) -> Result<()> {
        let footprint = self.enqueue_call(connection, lane, replies, pass, meta, &call)?;
        self.pushed.forget(footprint);
        if meta.wait == Wait::Pop {
            self.pops.insert(meta.slot, SentPop::Call(call));
        } else {
            self.awaited_pushes.note_call(&connection.context, &call);
            replies.slots.keep_for_repeat(call);
        }
        Ok(())
    }

    /// Takes the outcome of a request that has no [`whole_reply`].
    pub(crate) fn proposed(
        &self,
        connection: &Connection,
        replies: &mut Replies,
        meta: &CommandMeta,
        outcome: WriteOutcome,
    ) -> Next {
        let WriteOutcome::Done { reply, .. } = &outcome else {
            return Next::NoReply(outcome);
        };
        let context = Arc::clone(&connection.context);
        let repeatable = self.take_repeatable(connection, replies, meta.slot);
        let staging = || meta.command.and_then(Command::staging);
        match (reply.status, repeatable) {
            (_, Some(call)) if is_deferred(&outcome) => propose_alone(connection, call),
            (ReplyStatus::TransactionTooLarge, Some(call)) if call.staging().is_some() => {
                Next::alone(async move {
                    Next::executed(match stage(&context, &call).await.transpose() {
                        Some(result) => result,
                        None => context.executed(outcome, Purpose::Command).await,
                    })
                })
            }
            (ReplyStatus::TransactionTooLarge, None)
                if staging().is_some_and(|own| own != Staging::Payload) =>
            {
                Next::Refuse(Failure::unavailable(GROWN))
            }
            _ => Next::Spawn(Box::pin(async move {
                Next::executed(context.executed(outcome, Purpose::Command).await)
            })),
        }
    }

    /// Sends a call to the log. Returns its footprint, which the caller must report to `pushed`.
    pub(crate) fn enqueue_call(
        &mut self,
        connection: &Connection,
        lane: &mut CommandLane,
        replies: &mut Replies,
        pass: &mut InputPass,
        meta: &CommandMeta,
        call: &Call,
    ) -> Result<Footprint> {
        let (database, whole) = (call.database, &call.request);
        let footprint = self.footprint_of(lane, database, only_key(meta, call));
        let mut send = |request: &[u8]| {
            let operation = &[OperationRef::Redis { request }];
            enqueue(connection, lane, pass, meta, database, operation, footprint);
        };
        if !whole.is_transaction && !whole.reports_revision && meta.bytes <= GROUPED_BYTES_MAX {
            self.slot = None;
            self.encoded.clear();
            let arguments = whole.commands[0].iter().map(|argument| &argument[..]);
            Request::encode_command(
                arguments,
                whole.version,
                whole.is_disk_full,
                &mut self.encoded,
            );
            send(&self.encoded);
        } else {
            let (request, time_max) = call.encode()?;
            replies.clock.allow(time_max);
            send(&request);
        }
        Ok(footprint)
    }

    /// Passes the open group to the proposer, and behind it the pops of those who wait for its pushes.
    #[inline]
    pub(crate) fn end_pass(&mut self, connection: &Connection, lane: &mut CommandLane) {
        lane.submit_group();
        if !self.awaited_pushes.is_empty() {
            let awaited_pushes = std::mem::take(&mut self.awaited_pushes);
            if lane.submit_earlier() {
                awaited_pushes.propose_pops(&connection.context);
            }
        }
    }

    pub(crate) fn note_publish(&mut self, slot: u64) {
        self.last_publish = Some(slot);
    }

    pub(crate) fn allocated(&self) -> usize {
        self.encoded.capacity() + self.pushed.allocated()
    }

    /// Frees the buffer, unless its request is at or after the slot `next_reply`.
    pub(crate) fn release(&mut self, next_reply: u64) {
        if self.slot.is_none_or(|slot| slot < next_reply) {
            self.encoded = Vec::new();
        }
    }

    /// Whether a PUBLISH waits for its turn.
    pub(crate) fn has_waiting_message(&self, order: &CommandOrder) -> bool {
        order
            .first_waiting()
            .is_some_and(|first| Some(first) <= self.last_publish)
    }

    /// The request of the command in `slot`, if that is still the last one.
    fn take_repeatable(
        &self,
        connection: &Connection,
        replies: &mut Replies,
        slot: u64,
    ) -> Option<Arc<Call>> {
        if self.slot != Some(slot) || !replies.slots.is_last(slot) {
            return replies.slots.take_repeatable(slot);
        }
        let request = Request::decode(Bytes::copy_from_slice(&self.encoded));
        Some(connection.call_of(request.expect("this connection has encoded it")))
    }

    /// Whether anything compares the key of the next write. If not, it need not be hashed.
    fn compares_keys(&self, lane: &CommandLane) -> bool {
        lane.has_grouped_reads() || self.pushed.is_on()
    }

    fn footprint_of(&self, lane: &CommandLane, database: u8, key: Option<&[u8]>) -> Footprint {
        key.filter(|_| self.compares_keys(lane))
            .map_or(Footprint::Everything, |key| {
                Footprint::of_key(database, key)
            })
    }
}

/// The reply in an outcome, if the request has succeeded and the reply is no digest.
#[inline]
pub(crate) fn whole_reply(outcome: &WriteOutcome) -> Option<&CommandReply> {
    let WriteOutcome::Done { reply, .. } = outcome else {
        return None;
    };
    (reply.status == ReplyStatus::Ok && !is_digest(reply)).then_some(reply)
}

fn enqueue(
    connection: &Connection,
    lane: &mut CommandLane,
    pass: &mut InputPass,
    meta: &CommandMeta,
    database: u8,
    operations: &[OperationRef<'_>],
    footprint: Footprint,
) {
    let deadline = pass.write_deadline(&connection.context);
    let credential = connection.login.gate.log_credential();
    let numbers = connection
        .numbers
        .as_deref()
        .filter(|_| operations.len() == 1);
    let encode = |buffer: &mut bytes::BytesMut| {
        for operation in operations {
            let head = operation
                .head(database)
                .numbered(numbers.map(|own| own.of(meta.slot)));
            head.encode_into(operation.body_bytes(), buffer);
            operation.encode_body_into(buffer);
        }
    };
    if matches!(operations, [only] if only.body_bytes() <= GROUPED_BYTES_MAX) {
        lane.write_in_group(*meta, footprint, deadline, credential, encode);
    } else {
        lane.write(*meta, Footprint::Everything, deadline, credential, encode);
    }
}

/// The key of a call that can touch no other.
pub(crate) fn only_key<'a>(meta: &CommandMeta, call: &'a Call) -> Option<&'a [u8]> {
    let (command, [arguments]) = (meta.command?, &call.request.commands[..]) else {
        return None;
    };
    // As in EXISTS and BLPOP, whose keys are followed by nothing or by a timeout.
    let names_one = match command.keys {
        Keys::Range(1, -1, 1) => arguments.len() == 2,
        Keys::Range(1, -2, 1) => arguments.len() == 3 && command.has(Flag::Blocking),
        _ => has_only_one_key(command),
    };
    names_one
        .then(|| arguments.get(1))
        .flatten()
        .map(|key| &key[..])
}

/// Whether the request has a script or a PUBLISH, whose messages apply delivers.
pub(crate) fn may_publish(call: &Call) -> bool {
    let mut commands = call.request.commands.iter();
    commands.any(|words| {
        Command::resolve(words).is_ok_and(|command| command.innermost(words).0.has(Flag::MayWrite))
    })
}
