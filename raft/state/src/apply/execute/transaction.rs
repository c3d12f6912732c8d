//! Transactions: one of two lists of operations, executed atomically.

use super::Execution;
use crate::model::{
    CommandReply, ConditionRef, NodeId, OperationRef, ReplyStatus, TRANSACTION_RANGE_KEYS_MAX,
    TransactionRef, TransactionReply,
};
use crate::state::{StateError, reply_of};

impl Execution<'_> {
    pub(super) fn get(&mut self, database: u8, key: &[u8]) -> Result<CommandReply, StateError> {
        let key = self.record_key(database, key);
        let found = self.read_plain(&key)?;
        let bytes = found.as_ref().map_or(0, |record| record.value.len());
        if !self.try_charge(bytes) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        Ok(reply_of(found))
    }

    /// Executes a transaction. From feature version 9, one that starts has a full budget of its own:
    /// what comes before it cannot make it fail, and one that no entry can hold is not sent for ever.
    pub(super) fn transaction(
        &mut self,
        node: NodeId,
        database: u8,
        transaction: TransactionRef<'_>,
    ) -> Result<CommandReply, StateError> {
        if !self.rules.budgets_transactions() {
            return self.run_branch(node, database, transaction);
        }
        if !self.try_charge(0) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        let work_before = std::mem::take(&mut self.work);
        let reply = self.run_branch(node, database, transaction);
        self.work += work_before;
        reply.map(|reply| match reply.status {
            ReplyStatus::TryAgain => CommandReply::of(ReplyStatus::TransactionTooLarge),
            _ => reply,
        })
    }

    /// Executes the branch that the comparisons select, under one revision. If an operation fails,
    /// the earlier ones are rolled back.
    fn run_branch(
        &mut self,
        node: NodeId,
        database: u8,
        transaction: TransactionRef<'_>,
    ) -> Result<CommandReply, StateError> {
        let mut holds = true;
        for (key, condition) in transaction.comparisons() {
            let found = match self.get(database, key) {
                Err(StateError::WrongType(_)) if !matches!(condition, ConditionRef::Value(_)) => {
                    let key = self.record_key(database, key);
                    reply_of(self.read_live(&key)?.map(|(_, record)| record))
                }
                Err(StateError::TooLarge { .. }) => {
                    let key = self.record_key(database, key);
                    (holds, _) = self.compare(&key, condition)?;
                    if holds {
                        continue;
                    }
                    break;
                }
                found => found?,
            };
            holds = match found.status {
                ReplyStatus::Ok => condition.holds(Some((found.revision, &found.value))),
                ReplyStatus::NotFound => condition.holds(None),
                other => return Ok(CommandReply::of(other)),
            };
            if !holds {
                break;
            }
        }
        let start = (self.batch.len(), self.changes.len());
        let mut answer = TransactionReply::new(holds, self.rules);
        for operation in transaction.operations(holds) {
            let reply = self.run_step(node, database, operation)?;
            let status = match reply.status {
                ReplyStatus::Ok | ReplyStatus::NotFound => match answer.push(&reply) {
                    Ok(()) => continue,
                    Err(_full) => ReplyStatus::TransactionTooLarge,
                },
                other => other,
            };
            // Truncation forces a rebuild of the batch's index.
            self.work += self.batch_work();
            self.batch.truncate(start.0);
            self.changes.truncate(start.1);
            self.redis.truncate(start.1);
            return Ok(match status {
                ReplyStatus::WrongType => reply,
                _ => CommandReply::of(status),
            });
        }
        Ok(CommandReply {
            value: answer.finish(),
            ..CommandReply::done(self.revision)
        })
    }

    /// Executes one operation. A range delete must remove its entire range.
    fn run_step(
        &mut self,
        node: NodeId,
        database: u8,
        operation: OperationRef<'_>,
    ) -> Result<CommandReply, StateError> {
        let OperationRef::DeleteRange {
            count_max,
            first,
            end,
        } = operation
        else {
            return self.execute(node, database, operation);
        };
        let count_max = count_max.min(TRANSACTION_RANGE_KEYS_MAX);
        let reply = self.delete_range(database, count_max, first, end)?;
        let is_done = reply.value.len() <= size_of::<u32>();
        Ok(match reply.status {
            ReplyStatus::Ok if !is_done => CommandReply::of(ReplyStatus::TransactionTooLarge),
            _ => reply,
        })
    }
}
