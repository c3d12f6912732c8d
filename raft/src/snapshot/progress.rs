//! Tracks the position of a transfer through its files, without I/O.

use crate::rpc::message::Position;

/// Invariant: `at` is before the end of a non-empty file, or at offset 0 after the last file.
/// Asserted in `advance`. Test: `pieces_are_taken_only_where_they_belong`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress {
    lengths: Vec<u64>,
    at: Position,
}

impl Progress {
    /// The start of files of these lengths.
    pub(crate) fn new(lengths: Vec<u64>) -> Self {
        let at = Position { file: 0, offset: 0 };
        let mut progress = Self { lengths, at };
        progress.skip_complete_files();
        progress
    }

    /// Where the next byte belongs.
    pub(crate) fn at(&self) -> Position {
        self.at
    }

    /// Whether all files are complete.
    pub(crate) fn is_done(&self) -> bool {
        self.left().is_none()
    }

    /// Whether a chunk of `count` bytes at `at` is the next one and fits its file.
    pub(crate) fn accepts(&self, at: Position, count: usize) -> bool {
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        at == self.at && self.left().is_some_and(|left| count <= left)
    }

    /// Advances by `count` written bytes, which [`Self::accepts`] must have accepted.
    pub(crate) fn advance(&mut self, count: usize) {
        assert!(
            self.accepts(self.at, count),
            "{count} bytes at {:?} pass the end of the file",
            self.at
        );
        self.at.offset += u64::try_from(count).expect("it was found to fit");
        self.skip_complete_files();
    }

    /// Bytes that the current file lacks; none when there is no current file.
    fn left(&self) -> Option<u64> {
        let file = usize::try_from(self.at.file).ok()?;
        Some(self.lengths.get(file)? - self.at.offset)
    }

    fn skip_complete_files(&mut self) {
        while self.left() == Some(0) {
            self.at = Position {
                file: self.at.file + 1,
                offset: 0,
            };
        }
    }
}

#[cfg(test)]
mod tests;
