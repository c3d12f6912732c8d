//! Read-only transactions, which bypass the log.

use bytes::Bytes;
use kelp_redis::Rules;

use super::{Record, StateError, StateView};
use crate::model::{
    CommandReply, ConditionRef, OperationRef, ReplyStatus, TransactionRef, TransactionReply,
};

impl StateView {
    /// Executes a transaction of gets with the same reply as through the log; `None` if the reply
    /// is too large. Other operations are skipped: they must go through the log.
    pub fn transaction(
        &self,
        database: u8,
        transaction: TransactionRef<'_>,
    ) -> Result<Option<Bytes>, StateError> {
        let mut holds = true;
        for (key, condition) in transaction.comparisons() {
            let found = match condition {
                ConditionRef::Value(_) => match self.get(database, key) {
                    // It equals no value, like an absent key.
                    Err(StateError::TooLarge { .. }) => None,
                    found => found?,
                },
                _ => self.head(database, key)?,
            };
            let found = found.as_ref();
            holds = condition.holds(found.map(|record| (record.revision, &record.value[..])));
            if !holds {
                break;
            }
        }
        let mut answer = TransactionReply::new(holds, Rules::NEWEST);
        for operation in transaction.operations(holds) {
            let OperationRef::Get { key } = operation else {
                continue;
            };
            if answer.push(&reply_of(self.get(database, key)?)).is_err() {
                return Ok(None);
            }
        }
        Ok(Some(answer.finish()))
    }
}

/// The reply to a get.
pub(crate) fn reply_of(found: Option<Record>) -> CommandReply {
    match found {
        Some(record) => CommandReply {
            value: record.value,
            ..CommandReply::done(record.revision)
        },
        None => CommandReply::of(ReplyStatus::NotFound),
    }
}
