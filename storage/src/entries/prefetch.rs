//! What memtables and the row cache share to load several lookups into the CPU cache at once.
//!
//! One lookup waits for main memory three or four times in a row. The processor overlaps the loads of
//! a short loop over several keys, so together they take little longer than one (docs/adr/0053).

use std::hint::black_box;

/// About as many loads as a core keeps in flight.
pub(crate) const LOOKUP_COUNT: usize = 8;

/// The hashes of the keys that were not found yet.
pub(crate) type Hashes = [Option<u64>; LOOKUP_COUNT];

/// Loads a short row, or the start of a longer one, which the processor continues by itself.
#[inline]
pub(crate) fn touch(bytes: &[u8]) {
    const CACHE_LINE_BYTES: usize = 64;
    if let Some(last) = bytes.len().checked_sub(1) {
        let at = |line: usize| bytes[last.min(line * CACHE_LINE_BYTES)];
        black_box(at(0) ^ at(1) ^ at(2) ^ at(3));
    }
}
