//! Transactions: comparisons and two branches, as one command with one revision.
//!
//! ```text
//! body  : count u16 | {key length u16, key, condition} | operations | operations otherwise
//! answer: branch u8 | {status u8, revision u64, value length u32, value} for each operation
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::Rules;

use super::codec::{SliceReader, length_u32};
use super::command::CommandOpcode;
use super::condition::{self, ConditionRef};
use super::limits::{TRANSACTION_HEADERS_BYTES_MAX, TRANSACTION_OPERATIONS_MAX, VALUE_BYTES_MAX};
use super::operation::{OperationError, OperationRef, put_key};
use super::parts::{Parts, PartsBuilder};
use super::reply::CommandReply;
use super::sub_batch::AppendError;

/// Collects a [`Transaction`].
#[derive(Debug, Default)]
pub struct TransactionBuilder {
    comparison_count: u16,
    comparisons: BytesMut,
    then: PartsBuilder,
    otherwise: PartsBuilder,
}

impl TransactionBuilder {
    /// An empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a condition on `key`.
    ///
    /// # Errors
    /// [`AppendError::Full`]: there are as many comparisons as the format can count.
    ///
    /// # Panics
    /// If the key is longer than the format allows; callers must validate it first.
    pub fn compare(&mut self, key: &[u8], condition: &ConditionRef<'_>) -> Result<(), AppendError> {
        let count = self.comparison_count.checked_add(1);
        self.comparison_count = count.ok_or(AppendError::Full)?;
        put_key(key, &mut self.comparisons);
        condition::encode_into(*condition, &mut self.comparisons);
        Ok(())
    }

    /// Adds a get, put, delete, increment, expire or range delete to run if all comparisons hold.
    ///
    /// # Errors
    /// See [`compare`](Self::compare), and for panics.
    pub fn then(&mut self, operation: &OperationRef<'_>) -> Result<(), AppendError> {
        self.then.append(operation)
    }

    /// Like [`then`](Self::then), for the branch that runs if a comparison fails.
    ///
    /// # Errors
    /// See [`compare`](Self::compare), and for panics.
    pub fn otherwise(&mut self, operation: &OperationRef<'_>) -> Result<(), AppendError> {
        self.otherwise.append(operation)
    }

    /// The transaction.
    pub fn finish(self) -> Transaction {
        let (then, otherwise) = (self.then.finish(), self.otherwise.finish());
        let bytes = 2 + self.comparisons.len() + then.len() + otherwise.len();
        let mut bytes = BytesMut::with_capacity(bytes);
        bytes.put_u16(self.comparison_count);
        for part in [self.comparisons, then, otherwise] {
            bytes.put_slice(&part);
        }
        Transaction {
            bytes: bytes.freeze(),
        }
    }
}

/// An owned transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub(super) bytes: Bytes,
}

impl Transaction {
    /// The same transaction, borrowed.
    ///
    /// # Panics
    /// If the builder exceeded the format's limits; callers must validate their input first.
    pub fn borrow(&self) -> TransactionRef<'_> {
        TransactionRef::decode(&self.bytes).expect("it was built, or read, as one")
    }
}

/// A borrowed transaction.
///
/// Invariant: all of it decodes. Test: `a_damaged_transaction_is_refused_or_has_all_its_parts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionRef<'a> {
    bytes: &'a [u8],
    then: Parts<'a>,
    otherwise: Parts<'a>,
}

impl<'a> TransactionRef<'a> {
    /// A get for each comparison, and then the operations of both branches.
    pub(crate) fn all_parts(&self) -> impl Iterator<Item = OperationRef<'a>> + use<'a> {
        let compared = self.comparisons().map(|(key, _)| OperationRef::Get { key });
        compared
            .chain(self.operations(true))
            .chain(self.operations(false))
    }

    /// The encoded body.
    pub const fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The keys and their conditions.
    pub fn comparisons(&self) -> impl Iterator<Item = (&'a [u8], ConditionRef<'a>)> + use<'a> {
        let mut reader = SliceReader::new(self.bytes, "comparison");
        let count = reader.u16().unwrap_or(0);
        (0..count).map_while(move |_| {
            let key = reader.short().ok()?;
            Some((key, condition::read(&mut reader).ok()?))
        })
    }

    /// The operations of the branch that `holds` selects.
    pub fn operations(&self, holds: bool) -> impl Iterator<Item = OperationRef<'a>> + use<'a> {
        let parts = if holds { self.then } else { self.otherwise };
        parts.iter()
    }

    /// Whether it has a step that needs [`Rules::increments_in_transactions`].
    pub fn has_increment(&self) -> bool {
        let mut steps = self.operations(true).chain(self.operations(false));
        steps.any(|step| matches!(step, OperationRef::Increment { .. }))
    }

    /// Reads the body of a command, to the end.
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, OperationError> {
        let mut reader = SliceReader::new(bytes, "transaction");
        let count = reader.u16()?;
        for _ in 0..count {
            reader.short()?;
            condition::read(&mut reader)?;
        }
        let then = Parts::read(&mut reader, is_allowed)?;
        let otherwise = Parts::read(&mut reader, is_allowed)?;
        let counts = [usize::from(count), then.count(), otherwise.count()];
        let over = |count| count > TRANSACTION_OPERATIONS_MAX;
        if counts.into_iter().any(over) || !reader.is_empty() {
            return Err(OperationError::Body);
        }
        Ok(Self {
            bytes,
            then,
            otherwise,
        })
    }
}

fn is_allowed(opcode: CommandOpcode) -> bool {
    matches!(
        opcode,
        CommandOpcode::GET
            | CommandOpcode::PUT
            | CommandOpcode::DELETE
            | CommandOpcode::INCREMENT
            | CommandOpcode::EXPIRE
            | CommandOpcode::DELETE_RANGE
    )
}

/// Builds the reply to a transaction.
pub(crate) struct TransactionReply {
    bytes: BytesMut,
    /// The limit for its values. It rises to `value_bytes_max` with the first large one, so that a
    /// transaction without those is answered as at every feature version.
    values_bytes_max: usize,
    value_bytes_max: usize,
}

/// The reply would exceed its size limit.
pub(crate) struct ReplyFull;

impl TransactionReply {
    pub(crate) fn new(holds: bool, rules: Rules) -> Self {
        Self {
            bytes: BytesMut::from(&[u8::from(holds)][..]),
            values_bytes_max: VALUE_BYTES_MAX,
            value_bytes_max: crate::features::value_bytes_max(rules),
        }
    }

    pub(crate) fn push(&mut self, reply: &CommandReply) -> Result<(), ReplyFull> {
        if reply.value.len() > VALUE_BYTES_MAX {
            self.values_bytes_max = self.value_bytes_max;
        }
        let bytes_max = self.values_bytes_max + TRANSACTION_HEADERS_BYTES_MAX;
        if self.bytes.len() + reply.value.len() > bytes_max {
            return Err(ReplyFull);
        }
        self.bytes.put_u8(reply.status.get());
        self.bytes.put_u64(reply.revision.get());
        self.bytes.put_u32(length_u32(reply.value.len()));
        self.bytes.put_slice(&reply.value);
        Ok(())
    }

    pub(crate) fn finish(self) -> Bytes {
        self.bytes.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::operations::{get, set, transaction};

    #[test]
    fn a_damaged_transaction_is_refused_or_has_all_its_parts() {
        let comparisons = [(&b"key"[..], ConditionRef::Value(b"old"))];
        let operation = transaction(
            &comparisons,
            &[set("key", "new"), get("key")],
            &[set("a", "b")],
        );
        let (body, mut accepted_count) = (operation.command(0).body, 0);
        for position in 0..body.len() {
            for byte in [0, 1, 2, 0x7F] {
                let mut damaged = body.to_vec();
                damaged[position] = byte;
                if let Ok(read) = TransactionRef::decode(&damaged) {
                    let count =
                        usize::from(damaged[1]) + read.then.count() + read.otherwise.count();
                    assert_eq!(read.all_parts().count(), count, "{byte} at {position}");
                    accepted_count += 1;
                }
            }
        }
        assert!(accepted_count > 0);
    }
}
