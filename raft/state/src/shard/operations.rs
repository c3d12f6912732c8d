//! The slot rule and the served slots for the operations of the log. `kelp-redis` checks its own
//! requests.

use kelp_redis::shard::{Cause, Scope, Served, Target};

use super::{ShardState, SlotRule};
use crate::model::{BatchRef, CommandReply, OperationRef, ReplyStatus};

/// The rule while an entry is applied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppliedRule {
    pub(crate) rule: SlotRule,
    /// Set once there are shards. The rule is enforced then.
    pub(crate) served: Option<Served>,
    /// Whether the operation before was a batch that has no space for another part.
    follows_full_batch: bool,
}

impl AppliedRule {
    pub(crate) fn new(rule: SlotRule, shards: Option<&ShardState>) -> Self {
        Self {
            rule,
            served: shards.and_then(ShardState::served_part),
            follows_full_batch: false,
        }
    }

    /// The reply to an operation that must not be executed.
    #[inline]
    pub(crate) fn refusal(
        &mut self,
        database: u8,
        operation: &OperationRef<'_>,
    ) -> Option<CommandReply> {
        self.rule
            .is_enforced
            .then(|| self.check(database, operation))?
    }

    /// Not inlined, so that `refusal` is small enough to be.
    #[inline(never)]
    fn check(&mut self, database: u8, operation: &OperationRef<'_>) -> Option<CommandReply> {
        self.check_rule(database, operation).or_else(|| {
            check_served(self.served?, database, operation)
                .err()
                .map(moved)
        })
    }

    fn check_rule(&mut self, database: u8, operation: &OperationRef<'_>) -> Option<CommandReply> {
        let follows_full_batch = std::mem::take(&mut self.follows_full_batch);
        match operation {
            // Only a port knows whether a batch of deletes is a DEL, which may name any keys. And
            // only a port sees all of an MSET of several batches, which must not be refused in part.
            OperationRef::Batch(batch) => {
                self.follows_full_batch = is_full(batch);
                if follows_full_batch || is_full(batch) || !operation.may_add_data() {
                    return None;
                }
            }
            OperationRef::Transaction(_) | OperationRef::DeleteRange { .. } => {}
            _ => return None,
        }
        let cause = add_operation(&mut Scope::Empty, database, operation).err()?;
        Some(CommandReply {
            value: cause.of(operation.opcode().name()?).to_string().into(),
            ..CommandReply::of(ReplyStatus::CrossSlot)
        })
    }
}

/// The reply to a command that this shard does not serve.
pub(crate) fn moved(target: Target) -> CommandReply {
    CommandReply {
        value: target.to_string().into(),
        ..CommandReply::of(ReplyStatus::Moved)
    }
}

fn is_full(batch: &BatchRef<'_>) -> bool {
    batch.count() == usize::from(u16::MAX)
}

/// Adds the keys of an operation. Those of a transaction include both branches.
pub fn add_operation(
    scope: &mut Scope,
    database: u8,
    operation: &OperationRef<'_>,
) -> Result<(), Cause> {
    visit(operation, &mut |keys| match keys {
        Named::Key(key) => scope.add_key(database, key),
        Named::Range(first, end) => scope.add_range(database, first, end),
    })
}

/// Checks that a shard serves each key of an operation.
pub fn check_served(
    served: Served,
    database: u8,
    operation: &OperationRef<'_>,
) -> Result<(), Target> {
    visit(operation, &mut |keys| match keys {
        Named::Key(key) => served.check_key(database, key),
        Named::Range(first, end) => served.check_range(database, first, end),
    })
}

/// What one part of an operation reads or writes.
enum Named<'a> {
    Key(&'a [u8]),
    Range(&'a [u8], Option<&'a [u8]>),
}

fn visit<E>(
    operation: &OperationRef<'_>,
    each: &mut dyn FnMut(Named<'_>) -> Result<(), E>,
) -> Result<(), E> {
    match *operation {
        OperationRef::Get { key }
        | OperationRef::Put { key, .. }
        | OperationRef::Delete { key }
        | OperationRef::Append { key, .. }
        | OperationRef::Expire { key, .. }
        | OperationRef::Increment { key, .. }
        | OperationRef::CompareAndSwap { key, .. } => each(Named::Key(key)),
        OperationRef::DeleteRange { first, end, .. } => {
            each(Named::Range(first, (!end.is_empty()).then_some(end)))
        }
        OperationRef::Batch(batch) => batch.parts().try_for_each(|part| visit(&part, each)),
        OperationRef::Transaction(transaction) => transaction
            .all_parts()
            .try_for_each(|part| visit(&part, each)),
        _ => Ok(()),
    }
}
