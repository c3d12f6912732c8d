//! The wire format of transactions and their replies.
//!
//! ```text
//! request : comparisons | operations | operations otherwise      (three lists of items)
//! response: branch u8 | results in order: status u8 | revision u64 | value bytes u32 | value
//! ```

use bytes::BytesMut;

use crate::condition::{Comparison, Operand};
use crate::item::{Item, Items, encode_items};
use crate::{Operation, Operations, RequestError, Revision, Status, Step};

const OTHERWISE: u8 = 0;
const THEN: u8 = 1;

/// An encoded transaction. Invariant: all of it decodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction<'a> {
    bytes: &'a [u8],
    comparisons: Items<'a>,
    /// The operations to run if all comparisons hold.
    pub then: Operations<'a>,
    /// The operations to run if any comparison fails.
    pub otherwise: Operations<'a>,
}

impl<'a> Transaction<'a> {
    /// Reads a transaction that takes up all of `bytes`; `None` when it is malformed.
    pub fn new(bytes: &'a [u8]) -> Option<Self> {
        let (comparisons, rest) = Items::split(bytes)?;
        let (then, rest) = Operations::split(rest)?;
        let (otherwise, rest) = Operations::split(rest)?;
        let are_known = comparisons
            .iter()
            .all(|item| Comparison::read(item).is_some());
        (are_known && rest.is_empty()).then_some(Self {
            bytes,
            comparisons,
            then,
            otherwise,
        })
    }

    /// Appends a transaction of these parts.
    ///
    /// # Errors
    /// A list has more than [`ITEM_COUNT_MAX`](crate::ITEM_COUNT_MAX) items, or a key is too long.
    pub fn encode(
        comparisons: &[Comparison<'_>],
        then: &[Operation<'_>],
        otherwise: &[Operation<'_>],
        out: &mut BytesMut,
    ) -> Result<(), RequestError> {
        Self::encode_comparisons(comparisons, out)?;
        Operations::encode(then, out)?;
        Operations::encode(otherwise, out)
    }

    /// Like [`Transaction::encode`], with any steps.
    ///
    /// # Errors
    /// As [`Transaction::encode`].
    pub fn encode_steps(
        comparisons: &[Comparison<'_>],
        then: &[Step<'_>],
        otherwise: &[Step<'_>],
        out: &mut BytesMut,
    ) -> Result<(), RequestError> {
        Self::encode_comparisons(comparisons, out)?;
        Step::encode_list(then, out)?;
        Step::encode_list(otherwise, out)
    }

    fn encode_comparisons(
        comparisons: &[Comparison<'_>],
        out: &mut BytesMut,
    ) -> Result<(), RequestError> {
        let operands: Vec<_> = comparisons
            .iter()
            .map(|comparison| Operand::of(&comparison.condition))
            .collect();
        let items = comparisons.iter().zip(&operands);
        let items = items.map(|(comparison, operand)| Item {
            kind: comparison.condition.kind(),
            key: comparison.key,
            value: operand.as_bytes(),
        });
        encode_items(items, out)
    }

    /// The encoded transaction.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The comparisons.
    pub fn comparisons(&self) -> impl Iterator<Item = Comparison<'a>> + use<'a> {
        self.comparisons.iter().filter_map(Comparison::read)
    }

    /// How many comparisons there are.
    pub fn comparison_count(&self) -> usize {
        self.comparisons.count()
    }

    /// Whether both branches only read.
    pub fn is_read_only(&self) -> bool {
        let mut operations = self.then.steps().chain(self.otherwise.steps());
        operations.all(|step| matches!(step, Step::Operation(Operation::Get { .. })))
    }
}

/// The result of one operation in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationResult<'a> {
    /// [`Status::Ok`], or [`Status::NotFound`] for a key that was not there.
    pub status: Status,
    /// Revision of the key written or read; 0 if there is none.
    pub revision: Revision,
    /// The value for a get; the number of removed keys, as a u32, for a range delete.
    pub value: &'a [u8],
}

/// The answer to a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionReply<'a> {
    /// Whether all comparisons held.
    pub succeeded: bool,
    /// One for each operation of the branch that was taken.
    pub results: Vec<OperationResult<'a>>,
}

impl<'a> TransactionReply<'a> {
    /// Reads the value of the response; `None` when it is malformed.
    pub fn decode(value: &'a [u8]) -> Option<Self> {
        let (branch, mut rest) = value.split_first()?;
        let succeeded = match *branch {
            THEN => true,
            OTHERWISE => false,
            _ => return None,
        };
        let mut results = Vec::new();
        while !rest.is_empty() {
            let (&[status], behind) = rest.split_first_chunk()?;
            let (revision, behind) = behind.split_first_chunk()?;
            let (value_bytes, behind) = behind.split_first_chunk()?;
            let value_bytes = usize::try_from(u32::from_be_bytes(*value_bytes)).ok()?;
            let (value, behind) = behind.split_at_checked(value_bytes)?;
            rest = behind;
            results.push(OperationResult {
                status: Status::from_byte(status)?,
                revision: Revision::new(u64::from_be_bytes(*revision)),
                value,
            });
        }
        Some(Self { succeeded, results })
    }
}
