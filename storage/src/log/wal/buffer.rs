//! The bytes of one write to the log. Large values are attached, and written from their own memory.

use std::io;

use bytes::Bytes;

use crate::base::codec::long;

#[derive(Default)]
pub(crate) struct WriteBuffer {
    /// All bytes but the attached ones. What is appended here follows those.
    pub(super) own: Vec<u8>,
    /// Each with the length of `own` before it.
    attached: Vec<(usize, Bytes)>,
    attached_bytes: usize,
}

impl WriteBuffer {
    /// A buffer with the content and the memory of `own`.
    pub(super) fn reusing(own: Vec<u8>) -> Self {
        Self {
            own,
            ..Self::default()
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.own.len() + self.attached_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends `bytes` without a copy.
    pub(super) fn attach(&mut self, bytes: Bytes) {
        self.attached_bytes += bytes.len();
        self.attached.push((self.own.len(), bytes));
    }

    /// Passes its parts to `write` in order, each with its offset. The first is at `offset`.
    #[inline]
    pub(super) fn write_with(
        &self,
        mut offset: u64,
        write: impl Fn(&[u8], u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut write_next = |part: &[u8]| {
            if !part.is_empty() {
                write(part, offset)?;
                offset += long(part.len());
            }
            Ok(())
        };
        let mut written = 0;
        for (before, attached) in &self.attached {
            write_next(&self.own[written..*before])?;
            write_next(attached)?;
            written = *before;
        }
        write_next(&self.own[written..])
    }
}
