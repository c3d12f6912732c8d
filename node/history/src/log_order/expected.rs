//! The replies of the reference model, in the terms of a history.

use bytes::Bytes;
use kelp_state::reference::Executed;
use kelp_state::{ReplyStatus, Revision};
use kelp_wire::{Status, TransactionReply};

use crate::operation::{Operation, Reply, Seen, Step};

/// The reply that the model expects for a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// The command is rejected.
    Refused,
    /// The command is executed.
    Replied {
        reply: Reply,
        /// How many keys it deleted.
        deleted: u64,
        /// Whether it changed anything.
        changes: bool,
    },
}

impl Expected {
    /// Translates the model's reply to `operation` into what a client sees.
    pub(super) fn of(operation: &Operation, executed: &Executed<'_>) -> Self {
        let reply = &executed.reply;
        if !matches!(
            reply.status,
            ReplyStatus::Ok | ReplyStatus::NotFound | ReplyStatus::ConditionFalse
        ) {
            return Self::Refused;
        }
        let changes = executed.changes.iter();
        let deleted = changes.map(|(.., value)| u64::from(value.is_none())).sum();
        let seen = match operation {
            Operation::Expire { .. } => Seen::Applied(reply.status == ReplyStatus::Ok),
            Operation::CompareAndSwap { .. } => {
                Seen::Applied(reply.status != ReplyStatus::ConditionFalse)
            }
            Operation::Delete { .. } => Seen::Deleted(deleted),
            Operation::Increment { .. } | Operation::Append { .. } => {
                let number = String::from_utf8_lossy(&reply.value).parse();
                Seen::Number(number.expect("the model replies with a decimal number"))
            }
            Operation::Transact { steps, .. } => Seen::Transacted(values_read(steps, &reply.value)),
            _ => Seen::Done,
        };
        // A batch of one delete counts as that delete, which has no revision for an absent key.
        let has_revision = reply.revision != Revision::ABSENT && seen != Seen::Deleted(0);
        let revision = has_revision.then_some(reply.revision);
        Self::Replied {
            reply: Reply { seen, revision },
            deleted,
            changes: !executed.changes.is_empty(),
        }
    }

    /// Whether the reply that the client received matches.
    pub(super) fn fits(&self, reported: &Reply) -> bool {
        let Self::Replied { reply, deleted, .. } = self else {
            return false;
        };
        let seen_fits = match (&reply.seen, &reported.seen) {
            (Seen::Done, Seen::Deleted(count)) => count == deleted,
            (expected, seen) => expected == seen,
        };
        let revision_fits = reported.revision.is_none() || reported.revision == reply.revision;
        seen_fits && revision_fits
    }

    pub(super) fn is_executed(&self) -> bool {
        matches!(self, Self::Replied { .. })
    }

    pub(super) fn changes(&self) -> bool {
        matches!(self, Self::Replied { changes: true, .. })
    }
}

/// The values that a transaction read; `None` if a condition did not hold.
fn values_read(steps: &[Step], reply: &[u8]) -> Option<Vec<Option<Bytes>>> {
    let reply = TransactionReply::decode(reply).expect("the model's reply is well-formed");
    let results = steps.iter().zip(&reply.results);
    let reads = results.filter(|(step, _)| matches!(step, Step::Read { .. }));
    let values = reads
        .map(|(_, read)| (read.status == Status::Ok).then(|| Bytes::copy_from_slice(read.value)));
    reply.succeeded.then(|| values.collect())
}
