//! The string and key commands that have opcodes of their own.
//!
//! `kelp_redis::opcode` reads their arguments. This module makes the log operations of them.

use kelp_redis::Settings;
use kelp_redis::acl::Action;
use kelp_redis::opcode::{KeyOpcode, KeyWrite, Ttl};
use kelp_redis::route::Opcode;
use kelp_state::access::check_operation;
use kelp_state::{
    ConditionRef, Expiry, KEY_BYTES_MAX, LARGE_VALUE_BYTES_MAX, OperationRef, StampMillis,
};
use kelp_wire::RespArguments;

use super::facts::Facts;
use super::{Form, Place, Reading};
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::{Answer, value_too_large};
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::relay::NUMBERED_WORDS_MAX;

/// A batch counts its parts in 16 bits.
const BATCH_KEYS_MAX: usize = u16::MAX as usize;

/// The place of a command with an opcode. It needs a Redis request for its options, its errors,
/// notifications and eviction, or because its user lacks the right of the opcode, which is all that
/// apply would see.
#[inline]
pub(super) fn place_of(opcode: Opcode, arguments: &Arguments<'_>, facts: &Facts<'_>) -> Place {
    const REQUEST: Place = Place::Log(Form::Request);
    let allows = |action| {
        facts
            .rights
            .is_some_and(|rights| rights.allow_on_each_key(action))
    };
    let may_log = |operation: &OperationRef<'_>| {
        facts
            .rights
            .is_some_and(|rights| check_operation(rights, facts.database, operation).is_ok())
    };
    match opcode {
        Opcode::Get => Place::View(Reading::Get),
        // Only a request reports one revision for all that it has changed.
        _ if facts.tracking.is_no_loop() => REQUEST,
        _ if facts.is_numbered && needs_kept_reply(opcode, arguments) => REQUEST,
        // No such key exists, which is an error only for the opcode.
        Opcode::Delete | Opcode::Unlink if !arguments.sent.from(1).all(is_valid_key) => REQUEST,
        Opcode::Delete | Opcode::Unlink if !allows(Action::Delete) => REQUEST,
        Opcode::Delete | Opcode::Unlink if arguments.sent.len() > 1 + BATCH_KEYS_MAX => REQUEST,
        Opcode::Delete | Opcode::Unlink if arguments.sent.len() > 2 => Place::Log(Form::Deletes),
        Opcode::Delete | Opcode::Unlink => Place::Log(Form::Operation(opcode)),
        Opcode::MultiSet | Opcode::Key(_) if facts.node.settings != Settings::default() => REQUEST,
        Opcode::MultiSet if arguments.sent.len().is_multiple_of(2) || !allows(Action::Set) => {
            REQUEST
        }
        Opcode::MultiSet => Place::Log(Form::Puts),
        Opcode::Key(_) => match operation_of(opcode, arguments) {
            Some((_, operation)) if may_log(operation) => Place::Log(Form::Operation(opcode)),
            _ => REQUEST,
        },
    }
}

/// A cancel returns what apply has kept. That is a Redis reply only for a request and for a plain put.
#[inline(never)]
fn needs_kept_reply(opcode: Opcode, arguments: &Arguments<'_>) -> bool {
    arguments.sent.len() <= NUMBERED_WORDS_MAX
        && !matches!(operation_of(opcode, arguments), Some((Answer::Ok, _)))
}

/// The operation of a write to one key, with the form of its reply; `None` if none expresses the call.
#[inline]
pub(crate) fn operation_of<'a, 'input>(
    opcode: Opcode,
    arguments: &'a Arguments<'input>,
) -> Option<&'a (Answer, OperationRef<'input>)> {
    let key = arguments.first();
    let parse = || match opcode {
        Opcode::Key(opcode) => single_operation(opcode, key, arguments.sent),
        Opcode::Delete | Opcode::Unlink => {
            Some((Answer::Deleted { keys: 1 }, OperationRef::Delete { key }))
        }
        _ => None,
    };
    arguments.operation.get_or_init(parse).as_ref()
}

#[inline]
fn single_operation<'a>(
    opcode: KeyOpcode,
    key: &'a [u8],
    arguments: RespArguments<'a>,
) -> Option<(Answer, OperationRef<'a>)> {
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
        KeyWrite::Expire(_) | KeyWrite::Delete => return None,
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

/// The error for a key or value of an invalid size.
#[inline]
pub(crate) fn size_failure(operation: &OperationRef<'_>) -> Option<Failure> {
    let (key, value_bytes) = match operation {
        OperationRef::Put { key, value, .. } | OperationRef::Append { key, value } => {
            (key, value.len())
        }
        OperationRef::CompareAndSwap { key, value, .. } => (key, value.map_or(0, <[u8]>::len)),
        OperationRef::Delete { key } | OperationRef::Increment { key, .. } => (key, 0),
        _ => return None,
    };
    if !is_valid_key(key) {
        return Some(Failure::new(format!(
            "ERR a key has 1 to {KEY_BYTES_MAX} bytes"
        )));
    }
    (value_bytes > LARGE_VALUE_BYTES_MAX).then(value_too_large)
}

fn is_valid_key(key: &[u8]) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_over_the_limits_are_refused_before_proposal() {
        let key = vec![b'k'; KEY_BYTES_MAX + 1];
        let value = vec![b'v'; LARGE_VALUE_BYTES_MAX + 1];
        let put = |key, value| size_failure(&OperationRef::put(key, value));
        assert_eq!(put(&key[1..], &value[1..]), None);
        assert!(put(&key, b"").is_some());
        assert!(put(b"", b"").is_some());
        assert!(
            put(b"k", &value).is_some_and(|text| text.to_string().contains("maximum allowed size"))
        );
    }
}
