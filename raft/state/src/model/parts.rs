//! A count-prefixed list of operations, used by batches and transactions.
//!
//! ```text
//! count u16 | {opcode u8, flags u8, body length u32, body}
//! ```

use bytes::{BufMut, BytesMut};

use super::codec::{SliceReader, length_u32};
use super::command::{CommandHead, CommandOpcode, CommandRef};
use super::operation::{OperationError, OperationRef};
use super::sub_batch::AppendError;

/// Bytes of the count in front of the operations.
const COUNT_BYTES: usize = 2;

/// Opcode, flags and length of the body.
const HEAD_BYTES: usize = 1 + 1 + 4;

/// Collects operations in order.
#[derive(Debug)]
pub(super) struct PartsBuilder {
    count: u16,
    bytes: BytesMut,
}

impl PartsBuilder {
    pub(super) fn append(&mut self, part: &OperationRef<'_>) -> Result<(), AppendError> {
        self.count = self.count.checked_add(1).ok_or(AppendError::Full)?;
        let body_bytes = part.body_bytes();
        self.bytes.reserve(HEAD_BYTES + body_bytes);
        let head = part.head(0);
        self.bytes.put_slice(&[head.opcode.get(), head.flags]);
        self.bytes.put_u32(length_u32(body_bytes));
        part.encode_body_into(&mut self.bytes);
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn finish(mut self) -> BytesMut {
        self.bytes[..COUNT_BYTES].copy_from_slice(&self.count.to_be_bytes());
        self.bytes
    }
}

impl Default for PartsBuilder {
    fn default() -> Self {
        let mut bytes = BytesMut::new();
        bytes.put_bytes(0, COUNT_BYTES);
        Self { count: 0, bytes }
    }
}

/// A borrowed list of operations.
///
/// Invariant: all of them decode. Test: `a_damaged_transaction_is_refused_or_has_all_its_parts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parts<'a> {
    bytes: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Wraps bytes that were already validated or built by a [`PartsBuilder`].
    pub(super) const fn trusted(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Reads as many operations as the count says, all of them with allowed opcodes.
    pub(super) fn read(
        reader: &mut SliceReader<'a>,
        is_allowed: impl Fn(CommandOpcode) -> bool,
    ) -> Result<Self, OperationError> {
        let mut whole = *reader;
        let count = reader.u16()?;
        for _ in 0..count {
            read_part(reader, &is_allowed)?;
        }
        let bytes = whole.remaining() - reader.remaining();
        Ok(Self::trusted(whole.take(bytes)?))
    }

    pub(super) const fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    pub(super) fn count(&self) -> usize {
        let count = self.bytes.first_chunk();
        usize::from(count.map_or(0, |count| u16::from_be_bytes(*count)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = OperationRef<'a>> + use<'a> {
        let operations = self.bytes.get(COUNT_BYTES..).unwrap_or_default();
        let mut reader = SliceReader::new(operations, "operation");
        std::iter::from_fn(move || read_part(&mut reader, &|_| true).ok())
    }
}

/// Checks the opcode before decoding the body, which prevents nesting.
fn read_part<'a>(
    reader: &mut SliceReader<'a>,
    is_allowed: &impl Fn(CommandOpcode) -> bool,
) -> Result<OperationRef<'a>, OperationError> {
    let opcode = CommandOpcode::new(reader.u8()?);
    if !is_allowed(opcode) {
        return Err(OperationError::Body);
    }
    let flags = reader.u8()?;
    let body_bytes = reader.length()?;
    let body = reader.take(body_bytes)?;
    let head = CommandHead {
        flags,
        ..CommandHead::new(opcode, 0)
    };
    OperationRef::decode_bare(&CommandRef { head, body })
}
