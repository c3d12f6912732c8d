//! Converts wire types to log types. The two formats evolve independently.
//!
//! The lists of a request that was decoded are within the limits of the log, too.

use kelp_state::{Batch, BatchBuilder, CommandIdentity, Expiry, Transaction, TransactionBuilder};
use kelp_wire::{Operation, Operations};

use crate::ports::shard::operation_of_step;

const FITS: &str = "a request has fewer items than the log can count";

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
        builder.then(&operation_of_step(step)).expect(FITS);
    }
    for step in transaction.otherwise.steps() {
        builder.otherwise(&operation_of_step(step)).expect(FITS);
    }
    builder.finish()
}
