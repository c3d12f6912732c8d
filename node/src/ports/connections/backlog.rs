//! The read-ahead buffer for pipelined input, and its limits.
//!
//! A Redis client may send a whole pipeline before it reads a reply. If a busy node stopped
//! reading, both sides would deadlock, so it reads into a backlog. The backlog holds only unparsed
//! commands; replies are produced when the output has capacity.

use std::collections::VecDeque;

use crate::observe::ReadAhead;
use bytes::BytesMut;

/// Maximum unparsed bytes per connection: a 1 GiB pipeline, which clients do send, plus framing.
const CONNECTION_BYTES_MAX: usize = 1_280 << 20;

/// The same for all connections of a port together: three such pipelines at once.
const PORT_BYTES_MAX: usize = 4 << 30;

/// Size of the first piece; later ones grow with the backlog.
const PIECE_BYTES_MIN: usize = 16 << 10;

/// Size of the largest piece. The GNU allocator gives memory of more than 32 MiB back to the system as soon as it is free;
/// a node would keep a gigabyte of smaller pieces.
const PIECE_BYTES_MAX: usize = 33 << 20;

/// Maximum bytes per move, which limits copying when a command spans two parts.
const PART_BYTES_MAX: usize = 1 << 20;

/// The read-ahead bytes of one connection.
///
/// Invariants:
/// - `bytes` is the total size of `pieces`.
/// - `all` includes `counted` bytes for this backlog and the connection's input.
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

    /// The buffer for the next input. It has spare capacity.
    pub(crate) fn end(&mut self) -> &mut BytesMut {
        let is_full = |piece: &BytesMut| piece.len() == piece.capacity();
        if self.pieces.back().is_none_or(is_full) {
            let bytes = self.bytes.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
            self.pieces.push_back(BytesMut::with_capacity(bytes));
        }
        self.pieces
            .back_mut()
            .expect("one was added if none was there")
    }

    /// Records bytes written to [`end`](Self::end).
    pub(crate) fn grew(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Accounts for the backlog plus `input_bytes`. Returns that sum if it grew beyond a limit.
    pub(crate) fn excess(&mut self, input_bytes: usize) -> Option<usize> {
        let all = self.all.as_ref()?;
        let ahead = self.bytes + input_bytes;
        if ahead == self.counted {
            return None;
        }
        let has_grown = ahead > self.counted;
        let others = if has_grown {
            let more = ahead - self.counted;
            all.add(more) - self.counted
        } else {
            all.take(self.counted - ahead);
            0
        };
        self.counted = ahead;
        let is_within = ahead <= CONNECTION_BYTES_MAX && others + ahead <= PORT_BYTES_MAX;
        (has_grown && !is_within).then_some(ahead)
    }

    /// Moves the oldest part to the end of `input`; false if there is none.
    pub(crate) fn move_into(&mut self, input: &mut BytesMut) -> bool {
        let Some(piece) = self.pieces.front_mut() else {
            return false;
        };
        let part = piece.split_to(piece.len().min(PART_BYTES_MAX));
        if piece.is_empty() {
            self.pieces.pop_front();
        }
        self.bytes -= part.len();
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
        assert_eq!(backlog.excess(input.len()), None);
        assert_eq!(all.bytes(), 6 + sent.len());
        while backlog.move_into(&mut input) {}
        assert!(backlog.is_empty());
        assert_eq!(input[..6], *b"before");
        assert!(input[6..] == sent[..], "the bytes differ");
        assert_eq!(backlog.excess(0), None);
        assert_eq!(all.bytes(), 0);
    }

    #[test]
    fn a_client_that_is_too_far_ahead_is_found_and_its_share_given_back() {
        let all = ReadAhead::default();
        let ahead = || Backlog::new(Some(all.clone()));
        let mut one = ahead();
        assert_eq!(one.excess(CONNECTION_BYTES_MAX), None);
        let over = CONNECTION_BYTES_MAX + 1;
        assert_eq!(one.excess(over), Some(over), "for one connection");
        assert_eq!(one.excess(CONNECTION_BYTES_MAX), None, "it is shrinking");
        let mut others = [ahead(), ahead()];
        for other in &mut others {
            assert_eq!(other.excess(CONNECTION_BYTES_MAX), None);
        }
        let mut last = ahead();
        assert!(last.excess(CONNECTION_BYTES_MAX).is_some(), "for the port");
        assert_eq!(one.excess(1), None);
        drop((one, others, last));
        assert_eq!(all.bytes(), 0);
    }

    #[test]
    fn a_protocol_without_read_ahead_has_no_limits_here() {
        let mut backlog = Backlog::new(None);
        assert!(!backlog.is_allowed());
        assert_eq!(backlog.excess(usize::MAX), None);
    }
}
