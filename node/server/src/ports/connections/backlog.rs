//! The read-ahead buffer for pipelined input. The connection reserves its memory, piece by piece.
//!
//! A Redis client may send a whole pipeline before it reads a reply. If a busy node stopped
//! reading, both sides would deadlock, so it reads into a backlog. The backlog holds only unparsed
//! commands; replies are produced when the output has capacity.

use std::collections::VecDeque;

use crate::observe::ReadAhead;
use bytes::BytesMut;

/// Size of the first piece; later ones grow with the backlog.
const PIECE_BYTES_MIN: usize = 16 << 10;

/// Size of the largest piece, which limits copying when a command spans two.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The read-ahead bytes of one connection.
///
/// Invariants:
/// - `bytes` is the total size of `pieces`. Asserted in `move_into`.
/// - `all` includes `counted` bytes for this backlog and the connection's input.
///   Test: `input_comes_out_as_it_went_in`.
pub(crate) struct Backlog {
    /// None for a protocol whose clients read while they send.
    all: Option<ReadAhead>,
    pieces: VecDeque<BytesMut>,
    bytes: usize,
    counted: usize,
}

impl Backlog {
    pub(crate) fn new(all: Option<ReadAhead>) -> Self {
        Self {
            all,
            pieces: VecDeque::new(),
            bytes: 0,
            counted: 0,
        }
    }

    /// Whether the protocol uses read-ahead.
    pub(crate) fn is_allowed(&self) -> bool {
        self.all.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Whether there is a piece to move, which may be empty.
    pub(crate) fn has_piece(&self) -> bool {
        !self.pieces.is_empty()
    }

    /// The size of the piece that must be added before the next input; `None` if there is space.
    pub(crate) fn next_piece_bytes(&self) -> Option<usize> {
        (self.spare_bytes() == 0).then(|| self.bytes.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX))
    }

    pub(crate) fn add_piece(&mut self, bytes: usize) {
        self.pieces.push_back(BytesMut::with_capacity(bytes));
    }

    /// The buffer for the next input.
    pub(crate) fn end(&mut self) -> &mut BytesMut {
        self.pieces.back_mut().expect("a piece was added")
    }

    /// The memory of a backlog that has input; otherwise 0.
    pub(crate) fn allocated(&self) -> usize {
        self.bytes + self.spare_bytes() - self.idle_bytes()
    }

    /// The memory of a backlog that only waits for input; otherwise 0.
    pub(crate) fn idle_bytes(&self) -> usize {
        self.spare_bytes() * usize::from(self.is_empty())
    }

    fn spare_bytes(&self) -> usize {
        let last = self.pieces.back();
        last.map_or(0, |piece| piece.capacity() - piece.len())
    }

    /// Records bytes written to [`end`](Self::end).
    pub(crate) fn grew(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Shows the backlog plus `input_bytes` in the port's gauge.
    pub(crate) fn count(&mut self, input_bytes: usize) {
        let ahead = self.bytes + input_bytes;
        if let Some(all) = self.all.as_ref().filter(|_| ahead != self.counted) {
            all.add(ahead);
            all.take(std::mem::replace(&mut self.counted, ahead));
        }
    }

    /// Moves the oldest piece to the end of `input`; false if there is none.
    pub(crate) fn move_into(&mut self, input: &mut BytesMut) -> bool {
        let Some(part) = self.pieces.pop_front() else {
            return false;
        };
        self.bytes -= part.len();
        assert!(
            self.has_piece() || self.bytes == 0,
            "{} bytes are counted without a piece",
            self.bytes
        );
        if input.is_empty() {
            *input = part;
        } else {
            input.extend_from_slice(&part);
        }
        true
    }

    pub(crate) fn clear(&mut self) {
        self.pieces.clear();
        self.bytes = 0;
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        if let Some(all) = &self.all {
            all.take(self.counted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(backlog: &mut Backlog, bytes: &[u8]) {
        let mut left = bytes;
        while !left.is_empty() {
            if let Some(bytes) = backlog.next_piece_bytes() {
                backlog.add_piece(bytes);
            }
            let end = backlog.end();
            let count = left.len().min(end.capacity() - end.len());
            end.extend_from_slice(&left[..count]);
            left = &left[count..];
            backlog.grew(count);
        }
    }

    #[test]
    fn input_comes_out_as_it_went_in() {
        let all = ReadAhead::default();
        let mut backlog = Backlog::new(Some(all.clone()));
        let sent: Vec<u8> = (0..3_000_000_u32)
            .map(|byte| byte.to_le_bytes()[0])
            .collect();
        for part in sent.chunks(70_001) {
            put(&mut backlog, part);
        }
        let mut input = BytesMut::from(&b"before"[..]);
        backlog.count(input.len());
        assert!((sent.len()..sent.len() + PIECE_BYTES_MAX).contains(&backlog.allocated()));
        assert_eq!(all.bytes(), 6 + sent.len());
        while backlog.move_into(&mut input) {}
        assert!(backlog.is_empty());
        assert_eq!(input[..6], *b"before");
        assert!(input[6..] == sent[..], "the bytes differ");
        backlog.count(0);
        assert_eq!(all.bytes(), 0);
        backlog.count(5);
        drop(backlog);
        assert_eq!(all.bytes(), 0);
    }
}
