//! Converts wire types to log types. The two formats evolve independently.
//!
//! The lists of a request that was decoded are within the limits of the log, too.

use kelp_raft::{
    Batch, BatchBuilder, CommandIdentity, Expiry, OperationRef, StampMillis,
    TRANSACTION_RANGE_KEYS_MAX, Transaction, TransactionBuilder,
};
use kelp_wire::{Operation, Operations, Step};

const FITS: &str = "a request has fewer items than the log can count";

pub(crate) fn expiry(expiry: kelp_wire::Expiry) -> Expiry {
    match expiry {
        kelp_wire::Expiry::Never => Expiry::Never,
        kelp_wire::Expiry::After(duration) => {
            Expiry::After(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
        }
        kelp_wire::Expiry::At(deadline) => Expiry::At(StampMillis::new(deadline)),
        kelp_wire::Expiry::Keep => Expiry::Keep,
    }
}

pub(super) fn identity(session: kelp_wire::Session) -> CommandIdentity {
    CommandIdentity {
        session: session.session,
        sequence: session.sequence,
        floor: session.floor,
    }
}

pub(super) fn batch(operations: Operations<'_>) -> Batch {
    let mut batch = BatchBuilder::new();
    for operation in operations.iter() {
        let added = match operation {
            Operation::Put { key, value } => batch.put(key, value, Expiry::Never),
            Operation::Delete { key } => batch.delete(key),
            Operation::Get { .. } | Operation::Expire { .. } | Operation::DeleteRange { .. } => {
                unreachable!("a batch with other operations is refused when it is decoded")
            }
        };
        added.expect(FITS);
    }
    batch.finish().expect("a batch of nothing is refused, too")
}

pub(super) fn transaction(transaction: kelp_wire::Transaction<'_>) -> Transaction {
    let mut builder = TransactionBuilder::new();
    for comparison in transaction.comparisons() {
        builder
            .compare(comparison.key, &comparison.condition)
            .expect(FITS);
    }
    for step in transaction.then.steps() {
        builder.then(&operation(step)).expect(FITS);
    }
    for step in transaction.otherwise.steps() {
        builder.otherwise(&operation(step)).expect(FITS);
    }
    builder.finish()
}

pub(crate) fn operation(step: Step<'_>) -> OperationRef<'_> {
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
            expiry: self::expiry(expiry),
        },
        Operation::DeleteRange { start, end } => OperationRef::DeleteRange {
            count_max: TRANSACTION_RANGE_KEYS_MAX,
            first: start,
            end,
        },
    }
}
