//! Hands writes to the lane. A usual one goes there from the input, without an allocation.
//!
//! ```text
//! input -> encoded request of the connection -> group of the lane -> open sub-batch
//! ```

use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::{OWN_COMMANDS_FEATURES, OperationRef, RELEASE_0_3_FEATURES};
use kelp_redis::Request;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::Route;
use kelp_redis::table::{Flag, Keys};
use kelp_seams::Monotonic;
use kelp_wire::RespArguments;

use super::touch::touches;
use super::{Mark, Session, Wait};
use crate::ports::connections::lane::GROUPED_BYTES_MAX;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::state::Supply;
use crate::ports::redis_port::timeouts::DEADLINE;

#[derive(Default)]
pub(super) struct Requests {
    /// The newest small request.
    encoded: Vec<u8>,
    /// Its slot, if there is no other copy from which to repeat it.
    slot: Option<u64>,
    /// The cluster's feature version when it was last seen. It never falls.
    features: u32,
}

impl Requests {
    pub(super) fn allocated(&self) -> usize {
        self.encoded.capacity()
    }

    /// Frees the buffer, unless its request is at or after the slot `next_reply`.
    pub(super) fn release(&mut self, next_reply: u64) {
        if self.slot.is_none_or(|slot| slot < next_reply) {
            self.encoded = Vec::new();
        }
    }

    fn take_buffer(&mut self) -> Vec<u8> {
        self.slot = None;
        self.encoded.clear();
        std::mem::take(&mut self.encoded)
    }
}

impl Session {
    /// Starts a command of the right arity on a plain connection, if its opcode has not. Returns
    /// `None`, and does nothing, unless it is a small write that `admit` would only propose.
    pub(super) fn propose_in_place(
        &mut self,
        mut mark: Mark,
        command: &Command,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let is_usual = matches!(command.route, Route::Log | Route::Opcode(_))
            && mark.bytes <= GROUPED_BYTES_MAX
            && self.context.port.disk_space.refusal().is_none()
            && (!self.is_cluster || has_one_key(command))
            && self.has_features(OWN_COMMANDS_FEATURES);
        is_usual.then_some(())?;
        let key = arguments.get(1).filter(|_| has_one_key(command));
        let settings = self.settings()?;
        if touches(command, Some(settings), &self.client) {
            self.context.registry().samples.add(self.database, key?);
        }
        let mut request = self.requests.take_buffer();
        Request::encode_command(arguments.from(0), self.version, false, &mut request);
        mark.wait = Wait::Request;
        let footprint = self.footprint_of(self.database, key);
        let operation = OperationRef::Redis { request: &request };
        self.enqueue(mark, self.database, &[operation], footprint);
        if self.pops.supplies.is_on() {
            let supply = Supply::of(command, arguments).filter(|_| !settings.is_full);
            let group = self.lane.open_group();
            self.pops.supplies.note_write(group, footprint, supply);
        }
        (self.requests.encoded, self.requests.slot) = (request, Some(mark.slot));
        Some(())
    }

    /// The request of the command in `slot`, if that is still the last one.
    pub(super) fn take_repeatable(&mut self, slot: u64) -> Option<Arc<Call>> {
        if self.requests.slot != Some(slot) || !self.replies.is_last(slot) {
            return self.replies.take_repeatable(slot);
        }
        let request = Request::decode(Bytes::copy_from_slice(&self.requests.encoded));
        Some(self.call_of(request.expect("this connection has encoded it")))
    }

    /// Sends a call to the log, or refuses it and returns `None`. Returns its footprint, which the
    /// caller must report to the supplies.
    pub(super) fn enqueue_call(&mut self, mark: Mark, call: &Call) -> Option<Footprint> {
        let footprint = self.footprint_of(call.database, only_key(mark, call));
        let whole = &call.request;
        if !whole.is_transaction && mark.bytes <= GROUPED_BYTES_MAX {
            let mut request = self.requests.take_buffer();
            let arguments = whole.commands[0].iter().map(|argument| &argument[..]);
            Request::encode_command(arguments, whole.version, whole.is_disk_full, &mut request);
            let operation = OperationRef::Redis { request: &request };
            self.enqueue(mark, call.database, &[operation], footprint);
            self.requests.encoded = request;
        } else {
            let encoded = call.encode(&self.lane.replica().raft);
            let encoded = encoded.map_err(|error| self.refuse(mark, error));
            let (request, time_max) = encoded.ok()?;
            self.reply_clock.allow(time_max);
            let operation = OperationRef::Redis { request: &request };
            self.enqueue(mark, call.database, &[operation], footprint);
        }
        Some(footprint)
    }

    /// Hands checked operations to the lane, which are executed together.
    pub(super) fn enqueue(
        &mut self,
        mark: Mark,
        database: u8,
        operations: &[OperationRef<'_>],
        footprint: Footprint,
    ) {
        let deadline = self.write_deadline();
        let credential = self.login.gate.log_credential();
        let encode = |buffer: &mut bytes::BytesMut| {
            for operation in operations {
                let head = operation.head(database);
                head.encode_into(operation.body_bytes(), buffer);
                operation.encode_body_into(buffer);
            }
        };
        let lane = &mut self.lane;
        if matches!(operations, [only] if only.body_bytes() <= GROUPED_BYTES_MAX) {
            lane.write_in_group(mark, footprint, deadline, credential, encode);
        } else {
            lane.write(mark, Footprint::Everything, deadline, credential, encode);
        }
    }

    /// The deadline of the writes of this pass.
    pub(super) fn write_deadline(&mut self) -> Monotonic {
        self.now() + self.context.outage.time_max(DEADLINE)
    }

    /// Whether anything compares the key of the next write. If not, it need not be hashed.
    pub(super) fn compares_keys(&self) -> bool {
        self.lane.has_grouped_reads() || self.pops.supplies.is_on()
    }

    fn footprint_of(&self, database: u8, key: Option<&[u8]>) -> Footprint {
        key.filter(|_| self.compares_keys())
            .map_or(Footprint::Everything, |key| {
                Footprint::of_key(database, key)
            })
    }

    /// Whether apply keeps the order of the commands that it defers.
    pub(super) fn is_upgraded(&mut self) -> bool {
        self.has_features(RELEASE_0_3_FEATURES)
    }

    fn has_features(&mut self, features: u32) -> bool {
        if self.requests.features < features {
            self.requests.features = self.lane.replica().raft.features();
        }
        self.requests.features >= features
    }
}

/// The keys that decide the reply to a read.
pub(super) fn footprint_of_read(mark: Mark, read: &Read) -> Footprint {
    match read {
        Read::Get(database, key) => Footprint::of_key(*database, key),
        Read::Request(call) => only_key(mark, call).map_or(Footprint::Everything, |key| {
            Footprint::of_key(call.database, key)
        }),
        Read::Size(_) | Read::Keys(..) | Read::Scan(..) => Footprint::Everything,
    }
}

/// The key of a call that can touch no other.
fn only_key(mark: Mark, call: &Call) -> Option<&[u8]> {
    let (command, [arguments]) = (mark.command?, &call.request.commands[..]) else {
        return None;
    };
    // As in EXISTS and BLPOP, whose keys are followed by nothing or by a timeout.
    let names_one = match command.keys {
        Keys::Range(1, -1, 1) => arguments.len() == 2,
        Keys::Range(1, -2, 1) => arguments.len() == 3 && command.has(Flag::Blocking),
        _ => has_one_key(command),
    };
    names_one
        .then(|| arguments.get(1))
        .flatten()
        .map(|key| &key[..])
}

/// Whether every call of the command touches only the key at position 1, in the current database.
pub(super) fn has_one_key(command: &Command) -> bool {
    matches!(command.keys, Keys::OneKey)
        && !command.is(Property::DatabaseAfterKey)
        && !command.is(Property::ReadsByPattern)
}
