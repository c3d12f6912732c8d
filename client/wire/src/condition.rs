//! Conditions for compare-and-swap and transactions.

use bytes::{BufMut, BytesMut};

use crate::Revision;
use crate::item::Item;

const REVISION: u8 = 1;
const VALUE: u8 = 2;
const EXISTS: u8 = 3;
const ABSENT: u8 = 4;

/// A condition on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition<'a> {
    /// It was last written at this revision; 0: it is absent.
    Revision(Revision),
    /// It has exactly this value.
    Value(&'a [u8]),
    /// It exists, whatever its value.
    Exists,
    /// It is absent.
    Absent,
}

impl<'a> Condition<'a> {
    /// The key has exactly this value.
    pub fn value(value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self::Value(value.as_ref())
    }

    /// Evaluates the condition on a key's revision and value; `None` is an absent key.
    pub fn holds(&self, found: Option<(Revision, &[u8])>) -> bool {
        match (self, found) {
            (Self::Revision(expected), Some((revision, _))) => *expected == revision,
            (Self::Revision(expected), None) => *expected == Revision::ABSENT,
            (Self::Value(expected), Some((_, value))) => *expected == value,
            (Self::Value(_) | Self::Exists, None) | (Self::Absent, Some(_)) => false,
            (Self::Exists, Some(_)) | (Self::Absent, None) => true,
        }
    }

    pub(crate) fn kind(&self) -> u8 {
        match self {
            Self::Revision(_) => REVISION,
            Self::Value(_) => VALUE,
            Self::Exists => EXISTS,
            Self::Absent => ABSENT,
        }
    }

    /// Appends kind, length and operand.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let operand = Operand::of(self);
        let bytes = operand.as_bytes();
        out.put_u8(self.kind());
        out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        out.put_slice(bytes);
    }

    /// Decodes the output of [`Condition::encode`], and also returns the remaining bytes.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&[kind], rest) = bytes.split_first_chunk()?;
        let (operand_bytes, rest) = rest.split_first_chunk()?;
        let operand_bytes = usize::try_from(u32::from_be_bytes(*operand_bytes)).ok()?;
        let (operand, rest) = rest.split_at_checked(operand_bytes)?;
        Some((Self::read(kind, operand)?, rest))
    }

    fn read(kind: u8, operand: &'a [u8]) -> Option<Self> {
        Some(match (kind, operand) {
            (REVISION, operand) => {
                let revision = u64::from_be_bytes(operand.try_into().ok()?);
                Self::Revision(Revision::new(revision))
            }
            (VALUE, value) => Self::Value(value),
            (EXISTS, []) => Self::Exists,
            (ABSENT, []) => Self::Absent,
            _ => return None,
        })
    }
}

/// The wire form of a condition's operand.
pub(crate) enum Operand<'a> {
    Number([u8; 8]),
    Bytes(&'a [u8]),
}

impl<'a> Operand<'a> {
    pub(crate) fn of(condition: &Condition<'a>) -> Self {
        match condition {
            Condition::Revision(revision) => Self::Number(revision.get().to_be_bytes()),
            Condition::Value(value) => Self::Bytes(value),
            Condition::Exists | Condition::Absent => Self::Bytes(&[]),
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Number(bytes) => bytes,
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// A key and a condition on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The condition.
    pub condition: Condition<'a>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn read(item: Item<'a>) -> Option<Self> {
        Some(Self {
            key: item.key,
            condition: Condition::read(item.kind, item.value)?,
        })
    }
}
