//! The big-endian fields of peer messages, and of the vote and owner records.
//!
//! [`Reader`] consumes a [`Bytes`] and hands out slices of it without copying. It never panics:
//! a short or oversized input is a [`CodecError`]. It names the field, for the operator's log.

use bytes::{Buf, Bytes, BytesMut};

pub(crate) use kelp_state::CodecError;

/// A message body, or a part of one. `docs/formats/peer.md` has the layouts.
pub(crate) trait Codec: Sized {
    /// Appends the fields.
    fn put(&self, out: &mut BytesMut);

    /// Reads what [`put`](Self::put) wrote. Byte strings share the input.
    fn read(reader: &mut Reader) -> Result<Self, CodecError>;

    /// The bytes to reserve. It is exact for frequent messages: that saves an allocation.
    fn capacity(&self) -> usize {
        64
    }

    fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.capacity());
        self.put(&mut out);
        out.freeze()
    }

    /// Reads a value that takes up all of `bytes`.
    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Reads fields from the front of a message.
pub(crate) struct Reader {
    rest: Bytes,
}

impl Reader {
    pub(crate) fn new(input: Bytes) -> Self {
        Self { rest: input }
    }

    pub(crate) fn array<const N: usize>(
        &mut self,
        field: &'static str,
    ) -> Result<[u8; N], CodecError> {
        let array = self.rest.first_chunk().copied();
        let array = array.ok_or(CodecError::Truncated(field))?;
        self.rest.advance(N);
        Ok(array)
    }

    pub(crate) fn u8(&mut self, field: &'static str) -> Result<u8, CodecError> {
        self.array(field).map(u8::from_be_bytes)
    }

    pub(crate) fn u16(&mut self, field: &'static str) -> Result<u16, CodecError> {
        self.array(field).map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self, field: &'static str) -> Result<u32, CodecError> {
        self.array(field).map(u32::from_be_bytes)
    }

    pub(crate) fn u64(&mut self, field: &'static str) -> Result<u64, CodecError> {
        self.array(field).map(u64::from_be_bytes)
    }

    /// A `u32` length or count.
    pub(crate) fn length(&mut self, field: &'static str) -> Result<usize, CodecError> {
        usize::try_from(self.u32(field)?).map_err(|_| CodecError::TooLarge(field))
    }

    /// A byte that is 0 or 1.
    pub(crate) fn flag(&mut self, field: &'static str) -> Result<bool, CodecError> {
        match self.u8(field)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(CodecError::undefined(field, other)),
        }
    }

    /// A version byte that must be `expected`.
    pub(crate) fn version(&mut self, expected: u8, field: &'static str) -> Result<(), CodecError> {
        match self.u8(field)? {
            version if version == expected => Ok(()),
            other => Err(CodecError::undefined(field, other)),
        }
    }

    /// The next `count` bytes, shared with the input.
    pub(crate) fn bytes(&mut self, count: usize, field: &'static str) -> Result<Bytes, CodecError> {
        if self.rest.len() < count {
            return Err(CodecError::Truncated(field));
        }
        Ok(self.rest.split_to(count))
    }

    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn take_rest(&mut self) -> Bytes {
        std::mem::take(&mut self.rest)
    }

    /// Fails if any input is left.
    pub(crate) fn finish(self) -> Result<(), CodecError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(CodecError::Trailing(self.rest.len()))
        }
    }
}
