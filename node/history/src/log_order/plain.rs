//! Commands of the log as the operations of a history.

use bytes::Bytes;
use kelp_state::{ConditionRef, Expiry, OperationRef};

use crate::operation::{Change, Condition, Operation, Step};

/// Converts a logged operation; `None` if histories cannot contain it.
pub(super) fn plain(operation: &OperationRef<'_>) -> Option<Operation> {
    let own = Bytes::copy_from_slice;
    Some(match *operation {
        OperationRef::Put { key, value, expiry } => match expiry {
            Expiry::Never => Operation::Write {
                key: own(key),
                value: own(value),
            },
            Expiry::After(millis) => Operation::Lease {
                key: own(key),
                value: own(value),
                millis,
            },
            Expiry::At(_) | Expiry::Keep => return None,
        },
        OperationRef::Expire { key, expiry } => Operation::Expire {
            key: own(key),
            millis: match expiry {
                Expiry::Never => None,
                Expiry::After(millis) => Some(millis),
                Expiry::At(_) | Expiry::Keep => return None,
            },
        },
        OperationRef::Delete { key } => Operation::Delete { key: own(key) },
        OperationRef::CompareAndSwap {
            key,
            condition,
            value,
            expiry: Expiry::Never,
        } => Operation::CompareAndSwap {
            key: own(key),
            condition: plain_condition(condition),
            value: value.map(own),
        },
        OperationRef::Increment {
            key,
            delta,
            expiry: Expiry::Never,
        } => Operation::Increment {
            key: own(key),
            delta,
        },
        OperationRef::Append { key, value } => Operation::Append {
            key: own(key),
            value: own(value),
        },
        OperationRef::Batch(batch) => {
            let parts = batch.parts().map(|part| match part {
                OperationRef::Put {
                    key,
                    value,
                    expiry: Expiry::Never,
                } => Some(Change::Put {
                    key: own(key),
                    value: own(value),
                }),
                OperationRef::Delete { key } => Some(Change::Delete { key: own(key) }),
                _ => None,
            });
            normal(Operation::Batch(parts.collect::<Option<_>>()?))
        }
        OperationRef::Transaction(transaction) => {
            let conditions = transaction.comparisons();
            let steps = transaction.operations(true).map(|step| match step {
                OperationRef::Get { key } => Some(Step::Read { key: own(key) }),
                OperationRef::Put {
                    key,
                    value,
                    expiry: Expiry::Never,
                } => Some(Step::Change(Change::Put {
                    key: own(key),
                    value: own(value),
                })),
                OperationRef::Delete { key } => {
                    Some(Step::Change(Change::Delete { key: own(key) }))
                }
                _ => None,
            });
            Operation::Transact {
                conditions: conditions
                    .map(|(key, condition)| (own(key), plain_condition(condition)))
                    .collect(),
                steps: steps.collect::<Option<_>>()?,
            }
        }
        _ => return None,
    })
}

fn plain_condition(condition: ConditionRef<'_>) -> Condition {
    match condition {
        ConditionRef::Exists => Condition::Exists,
        ConditionRef::Absent => Condition::Absent,
        ConditionRef::Value(value) => Condition::Value(Bytes::copy_from_slice(value)),
        ConditionRef::Revision(revision) => Condition::Revision(revision),
    }
}

/// Normalizes an operation: a batch of one change becomes that change.
pub(super) fn normal(operation: Operation) -> Operation {
    match operation {
        Operation::Batch(changes) if changes.len() == 1 => match changes.into_iter().next() {
            Some(Change::Put { key, value }) => Operation::Write { key, value },
            Some(Change::Delete { key }) => Operation::Delete { key },
            None => Operation::Batch(Vec::new()),
        },
        operation => operation,
    }
}
