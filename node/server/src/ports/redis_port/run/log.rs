//! Hands writes to the lane. A usual one goes there from the input, without an allocation.
//!
//! ```text
//! input -> encoded request of the connection -> group of the lane -> open sub-batch
//! ```

mod operations;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::copy_step;
use kelp_redis::Request;
use kelp_redis::command::{Command, Property, Staging};
use kelp_redis::route::Pop;
use kelp_redis::shard::has_only_one_key;
use kelp_redis::table::{Flag, Keys};
use kelp_state::{OperationRef, ReplyStatus, is_digest};

use super::incoming::Incoming;
use super::parts::Parts;
use super::pops::{Pops, is_pop};
use super::staged::GROWN;
use super::task::propose_alone;
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::connections::lane::Lane;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::Answer;
use crate::ports::redis_port::blocking::Offers;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::mark::{Mark, Wait};
use crate::ports::redis_port::order::Order;
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::plan::Form;
use crate::ports::redis_port::plan::opcodes::operation_of;
use crate::ports::redis_port::pops::SentPop;
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::parts::turns::Step;
use crate::ports::redis_port::state::{Supplies, Supply};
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
    pub(crate) supplies: Supplies,
    offers: Offers,
}

impl Log {
    #[inline]
    pub(crate) fn start(&mut self, parts: &mut Parts, form: Form, incoming: &mut Incoming<'_, '_>) {
        let mut mark = incoming.open(parts);
        match form {
            Form::Operation(opcode) => {
                let (answer, operation) =
                    operation_of(opcode, incoming.arguments).expect("the plan has found it");
                mark.wait = Wait::Write(*answer);
                self.submit(parts, mark, std::slice::from_ref(operation));
            }
            Form::Puts => self.set_all(parts, mark, incoming.arguments.sent),
            Form::Deletes => self.delete_all(parts, mark, incoming.arguments.sent),
            Form::Request | Form::Pop => {
                let keeps_elements = matches!(form, Form::Pop) && is_pop(&parts.replies, mark);
                self.request(
                    parts,
                    mark,
                    incoming,
                    if keeps_elements {
                        Wait::Pop
                    } else {
                        Wait::Request
                    },
                );
            }
        }
    }

    /// Sends a request to the log, pipelined with the connection's other commands.
    pub(crate) fn propose(&mut self, parts: &mut Parts, mut mark: Mark, call: Arc<Call>) {
        if self.has_waiting_message(&parts.order) && may_publish(&call) {
            // Its messages would overtake that one.
            return parts.in_turn(mark, Turn::Alone, move |parts| {
                hand_to_log(parts, mark, call);
            });
        }
        mark.wait = Wait::Request;
        if let Some(footprint) = self.enqueue_call(parts, mark, &call) {
            self.supplies.forget(footprint);
            self.offers.note_call(&parts.context, &call);
            parts.replies.slots.keep_for_repeat(call);
        }
    }

    /// Takes the outcome of [`Log::propose`].
    pub(crate) fn proposed(&self, parts: &mut Parts, mark: Mark, outcome: WriteOutcome) {
        let WriteOutcome::Done { reply, .. } = &outcome else {
            return parts.written(mark, Answer::Number, &outcome);
        };
        let status = reply.status;
        if status == ReplyStatus::Ok && !is_digest(reply) {
            return parts.answer_copy(mark, &reply.value);
        }
        let context = Arc::clone(&parts.context);
        let then = move |parts: &mut Parts, result| parts.executed(mark, result);
        match (
            status,
            self.take_repeatable(&parts.connection, &mut parts.replies, mark.slot),
        ) {
            (ReplyStatus::TryAgain, Some(call)) => {
                propose_alone(parts, mark, call);
            }
            (ReplyStatus::TransactionTooLarge, Some(call)) if call.staging().is_some() => {
                let staged = async move {
                    match stage(&context, &call).await? {
                        Some(executed) => Ok(executed),
                        None => context.executed(outcome, Purpose::Command).await,
                    }
                };
                parts.alone(mark, staged, then);
            }
            (ReplyStatus::TransactionTooLarge, None)
                if mark
                    .command
                    .and_then(Command::staging)
                    .is_some_and(|own| own != Staging::Payload) =>
            {
                parts.refuse(mark, Failure::unavailable(GROWN));
            }
            _ => {
                let executed = async move { context.executed(outcome, Purpose::Command).await };
                parts.spawn(executed.boxed(), then);
            }
        }
    }

    /// Sends a call to the log, or refuses it and returns `None`. Returns its footprint, which the
    /// caller must report to the supplies.
    pub(crate) fn enqueue_call(
        &mut self,
        parts: &mut Parts,
        mark: Mark,
        call: &Call,
    ) -> Option<Footprint> {
        let footprint = self.footprint_of(&parts.lane, call.database, only_key(mark, call));
        let whole = &call.request;
        if !whole.is_transaction && !whole.reports_revision && mark.bytes <= GROUPED_BYTES_MAX {
            let mut request = self.take_buffer();
            let arguments = whole.commands[0].iter().map(|argument| &argument[..]);
            Request::encode_command(arguments, whole.version, whole.is_disk_full, &mut request);
            let operation = OperationRef::Redis { request: &request };
            enqueue(parts, mark, call.database, &[operation], footprint);
            self.encoded = request;
        } else {
            let encoded = call.encode().map_err(|error| parts.refuse(mark, error));
            let (request, time_max) = encoded.ok()?;
            parts.replies.clock.allow(time_max);
            let operation = OperationRef::Redis { request: &request };
            enqueue(parts, mark, call.database, &[operation], footprint);
        }
        Some(footprint)
    }

    /// Passes the open group to the proposer, and behind it the pops of those who wait for its pushes.
    #[inline]
    pub(crate) fn end_pass(&mut self, connection: &Connection, lane: &mut Lane<Mark, Read>) {
        lane.submit_group();
        if !self.offers.is_empty() {
            let offers = std::mem::take(&mut self.offers);
            if lane.submit_earlier() {
                offers.propose_pops(&connection.context);
            }
        }
    }

    pub(crate) fn note_publish(&mut self, slot: u64) {
        self.last_publish = Some(slot);
    }

    pub(crate) fn allocated(&self) -> usize {
        self.encoded.capacity() + self.supplies.allocated()
    }

    /// Frees the buffer, unless its request is at or after the slot `next_reply`.
    pub(crate) fn release(&mut self, next_reply: u64) {
        if self.slot.is_none_or(|slot| slot < next_reply) {
            self.encoded = Vec::new();
        }
    }

    /// Encodes a small request straight from the input. One that is large or may have to wait is copied.
    #[inline(never)]
    fn request(
        &mut self,
        parts: &mut Parts,
        mut mark: Mark,
        incoming: &mut Incoming<'_, '_>,
        wait: Wait,
    ) {
        let is_direct = mark.bytes <= GROUPED_BYTES_MAX
            && (wait != Wait::Pop || parts.connection.numbers.is_none())
            && !(incoming.command.is(Property::WrapsCommand)
                && self.has_waiting_message(&parts.order));
        if !is_direct {
            let call = parts
                .connection
                .single_call(incoming.arguments.take_words());
            return match wait {
                Wait::Pop => self.pop(parts, mark, call),
                _ => self.propose(parts, mark, call),
            };
        }
        let is_disk_full = parts.facts().admission.full_disk.is_some();
        let (command, sent) = (incoming.command, incoming.arguments.sent);
        let database = parts.connection.database;
        self.encoded.clear();
        Request::encode_command(sent.from(0), mark.version, is_disk_full, &mut self.encoded);
        self.slot = Some(mark.slot);
        mark.wait = wait;
        let footprint = self.footprint_of(
            &parts.lane,
            database,
            sent.get(1).filter(|_| has_only_one_key(command)),
        );
        enqueue(
            parts,
            mark,
            database,
            &[OperationRef::Redis {
                request: &self.encoded,
            }],
            footprint,
        );
        if wait == Wait::Pop {
            self.supplies.forget(footprint);
            let pop = SentPop::Encoded {
                request: self.encoded[..].into(),
                credential: parts.connection.login.gate.actor().credential,
                database,
                is_move: command.pop() == Some(Pop::Move),
            };
            return self.pops.insert(mark.slot, pop);
        }
        self.offers
            .note_sent(&parts.context, database, command, sent);
        if self.supplies.is_on() {
            let supply = Supply::of(command, sent).filter(|_| !parts.facts().settings.is_full);
            self.supplies
                .note_write(parts.lane.open_group(), footprint, supply);
        }
    }

    /// Like [`Log::propose`], for a pop that does not block.
    fn pop(&mut self, parts: &mut Parts, mut mark: Mark, call: Arc<Call>) {
        mark.wait = Wait::Pop;
        if let Some(footprint) = self.enqueue_call(parts, mark, &call) {
            self.supplies.forget(footprint);
            self.pops.insert(mark.slot, SentPop::Call(call));
        }
    }

    /// Whether a PUBLISH waits for its turn.
    fn has_waiting_message(&self, order: &Order<Step>) -> bool {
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
    fn compares_keys(&self, lane: &Lane<Mark, Read>) -> bool {
        lane.has_grouped_reads() || self.supplies.is_on()
    }

    fn footprint_of(&self, lane: &Lane<Mark, Read>, database: u8, key: Option<&[u8]>) -> Footprint {
        key.filter(|_| self.compares_keys(lane))
            .map_or(Footprint::Everything, |key| {
                Footprint::of_key(database, key)
            })
    }

    fn take_buffer(&mut self) -> Vec<u8> {
        self.slot = None;
        self.encoded.clear();
        std::mem::take(&mut self.encoded)
    }
}

/// Continues a command with [`Log::propose`].
pub(crate) fn hand_to_log(parts: &mut Parts, mark: Mark, call: Arc<Call>) {
    parts.hand_to(move |log: &mut Log, parts| {
        copy_step(mark.held_bytes, || log.propose(parts, mark, call));
    });
}

/// Hands checked operations to the lane, which are executed together.
pub(crate) fn enqueue(
    parts: &mut Parts,
    mark: Mark,
    database: u8,
    operations: &[OperationRef<'_>],
    footprint: Footprint,
) {
    let deadline = parts.write_deadline();
    let credential = parts.connection.login.gate.log_credential();
    let numbers = parts
        .connection
        .numbers
        .as_deref()
        .filter(|_| operations.len() == 1);
    let encode = |buffer: &mut bytes::BytesMut| {
        for operation in operations {
            let head = operation
                .head(database)
                .numbered(numbers.map(|own| own.of(mark.slot)));
            head.encode_into(operation.body_bytes(), buffer);
            operation.encode_body_into(buffer);
        }
    };
    let lane = &mut parts.lane;
    if matches!(operations, [only] if only.body_bytes() <= GROUPED_BYTES_MAX) {
        lane.write_in_group(mark, footprint, deadline, credential, encode);
    } else {
        lane.write(mark, Footprint::Everything, deadline, credential, encode);
    }
}

/// The key of a call that can touch no other.
pub(crate) fn only_key(mark: Mark, call: &Call) -> Option<&[u8]> {
    let (command, [arguments]) = (mark.command?, &call.request.commands[..]) else {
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
fn may_publish(call: &Call) -> bool {
    let mut commands = call.request.commands.iter();
    commands.any(|words| {
        Command::resolve(words).is_ok_and(|command| command.innermost(words).0.has(Flag::MayWrite))
    })
}
