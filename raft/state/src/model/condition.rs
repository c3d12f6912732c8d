//! The log encoding of a condition, and its owned form. The type is that of the client protocol.

use bytes::{BufMut, Bytes, BytesMut};

use super::codec::{DecodeError, SliceReader, length_u32, shared};
use super::ids::Revision;

pub use kelp_wire::Condition as ConditionRef;

const KIND_REVISION: u8 = 1;
const KIND_VALUE: u8 = 2;
const KIND_EXISTS: u8 = 3;
const KIND_ABSENT: u8 = 4;

/// A condition on a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// It was last written at this revision; [`Revision::ABSENT`]: it does not exist.
    Revision(Revision),
    /// It has exactly this value.
    Value(Bytes),
    /// It exists.
    Exists,
    /// It does not exist.
    Absent,
}

impl Condition {
    /// The same condition, borrowed.
    pub fn borrow(&self) -> ConditionRef<'_> {
        match self {
            Self::Revision(revision) => ConditionRef::Revision(*revision),
            Self::Value(value) => ConditionRef::Value(value),
            Self::Exists => ConditionRef::Exists,
            Self::Absent => ConditionRef::Absent,
        }
    }
}

/// Converts to an owned condition that shares the memory of `source`.
pub(super) fn share(condition: ConditionRef<'_>, source: &Bytes) -> Condition {
    match condition {
        ConditionRef::Revision(revision) => Condition::Revision(revision),
        ConditionRef::Value(value) => Condition::Value(shared(source, value)),
        ConditionRef::Exists => Condition::Exists,
        ConditionRef::Absent => Condition::Absent,
    }
}

pub(super) const fn encoded_bytes(condition: ConditionRef<'_>) -> usize {
    match condition {
        ConditionRef::Revision(_) => 1 + 8,
        ConditionRef::Value(value) => 1 + 4 + value.len(),
        ConditionRef::Exists | ConditionRef::Absent => 1,
    }
}

pub(super) fn encode_into(condition: ConditionRef<'_>, out: &mut BytesMut) {
    match condition {
        ConditionRef::Revision(revision) => {
            out.put_u8(KIND_REVISION);
            out.put_u64(revision.get());
        }
        ConditionRef::Value(value) => {
            out.put_u8(KIND_VALUE);
            out.put_u32(length_u32(value.len()));
            out.put_slice(value);
        }
        ConditionRef::Exists => out.put_u8(KIND_EXISTS),
        ConditionRef::Absent => out.put_u8(KIND_ABSENT),
    }
}

pub(super) fn read<'a>(reader: &mut SliceReader<'a>) -> Result<ConditionRef<'a>, DecodeError> {
    Ok(match reader.u8()? {
        KIND_REVISION => ConditionRef::Revision(Revision::new(reader.u64()?)),
        KIND_VALUE => {
            let value_bytes = reader.length()?;
            ConditionRef::Value(reader.take(value_bytes)?)
        }
        KIND_EXISTS => ConditionRef::Exists,
        KIND_ABSENT => ConditionRef::Absent,
        _ => return Err(reader.malformed()),
    })
}
