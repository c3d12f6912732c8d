//! The string and key commands that have opcodes of their own, which every feature version knows.
//!
//! `kelp_redis::opcode` reads their arguments. This module makes the log operations of them.

use std::time::Duration;

use bytes::Bytes;
use kelp_raft::access::CREDENTIAL_BYTES;
use kelp_raft::{
    Batch, BatchBuilder, COMMAND_HEAD_BYTES_MAX, ConditionRef, Expiry, KEY_BYTES_MAX, OperationRef,
    StampMillis, VALUE_BYTES_MAX, command_bytes_max, value_bytes_max,
};
use kelp_redis::acl::Action;
use kelp_redis::command::Command;
use kelp_redis::opcode::{KeyOpcode, KeyWrite, Ttl};
use kelp_redis::route::{Opcode, Route};
use kelp_redis::{DATABASE_COUNT, Settings};
use kelp_wire::{RespArguments, Status};

use super::sizes::needs_large_sizes;
use super::{Mark, Session, Wait};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::{Answer, value_too_large};
use crate::ports::redis_port::execute::request_too_large;
use crate::ports::redis_port::read::Read;
use crate::ports::redis_port::timeouts::{PIECE_TIME_MAX, REPLY_TIME_MAX};

const DATABASE_LAST: u8 = DATABASE_COUNT - 1;

impl Session {
    /// Starts a command of the right arity. Returns `None`, and does nothing, if it needs a Redis
    /// request: for its options, its errors, notifications and eviction, or because the user lacks
    /// the right of the opcode.
    pub(super) fn with_own_opcode(
        &mut self,
        mark: Mark,
        command: &Command,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let Route::Opcode(opcode) = command.route else {
            return None;
        };
        let settings = self.settings();
        match opcode {
            Opcode::Get => self.read(
                mark,
                Read::Get(self.database, Bytes::copy_from_slice(arguments.get(1)?)),
            ),
            // No such key exists, which is an error only for the opcode.
            Opcode::Delete | Opcode::Unlink
                if settings.is_some() && !arguments.from(1).all(is_valid_key) =>
            {
                return None;
            }
            Opcode::Unlink if !self.login.may_log_batch(Action::Delete) => return None,
            Opcode::Delete | Opcode::Unlink => self.delete(mark, arguments),
            Opcode::MultiSet | Opcode::Key(_)
                if settings.is_some_and(|settings| settings != Settings::default()) =>
            {
                return None;
            }
            // A Redis request waits for the first raise of a new cluster.
            Opcode::MultiSet | Opcode::Key(_)
                if settings.is_none() && needs_large_sizes(arguments.from(1)) =>
            {
                return None;
            }
            Opcode::MultiSet
                if arguments.len().is_multiple_of(2) || !self.login.may_log_batch(Action::Set) =>
            {
                return None;
            }
            Opcode::MultiSet => self.set_all(mark, arguments),
            // These use their opcodes only while the feature version has no Redis requests.
            Opcode::FlushDatabase
            | Opcode::FlushAll
            | Opcode::Key(KeyOpcode::Expire(_) | KeyOpcode::Persist)
                if settings.is_some() =>
            {
                return None;
            }
            Opcode::FlushDatabase => self.flush(mark, self.database..=self.database, arguments),
            Opcode::FlushAll => self.flush(mark, 0..=DATABASE_LAST, arguments),
            Opcode::Key(opcode) => {
                let (answer, operation) = single_operation(opcode, arguments)?;
                self.login.may_log(&operation).then_some(())?;
                self.write(mark, answer, &operation);
            }
        }
        Some(())
    }

    /// MSET key value [key value ...]: atomic for any number of keys.
    pub(super) fn set_all(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let mut batches = Vec::new();
        let mut batch = BatchBuilder::new();
        let mut pairs = arguments.from(1);
        while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
            let put = OperationRef::put(key, value);
            if let Some(failure) = size_error(&put, || self.features()) {
                return self.refuse(mark, failure);
            }
            if batch.put(key, value, Expiry::Never).is_err() {
                batches.extend(std::mem::take(&mut batch).finish());
                let first = batch.put(key, value, Expiry::Never);
                first.expect("an empty batch takes a put");
            }
        }
        batches.extend(batch.finish());
        self.write_batches(mark, Answer::Ok, &batches);
    }

    /// DEL key [key ...]: one command of the log, unless there are more keys than that can have.
    pub(super) fn delete(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let keys = arguments.len() - 1;
        if keys == 1 {
            let key = arguments.get(1).unwrap_or_default();
            let answer = Answer::Deleted { keys };
            return self.write(mark, answer, &OperationRef::Delete { key });
        }
        let mut batch = BatchBuilder::new();
        for key in arguments.from(1) {
            if let Some(failure) = size_error(&OperationRef::Delete { key }, || self.features()) {
                return self.refuse(mark, failure);
            }
            if batch.delete(key).is_err() {
                return self.delete_in_chunks(mark, arguments);
            }
        }
        let batch: Vec<Batch> = batch.finish().into_iter().collect();
        self.write_batches(mark, Answer::Deleted { keys }, &batch);
    }

    pub(super) fn write(&mut self, mut mark: Mark, answer: Answer, operation: &OperationRef<'_>) {
        if let Some(failure) =
            size_error(operation, || self.features()).or_else(|| self.disk_full_error(operation))
        {
            return self.refuse(mark, failure);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, std::slice::from_ref(operation));
    }

    /// Why a write that adds data is refused while a disk is full.
    fn disk_full_error(&self, operation: &OperationRef<'_>) -> Option<Failure> {
        let reason = self.context.port.disk_space.refusal()?;
        operation
            .may_add_data()
            .then(|| Failure::new(format!("OOM {reason}")).caused_by(Status::Unavailable))
    }

    /// Hands checked operations to the proposer, which are executed together.
    pub(super) fn submit(&mut self, mark: Mark, database: u8, operations: &[OperationRef<'_>]) {
        if matches!(mark.wait, Wait::Chunk) {
            // Each chunk has its own timeout.
            let now = self.now();
            self.reply_clock.begin(now);
            self.reply_clock.allow(PIECE_TIME_MAX);
        } else {
            self.reply_clock.allow(time_for(operations));
        }
        let footprint = match operations {
            [only] if self.compares_keys() => Footprint::of_operation(database, only),
            _ => Footprint::Everything,
        };
        self.enqueue(mark, database, operations, footprint);
        self.pops.supplies.forget(footprint);
    }

    fn write_batches(&mut self, mut mark: Mark, answer: Answer, batches: &[Batch]) {
        let batches = batches
            .iter()
            .map(|batch| OperationRef::Batch(batch.borrow()));
        let batches: Vec<_> = batches.collect();
        let Some(first) = batches.first() else {
            return self.refuse(mark, Failure::SYNTAX);
        };
        let bytes = batches
            .iter()
            .map(|batch| COMMAND_HEAD_BYTES_MAX + batch.body_bytes() + CREDENTIAL_BYTES);
        let bytes: usize = bytes.sum();
        if bytes > VALUE_BYTES_MAX && bytes > command_bytes_max(self.features()) {
            return self.refuse(mark, request_too_large(self.features()));
        }
        if let Some(failure) = self.disk_full_error(first) {
            return self.refuse(mark, failure);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, &batches);
    }
}

fn single_operation(
    opcode: KeyOpcode,
    arguments: RespArguments<'_>,
) -> Option<(Answer, OperationRef<'_>)> {
    let key = arguments.get(1)?;
    Some(match opcode.parse(arguments)? {
        KeyWrite::Put {
            value,
            ttl,
            must_exist,
        } => {
            let expiry = expiry_of(ttl);
            let condition = match must_exist {
                None => return Some((Answer::Ok, OperationRef::Put { key, value, expiry })),
                Some(true) => ConditionRef::Exists,
                Some(false) => ConditionRef::Absent,
            };
            let answer = if opcode == KeyOpcode::SetIfAbsent {
                Answer::OneOrZero
            } else {
                Answer::OkOrNull
            };
            (
                answer,
                OperationRef::CompareAndSwap {
                    key,
                    condition,
                    value: Some(value),
                    expiry,
                },
            )
        }
        KeyWrite::Append(value) => (Answer::Number, OperationRef::Append { key, value }),
        KeyWrite::Add(delta) => {
            let expiry = Expiry::Never;
            (
                Answer::Number,
                OperationRef::Increment { key, delta, expiry },
            )
        }
        KeyWrite::Expire(ttl) => {
            let expiry = expiry_of(ttl);
            (Answer::OneOrZero, OperationRef::Expire { key, expiry })
        }
        KeyWrite::Delete => (Answer::Deleted { keys: 1 }, OperationRef::Delete { key }),
    })
}

fn expiry_of(ttl: Ttl) -> Expiry {
    match ttl {
        Ttl::Never => Expiry::Never,
        Ttl::Keep => Expiry::Keep,
        Ttl::AfterMillis(millis) => Expiry::After(millis),
        Ttl::AtUnixMillis(millis) => Expiry::At(StampMillis::new(millis)),
    }
}

/// The reply timeout of an atomic write. Megabytes or tens of thousands of keys take seconds on a
/// slow cluster, and a client that sends that much expects to wait.
fn time_for(operations: &[OperationRef<'_>]) -> Duration {
    let seconds = operations.iter().map(|operation| {
        let keys = match operation {
            OperationRef::Batch(batch) => batch.count(),
            _ => 1,
        };
        operation.body_bytes() / (1 << 20) + keys / 2_000
    });
    REPLY_TIME_MAX + Duration::from_secs(seconds.sum::<usize>() as u64)
}

/// The error for a key or value of an invalid size. Only a large value needs the feature version.
pub(super) fn size_error(
    operation: &OperationRef<'_>,
    features: impl FnOnce() -> u32,
) -> Option<Failure> {
    let (key, value_bytes) = match operation {
        OperationRef::Put { key, value, .. } | OperationRef::Append { key, value } => {
            (key, value.len())
        }
        OperationRef::CompareAndSwap { key, value, .. } => (key, value.map_or(0, <[u8]>::len)),
        OperationRef::Delete { key }
        | OperationRef::Increment { key, .. }
        | OperationRef::Expire { key, .. } => (key, 0),
        _ => return None,
    };
    if !is_valid_key(key) {
        return Some(Failure::new(format!(
            "ERR a key has 1 to {KEY_BYTES_MAX} bytes"
        )));
    }
    let features = (value_bytes > VALUE_BYTES_MAX).then(features)?;
    (value_bytes > value_bytes_max(features)).then(|| value_too_large(features))
}

fn is_valid_key(key: &[u8]) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_writes_have_more_time_than_clients_wait() {
        let put = |bytes: usize| time_for(&[OperationRef::put(b"k", &vec![b'v'; bytes])]);
        assert_eq!(put(1_000_000), REPLY_TIME_MAX);
        assert_eq!(put(8 << 20), REPLY_TIME_MAX + Duration::from_secs(8));
        let mut batch = BatchBuilder::new();
        for _ in 0..50_000 {
            batch.delete(b"k").unwrap();
        }
        let batch = batch.finish().unwrap();
        let operations = [OperationRef::Batch(batch.borrow())];
        assert_eq!(
            time_for(&operations),
            REPLY_TIME_MAX + Duration::from_secs(25)
        );
    }

    #[test]
    fn writes_over_the_limits_are_refused_before_proposal() {
        let key = vec![b'k'; KEY_BYTES_MAX + 1];
        let value = vec![b'v'; VALUE_BYTES_MAX + 1];
        let put = |key, value| {
            size_error(&OperationRef::put(key, value), || {
                kelp_raft::SIZES_FEATURES - 1
            })
        };
        assert_eq!(
            size_error(&OperationRef::put(b"k", &value), || {
                kelp_raft::SIZES_FEATURES
            }),
            None
        );
        assert_eq!(put(&key[1..], &value[1..]), None);
        assert!(put(&key, b"").is_some());
        assert!(put(b"", b"").is_some());
        assert!(
            put(b"k", &value).is_some_and(|text| text.to_string().contains("maximum allowed size"))
        );
    }
}
