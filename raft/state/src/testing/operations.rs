//! Short ways to write the operations of tests.

use bytes::Bytes;

use crate::model::{
    BatchBuilder, Condition, ConditionRef, DatabaseId, Deadline, Expiry, Operation, StampMillis,
    TransactionBuilder,
};

pub(crate) fn set(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
    Operation::put(key.into(), value.into())
}

/// Sets `key` to `value`.
pub(crate) fn set_expiring(key: &'static str, expiry: Expiry) -> Operation {
    let (key, value) = (key.into(), "value".into());
    Operation::Put { key, value, expiry }
}

pub(crate) fn get(key: &'static str) -> Operation {
    Operation::Get { key: key.into() }
}

pub(crate) fn remove(key: impl Into<Bytes>) -> Operation {
    Operation::Delete { key: key.into() }
}

pub(crate) fn increment(key: impl Into<Bytes>, delta: i64, expiry: Expiry) -> Operation {
    let key = key.into();
    Operation::Increment { key, delta, expiry }
}

pub(crate) fn append(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Operation {
    let (key, value) = (key.into(), value.into());
    Operation::Append { key, value }
}

pub(crate) fn expire(key: &'static str, expiry: Expiry) -> Operation {
    let key = key.into();
    Operation::Expire { key, expiry }
}

/// A compare-and-swap without expiry.
pub(crate) fn swap(key: impl Into<Bytes>, condition: Condition, value: Option<Bytes>) -> Operation {
    Operation::CompareAndSwap {
        key: key.into(),
        condition,
        value,
        expiry: Expiry::Never,
    }
}

pub(crate) fn delete_range(
    count_max: u32,
    first: impl Into<Bytes>,
    end: impl Into<Bytes>,
) -> Operation {
    Operation::DeleteRange {
        count_max,
        first: first.into(),
        end: end.into(),
    }
}

pub(crate) fn sweep(from: Deadline, count_max: u32) -> Operation {
    Operation::Sweep { from, count_max }
}

pub(crate) fn raise(version: u32) -> Operation {
    Operation::RaiseFeatures { version }
}

/// Announces the directory whose bytes are all `byte`.
pub(crate) fn announce(byte: u8) -> Operation {
    let directory = DatabaseId::from_bytes([byte; 16]);
    Operation::Announce { directory }
}

/// Puts, and deletes where there is no value.
pub(crate) fn batch<T: AsRef<[u8]>>(parts: &[(T, Option<T>)]) -> Operation {
    let mut batch = BatchBuilder::new();
    for (key, value) in parts {
        let added = match value {
            Some(value) => batch.put(key.as_ref(), value.as_ref(), Expiry::Never),
            None => batch.delete(key.as_ref()),
        };
        added.unwrap();
    }
    Operation::Batch(batch.finish().expect("it has parts"))
}

pub(crate) fn transaction(
    comparisons: &[(&[u8], ConditionRef<'_>)],
    then: &[Operation],
    otherwise: &[Operation],
) -> Operation {
    let mut transaction = TransactionBuilder::new();
    for (key, condition) in comparisons {
        transaction.compare(key, condition).unwrap();
    }
    for operation in then {
        transaction.then(&operation.borrow()).unwrap();
    }
    for operation in otherwise {
        transaction.otherwise(&operation.borrow()).unwrap();
    }
    Operation::Transaction(transaction.finish())
}

/// A time on the replicated clock.
pub(crate) fn clock(millis: u64) -> Deadline {
    Deadline::Clock(StampMillis::new(millis))
}
