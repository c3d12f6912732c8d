//! The string and key commands that have opcodes of their own, which every feature version knows.
//!
//! They are cheaper than a Redis request: nothing is copied, and SET reads nothing.

use std::time::Duration;

use bytes::Bytes;
use kelp_raft::access::CREDENTIAL_BYTES;
use kelp_raft::{
    Batch, BatchBuilder, COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MAX, ConditionRef, Expiry,
    KEY_BYTES_MAX, OperationRef, VALUE_BYTES_MAX,
};
use kelp_redis::Settings;
use kelp_redis::acl::Action;
use kelp_redis::arguments::integer;
use kelp_redis::table::Spec;
use kelp_wire::RespArguments;

use super::expiry::{SetOptions, expiry_of};
use super::reply_clock::{PIECE_TIME_MAX, REPLY_TIME_MAX};
use super::{DEADLINE, Mark, Read, Session, Wait};
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::redis_port::answer::{Answer, SYNTAX, too_large_text};
use crate::ports::redis_port::execute::request_too_large;

impl Session {
    /// Starts a command of the right arity. Returns `None`, and does nothing, if it needs a Redis
    /// request: for its options, its errors, notifications and eviction, or because the user lacks
    /// the right of the opcode.
    pub(super) fn with_own_opcode(
        &mut self,
        mark: Mark,
        spec: &Spec,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let settings = self.settings();
        match spec.name {
            "get" => self.read(
                mark,
                Read::Get(self.database, Bytes::copy_from_slice(arguments.get(1)?)),
            ),
            // No such key exists, which is an error only for the opcode.
            "del" | "unlink" if settings.is_some() && !arguments.from(1).all(is_valid_key) => {
                return None;
            }
            "unlink" if !self.may_log_batch(Action::Delete) => return None,
            "mset" if !self.may_log_batch(Action::Set) => return None,
            "del" | "unlink" => self.delete(mark, arguments),
            _ if settings.is_some_and(|settings| settings != Settings::default()) => return None,
            "mset" if !arguments.len().is_multiple_of(2) => self.set_all(mark, arguments),
            "flushdb" | "flushall" if settings.is_none() => self.flush(mark, spec.name, arguments),
            name if spec.group == "string" || settings.is_none() => {
                let (answer, operation) = single_operation(name, arguments)?;
                self.may_log(&operation).then_some(())?;
                self.write(mark, answer, &operation);
            }
            _ => return None,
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
            if let Some(text) = fault(&put) {
                return self.error(mark, &text);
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
            if let Some(text) = fault(&OperationRef::Delete { key }) {
                return self.error(mark, &text);
            }
            if batch.delete(key).is_err() {
                return self.delete_in_pieces(mark, arguments);
            }
        }
        let batch: Vec<Batch> = batch.finish().into_iter().collect();
        self.write_batches(mark, Answer::Deleted { keys }, &batch);
    }

    pub(super) fn write(&mut self, mut mark: Mark, answer: Answer, operation: &OperationRef<'_>) {
        if let Some(text) = fault(operation).or_else(|| self.disk_full_error(operation)) {
            return self.error(mark, &text);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, std::slice::from_ref(operation));
    }

    /// Why a write that adds data is refused while a disk is full.
    fn disk_full_error(&self, operation: &OperationRef<'_>) -> Option<String> {
        let reason = self.context.port.disk_space.refusal()?;
        operation.may_add_data().then(|| format!("OOM {reason}"))
    }

    /// Hands checked operations to the proposer, which are executed together.
    pub(super) fn submit(&mut self, mark: Mark, database: u8, operations: &[OperationRef<'_>]) {
        let now = self.now();
        if matches!(mark.wait, Wait::Flush | Wait::Deletion) {
            // Each chunk has its own timeout.
            self.reply_clock.begin(now);
            self.reply_clock.allow(PIECE_TIME_MAX);
        } else {
            self.reply_clock.allow(time_for(operations));
        }
        let deadline = now + self.context.outage.time_max(DEADLINE);
        self.lane.write(
            mark,
            Footprint::Everything,
            deadline,
            self.gate.log_credential(),
            |buffer| {
                for operation in operations {
                    let head = operation.head(database);
                    head.encode_into(operation.body_bytes(), buffer);
                    operation.encode_body_into(buffer);
                }
            },
        );
    }

    fn write_batches(&mut self, mut mark: Mark, answer: Answer, batches: &[Batch]) {
        let batches = batches
            .iter()
            .map(|batch| OperationRef::Batch(batch.borrow()));
        let batches: Vec<_> = batches.collect();
        let Some(first) = batches.first() else {
            return self.error(mark, SYNTAX);
        };
        let bytes = batches
            .iter()
            .map(|batch| COMMAND_HEAD_BYTES_MAX + batch.body_bytes() + CREDENTIAL_BYTES);
        if bytes.sum::<usize>() > COMMAND_BYTES_MAX {
            return self.refuse(mark, request_too_large());
        }
        if let Some(text) = self.disk_full_error(first) {
            return self.error(mark, &text);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, &batches);
    }
}

fn single_operation<'a>(
    name: &str,
    arguments: RespArguments<'a>,
) -> Option<(Answer, OperationRef<'a>)> {
    let (key, second) = (arguments.get(1)?, arguments.get(2));
    let add = |delta| {
        (
            Answer::Number,
            OperationRef::Increment {
                key,
                delta,
                expiry: Expiry::Never,
            },
        )
    };
    let put = |value, expiry| (Answer::Ok, OperationRef::Put { key, value, expiry });
    let put_if = |condition, expiry| OperationRef::CompareAndSwap {
        key,
        condition,
        value: second,
        expiry,
    };
    let expire = |expiry| (Answer::OneOrZero, OperationRef::Expire { key, expiry });
    Some(match name {
        "set" => match SetOptions::parse(arguments.from(3))? {
            SetOptions {
                condition: None,
                expiry,
            } => put(second?, expiry),
            SetOptions {
                condition: Some(condition),
                expiry,
            } => (Answer::OkOrNull, put_if(condition, expiry)),
        },
        "setnx" => (
            Answer::OneOrZero,
            put_if(ConditionRef::Absent, Expiry::Never),
        ),
        "setex" | "psetex" => put(arguments.get(3)?, expiry_of(name.as_bytes(), second?)?),
        "append" => (
            Answer::Number,
            OperationRef::Append {
                key,
                value: second?,
            },
        ),
        "incr" => add(1),
        "decr" => add(-1),
        "incrby" => add(integer(second?).ok()?),
        "decrby" => add(integer(second?).ok()?.checked_neg()?),
        "persist" => expire(Expiry::Never),
        "expire" | "pexpire" | "expireat" | "pexpireat" if arguments.len() == 3 => {
            match integer(second?).ok()? {
                ..=0 => (Answer::Deleted { keys: 1 }, OperationRef::Delete { key }),
                _ => expire(expiry_of(name.as_bytes(), second?)?),
            }
        }
        _ => return None,
    })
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

/// Validates key and value sizes. Returns the error, if any.
pub(super) fn fault(operation: &OperationRef<'_>) -> Option<String> {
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
        return Some(format!("ERR a key has 1 to {KEY_BYTES_MAX} bytes"));
    }
    (value_bytes > VALUE_BYTES_MAX).then(too_large_text)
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
        let put = |key, value| fault(&OperationRef::put(key, value));
        assert_eq!(put(&key[1..], &value[1..]), None);
        assert!(put(&key, b"").is_some());
        assert!(put(b"", b"").is_some());
        assert!(put(b"k", &value).is_some_and(|text| text.contains("maximum allowed size")));
    }
}
