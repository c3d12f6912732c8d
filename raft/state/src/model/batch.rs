//! An atomic batch of puts and deletes: one command with one revision.

use bytes::Bytes;

use super::codec::SliceReader;
use super::command::CommandOpcode;
use super::expiry::Expiry;
use super::operation::{OperationError, OperationRef};
use super::parts::{Parts, PartsBuilder};
use super::sub_batch::AppendError;

/// Collects the parts of a [`Batch`], in order.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    parts: PartsBuilder,
}

impl BatchBuilder {
    /// An empty builder.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a put.
    ///
    /// # Errors
    /// [`AppendError::Full`]: there are as many parts as a batch can hold.
    ///
    /// # Panics
    /// If the key is longer than the format allows; callers must validate it first.
    pub fn put(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<(), AppendError> {
        self.parts.append(&OperationRef::Put { key, value, expiry })
    }

    /// Adds a delete.
    ///
    /// # Errors
    /// See [`put`](Self::put).
    pub fn delete(&mut self, key: &[u8]) -> Result<(), AppendError> {
        self.parts.append(&OperationRef::Delete { key })
    }

    /// The batch; `None` when nothing was added.
    pub fn finish(self) -> Option<Batch> {
        let is_empty = self.parts.is_empty();
        let bytes = self.parts.finish().freeze();
        (!is_empty).then_some(Batch { bytes })
    }
}

/// An owned batch.
///
/// Invariant: the bytes are those of at least one part, each a put or a delete.
/// Test: `batch_holds_puts_and_deletes_and_nothing_else`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub(super) bytes: Bytes,
}

impl Batch {
    /// The same batch, borrowed.
    pub fn borrow(&self) -> BatchRef<'_> {
        BatchRef {
            parts: Parts::trusted(&self.bytes),
        }
    }
}

/// A borrowed batch; see [`Batch`] for the invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRef<'a> {
    parts: Parts<'a>,
}

impl<'a> BatchRef<'a> {
    /// The encoded body.
    pub const fn as_bytes(&self) -> &'a [u8] {
        self.parts.as_bytes()
    }

    /// How many parts there are.
    pub fn count(&self) -> usize {
        self.parts.count()
    }

    /// The parts in order, each a put or a delete.
    pub fn parts(&self) -> impl Iterator<Item = OperationRef<'a>> + use<'a> {
        self.parts.iter()
    }

    /// Reads the body of a command, to the end.
    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, OperationError> {
        let mut reader = SliceReader::new(bytes, "batch");
        let is_allowed = |opcode| matches!(opcode, CommandOpcode::PUT | CommandOpcode::DELETE);
        let parts = Parts::read(&mut reader, is_allowed)?;
        if parts.count() == 0 || !reader.is_empty() {
            return Err(OperationError::Body);
        }
        Ok(Self { parts })
    }
}
