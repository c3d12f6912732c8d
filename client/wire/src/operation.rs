//! The operations of a batch or a transaction.

use bytes::BytesMut;

use crate::RequestError;
use crate::expiry::{EXPIRY_BYTES, Expiry};
use crate::item::{Item, Items, encode_items};

const PUT: u8 = 0x02;
const GET: u8 = 0x03;
const DELETE: u8 = 0x04;
const EXPIRE: u8 = 0x0C;
const INCREMENT: u8 = 0x0D;
const DELETE_RANGE: u8 = 0x12;

/// One operation. A batch allows only puts and deletes; a transaction allows all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Sets a key.
    Put {
        /// The key.
        key: &'a [u8],
        /// Its new value.
        value: &'a [u8],
    },
    /// Reads a key, including the effects of earlier operations.
    Get {
        /// The key.
        key: &'a [u8],
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// Sets or clears the expiry of a key, if it exists.
    Expire {
        /// The key.
        key: &'a [u8],
        /// The new expiry; [`Expiry::Keep`] means [`Expiry::Never`] here.
        expiry: Expiry,
    },
    /// Removes the keys of a range.
    DeleteRange {
        /// Lowest key, included; empty is the first key of the database.
        start: &'a [u8],
        /// Upper end, excluded; empty is the end of the database.
        end: &'a [u8],
    },
}

impl<'a> Operation<'a> {
    /// Sets a key.
    pub fn put(
        key: &'a (impl AsRef<[u8]> + ?Sized),
        value: &'a (impl AsRef<[u8]> + ?Sized),
    ) -> Self {
        let (key, value) = (key.as_ref(), value.as_ref());
        Self::Put { key, value }
    }

    /// Reads a key.
    pub fn get(key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self::Get { key: key.as_ref() }
    }

    /// Removes a key.
    pub fn delete(key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self::Delete { key: key.as_ref() }
    }

    /// Sets or clears the expiry of a key, if it exists.
    pub fn expire(key: &'a (impl AsRef<[u8]> + ?Sized), expiry: Expiry) -> Self {
        let key = key.as_ref();
        Self::Expire { key, expiry }
    }

    /// Removes the keys from `start`, included, to `end`, excluded.
    pub fn delete_range(
        start: &'a (impl AsRef<[u8]> + ?Sized),
        end: &'a (impl AsRef<[u8]> + ?Sized),
    ) -> Self {
        let (start, end) = (start.as_ref(), end.as_ref());
        Self::DeleteRange { start, end }
    }

    /// The encoded expiry, which is the only item value that cannot be borrowed.
    /// Adds to the decimal integer in a key; an absent key counts as 0. Only a transaction takes it:
    /// in `kelp-client`, that is an `OwnedTransaction`.
    pub fn increment(key: &'a (impl AsRef<[u8]> + ?Sized), delta: i64) -> Step<'a> {
        let key = key.as_ref();
        Step::Increment { key, delta }
    }

    fn operand(&self) -> [u8; EXPIRY_BYTES] {
        match self {
            Self::Expire { expiry, .. } => expiry.to_operand(),
            _ => Expiry::Never.to_operand(),
        }
    }

    fn item<'b>(&self, operand: &'b [u8; EXPIRY_BYTES]) -> Item<'b>
    where
        'a: 'b,
    {
        let item = |kind, key, value| Item { kind, key, value };
        match *self {
            Self::Put { key, value } => item(PUT, key, value),
            Self::Get { key } => item(GET, key, &[]),
            Self::Delete { key } => item(DELETE, key, &[]),
            Self::Expire { key, .. } => item(EXPIRE, key, operand),
            Self::DeleteRange { start, end } => item(DELETE_RANGE, start, end),
        }
    }

    fn read(item: Item<'a>) -> Option<Self> {
        let Item { kind, key, value } = item;
        Some(match (kind, value) {
            (PUT, value) => Self::Put { key, value },
            (GET, []) => Self::Get { key },
            (DELETE, []) => Self::Delete { key },
            (EXPIRE, operand) => Self::Expire {
                key,
                expiry: Expiry::from_operand(operand)?,
            },
            (DELETE_RANGE, end) => Self::DeleteRange { start: key, end },
            _ => return None,
        })
    }

    /// The key that must not be empty; none for a range, whose bounds may be.
    pub(crate) fn key(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Put { key, .. }
            | Self::Get { key }
            | Self::Delete { key }
            | Self::Expire { key, .. } => Some(key),
            Self::DeleteRange { .. } => None,
        }
    }
}

/// One step of a transaction. It includes those that [`Operation`] lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step<'a> {
    /// A step that every release knows.
    Operation(Operation<'a>),
    /// Adds to a number. It needs feature version 13.
    Increment {
        /// The key.
        key: &'a [u8],
        /// The amount to add.
        delta: i64,
    },
}

impl<'a> From<Operation<'a>> for Step<'a> {
    fn from(operation: Operation<'a>) -> Self {
        Self::Operation(operation)
    }
}

impl<'a> Step<'a> {
    /// Its key and its value, or the two ends of its range.
    pub fn bytes(self) -> (&'a [u8], &'a [u8]) {
        match self {
            Self::Operation(Operation::Put { key, value }) => (key, value),
            Self::Operation(Operation::DeleteRange { start, end }) => (start, end),
            _ => (self.key().unwrap_or_default(), &[]),
        }
    }

    /// The same step with other [`Step::bytes`].
    pub fn with_bytes<'b>(self, key: &'b [u8], value: &'b [u8]) -> Step<'b> {
        Step::Operation(match self {
            Self::Increment { delta, .. } => return Step::Increment { key, delta },
            Self::Operation(Operation::Put { .. }) => Operation::Put { key, value },
            Self::Operation(Operation::Get { .. }) => Operation::Get { key },
            Self::Operation(Operation::Delete { .. }) => Operation::Delete { key },
            Self::Operation(Operation::Expire { expiry, .. }) => Operation::Expire { key, expiry },
            Self::Operation(Operation::DeleteRange { .. }) => Operation::delete_range(key, value),
        })
    }

    /// Appends a list of steps.
    pub(crate) fn encode_list(steps: &[Step<'_>], out: &mut BytesMut) -> Result<(), RequestError> {
        let operands: Vec<_> = steps.iter().map(Step::operand).collect();
        let items = steps
            .iter()
            .zip(&operands)
            .map(|(step, operand)| match step {
                Step::Operation(operation) => operation.item(operand),
                Step::Increment { key, .. } => Item {
                    kind: INCREMENT,
                    key,
                    value: &operand[..size_of::<i64>()],
                },
            });
        encode_items(items, out)
    }

    pub(crate) fn key(&self) -> Option<&'a [u8]> {
        match self {
            Self::Operation(operation) => operation.key(),
            Self::Increment { key, .. } => Some(key),
        }
    }

    fn operand(&self) -> [u8; EXPIRY_BYTES] {
        match self {
            Self::Operation(operation) => operation.operand(),
            Self::Increment { delta, .. } => {
                let mut operand = [0; EXPIRY_BYTES];
                operand[..size_of::<i64>()].copy_from_slice(&delta.to_be_bytes());
                operand
            }
        }
    }

    fn read(item: Item<'a>) -> Option<Self> {
        if item.kind != INCREMENT {
            return Operation::read(item).map(Self::Operation);
        }
        let delta = i64::from_be_bytes(item.value.try_into().ok()?);
        Some(Self::Increment {
            key: item.key,
            delta,
        })
    }
}

/// An encoded list of operations. Invariant: every operation decodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operations<'a> {
    bytes: &'a [u8],
    items: Items<'a>,
}

impl<'a> Operations<'a> {
    /// Reads a list that takes up all of `bytes`; `None` when it is malformed.
    pub fn new(bytes: &'a [u8]) -> Option<Self> {
        let (operations, rest) = Self::split(bytes)?;
        (rest.is_empty() && operations.iter().count() == operations.count()).then_some(operations)
    }

    /// Appends the encoded list of `operations`.
    ///
    /// # Errors
    /// There are more than [`ITEM_COUNT_MAX`](crate::ITEM_COUNT_MAX), or a key is too long.
    pub fn encode(operations: &[Operation<'_>], out: &mut BytesMut) -> Result<(), RequestError> {
        let operands: Vec<_> = operations.iter().map(Operation::operand).collect();
        let items = operations.iter().zip(&operands);
        encode_items(
            items.map(|(operation, operand)| operation.item(operand)),
            out,
        )
    }

    /// The encoded list.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The number of operations.
    pub fn count(&self) -> usize {
        self.items.count()
    }

    /// The operations, in order.
    pub fn iter(&self) -> impl Iterator<Item = Operation<'a>> + use<'a> {
        self.items.iter().filter_map(Operation::read)
    }

    /// Like [`Operations::iter`], which leaves out the increments of a transaction.
    pub fn steps(&self) -> impl Iterator<Item = Step<'a>> + use<'a> {
        self.items.iter().filter_map(Step::read)
    }

    /// Splits a list off the start of `bytes`.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (items, rest) = Items::split(bytes)?;
        let are_known = items.iter().all(|item| Step::read(item).is_some());
        let bytes = &bytes[..bytes.len() - rest.len()];
        are_known.then_some((Self { bytes, items }, rest))
    }
}
