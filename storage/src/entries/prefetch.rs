//! What memtables and the row cache share to load several lookups into the CPU cache at once.
//!
//! One lookup waits for main memory three or four times in a row. The processor overlaps the loads of
//! a short loop over several keys, so together they take little longer than one (docs/adr/0053).

/// About as many loads as a core keeps in flight.
pub(crate) const LOOKUP_COUNT: usize = 8;

/// The hashes of the keys that were not found yet.
pub(crate) type Hashes = [Option<u64>; LOOKUP_COUNT];
