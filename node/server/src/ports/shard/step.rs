//! The log operation of a transaction's step, by which its slot and its rights are checked too.

use kelp_state::{Expiry, OperationRef, StampMillis, TRANSACTION_RANGE_KEYS_MAX};
use kelp_wire::{Operation, Step};

pub(crate) fn operation_of_step(step: Step<'_>) -> OperationRef<'_> {
    let operation = match step {
        Step::Operation(operation) => operation,
        Step::Increment { key, delta } => {
            let expiry = Expiry::Never;
            return OperationRef::Increment { key, delta, expiry };
        }
        _ => unreachable!("a node decodes only the steps that it knows"),
    };
    match operation {
        Operation::Put { key, value } => OperationRef::put(key, value),
        Operation::Get { key } => OperationRef::Get { key },
        Operation::Delete { key } => OperationRef::Delete { key },
        Operation::Expire { key, expiry } => OperationRef::Expire {
            key,
            expiry: expiry_in_log(expiry),
        },
        Operation::DeleteRange { start, end } => OperationRef::DeleteRange {
            count_max: TRANSACTION_RANGE_KEYS_MAX,
            first: start,
            end,
        },
    }
}

pub(crate) fn expiry_in_log(expiry: kelp_wire::Expiry) -> Expiry {
    match expiry {
        kelp_wire::Expiry::Never => Expiry::Never,
        kelp_wire::Expiry::After(duration) => {
            Expiry::After(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
        }
        kelp_wire::Expiry::At(deadline) => Expiry::At(StampMillis::new(deadline)),
        kelp_wire::Expiry::Keep => Expiry::Keep,
    }
}
