//! Reads the big-endian fields of peer messages, and of the vote and owner records.
//!
//! [`Reader`] consumes a [`Bytes`] and hands out slices of it without copying. It never panics:
//! a short or oversized input is a [`CodecError`]. It names the field, for the operator's log.

use bytes::{Buf, Bytes};

pub(crate) use kelp_state::internal::CodecError;

/// Reads fields from the front of a message.
pub(crate) struct Reader {
    rest: Bytes,
}

impl Reader {
    pub(crate) fn new(input: Bytes) -> Self {
        Self { rest: input }
    }

    pub(crate) fn u8(&mut self, field: &'static str) -> Result<u8, CodecError> {
        self.rest
            .try_get_u8()
            .map_err(|_| CodecError::Truncated(field))
    }

    pub(crate) fn u16(&mut self, field: &'static str) -> Result<u16, CodecError> {
        self.rest
            .try_get_u16()
            .map_err(|_| CodecError::Truncated(field))
    }

    pub(crate) fn u32(&mut self, field: &'static str) -> Result<u32, CodecError> {
        self.rest
            .try_get_u32()
            .map_err(|_| CodecError::Truncated(field))
    }

    pub(crate) fn u64(&mut self, field: &'static str) -> Result<u64, CodecError> {
        self.rest
            .try_get_u64()
            .map_err(|_| CodecError::Truncated(field))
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

    pub(crate) fn rest(self) -> Bytes {
        self.rest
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
