//! Per-opcode limit checks on keys, values and bounds.
//!
//! Used in both directions, so that a client never sends what a node would refuse.

use super::Request;
use crate::options::{RawOptions, tag};
use crate::{
    CURSOR_BYTES_MAX, FrameLimits, ITEM_COUNT_MAX, LARGE_VALUE_BYTES_MAX, Opcode, Operation,
    Operations, OptionFault, RequestError, Step, Transaction,
};

/// Checks the lengths of key and value.
pub(super) fn check_parts(
    opcode: Opcode,
    options: &RawOptions,
    key: &[u8],
    value: &[u8],
    limits: &FrameLimits,
) -> Result<(), RequestError> {
    match opcode {
        Opcode::Put => {
            check_key(key, limits)?;
            check_length(value, limits.value_bytes_max.min(LARGE_VALUE_BYTES_MAX))
        }
        // The contents of structured values are checked after decoding.
        Opcode::Cas | Opcode::Incr => {
            check_key(key, limits)?;
            check_value(value, limits)
        }
        Opcode::Get | Opcode::Delete | Opcode::Expire => {
            check_key(key, limits)?;
            check_absent(opcode, "value", value)
        }
        Opcode::Watch => {
            if options.has(tag::PREFIX) {
                check_key_length(key, limits.key_bytes_max)?;
            } else {
                check_key(key, limits)?;
            }
            check_absent(opcode, "value", value)
        }
        Opcode::Scan => check_scan(options, key, value, limits),
        Opcode::Echo
        | Opcode::Hello
        | Opcode::Batch
        | Opcode::Txn
        | Opcode::Session
        | Opcode::Members
        | Opcode::Backup => {
            check_absent(opcode, "key", key)?;
            check_value(value, limits)
        }
        Opcode::Status | Opcode::SlowLog | Opcode::Metrics => {
            check_absent(opcode, "key", key)?;
            check_absent(opcode, "value", value)
        }
    }
}

/// Checks the expiry, operations and comparisons of a decoded request.
pub(super) fn check_request(
    request: &Request<'_>,
    limits: &FrameLimits,
) -> Result<(), RequestError> {
    match request {
        Request::Put { options, .. }
        | Request::Cas { options, .. }
        | Request::Incr { options, .. }
        | Request::Expire { options, .. } => options.expiry.check(),
        Request::Batch { operations, .. } => {
            let opcode = Opcode::Batch;
            let is_write =
                |operation| matches!(operation, Operation::Put { .. } | Operation::Delete { .. });
            if !operations.iter().all(is_write) {
                return Err(RequestError::BadValue { opcode });
            }
            if operations.count() == 0 {
                return Err(RequestError::NoOperation { opcode });
            }
            check_operations(operations, limits)
        }
        Request::Txn { transaction, .. } => {
            let Transaction {
                then, otherwise, ..
            } = transaction;
            if then.count() == 0 && otherwise.count() == 0 {
                let opcode = Opcode::Txn;
                return Err(RequestError::NoOperation { opcode });
            }
            check_count(transaction.comparison_count())?;
            for comparison in transaction.comparisons() {
                check_key(comparison.key, limits)?;
            }
            check_operations(then, limits)?;
            check_operations(otherwise, limits)
        }
        _ => Ok(()),
    }
}

fn check_operations(operations: &Operations<'_>, limits: &FrameLimits) -> Result<(), RequestError> {
    check_count(operations.count())?;
    for operation in operations.steps() {
        if let Step::Operation(Operation::Expire { expiry, .. }) = operation {
            expiry.check()?;
        }
        if let Step::Operation(Operation::DeleteRange { start, end }) = operation {
            check_key_length(start, limits.key_bytes_max)?;
            check_key_length(end, limits.key_bytes_max)?;
            // An empty end means the end of the database. An empty range is allowed.
            if !end.is_empty() && end < start {
                return Err(RequestError::EndBeforeStart);
            }
        }
        operation
            .key()
            .map_or(Ok(()), |key| check_key(key, limits))?;
    }
    Ok(())
}

fn check_count(count: usize) -> Result<(), RequestError> {
    if count > ITEM_COUNT_MAX {
        return Err(RequestError::TooManyItems { count });
    }
    Ok(())
}

fn check_scan(
    options: &RawOptions,
    key: &[u8],
    value: &[u8],
    limits: &FrameLimits,
) -> Result<(), RequestError> {
    let has_cursor = options.has(tag::CURSOR);
    let (coming_from, going_to) = if options.has(tag::REVERSE) {
        (value, key)
    } else {
        (key, value)
    };
    if has_cursor && options.has(tag::REVERSE) && options.has(tag::PREFIX) {
        let fault = OptionFault::Misplaced;
        return Err(RequestError::BadOption {
            tag: tag::PREFIX,
            fault,
        });
    }
    if (has_cursor && coming_from.is_empty()) || (options.has(tag::PREFIX) && value.is_empty()) {
        return Err(RequestError::EmptyKey);
    }
    let bytes_max = if has_cursor {
        CURSOR_BYTES_MAX
    } else {
        limits.key_bytes_max
    };
    check_key_length(coming_from, bytes_max)?;
    check_key_length(going_to, limits.key_bytes_max)
}

fn check_key(key: &[u8], limits: &FrameLimits) -> Result<(), RequestError> {
    if key.is_empty() {
        return Err(RequestError::EmptyKey);
    }
    check_key_length(key, limits.key_bytes_max)
}

fn check_key_length(key: &[u8], bytes_max: usize) -> Result<(), RequestError> {
    if key.len() > bytes_max {
        return Err(RequestError::KeyTooLong {
            bytes: key.len(),
            bytes_max,
        });
    }
    Ok(())
}

pub(super) fn check_value(value: &[u8], limits: &FrameLimits) -> Result<(), RequestError> {
    check_length(value, limits.value_bytes_max)
}

fn check_length(value: &[u8], bytes_max: usize) -> Result<(), RequestError> {
    if value.len() > bytes_max {
        return Err(RequestError::ValueTooLong {
            bytes: value.len(),
            bytes_max,
        });
    }
    Ok(())
}

fn check_absent(opcode: Opcode, part: &'static str, bytes: &[u8]) -> Result<(), RequestError> {
    if bytes.is_empty() {
        return Ok(());
    }
    Err(RequestError::UnexpectedPart { opcode, part })
}
