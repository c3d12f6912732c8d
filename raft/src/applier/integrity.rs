//! The hashes that replicas compare to detect divergence.
//!
//! There are two, because each detects faults that the other misses:
//!
//! - The *chain hash* after an entry covers all entries up to it and their replies (`apply/chain`).
//!   Apply computes it anyway, so it is compared continuously. [`chains`] keeps the recent values,
//!   since two replicas are rarely at the same entry.
//! - The *range hash* covers what the engine returns for a key range. A log entry requests it, so
//!   all replicas hash the same state. Ranges are small, so that their read views do not delay
//!   cleanup for long. The leader sets the pace by requesting one at a time.

mod chains;
mod ranges;

pub(crate) use chains::RecentChains;
pub use ranges::RangeHash;
pub(crate) use ranges::Ranges;

#[cfg(test)]
mod tests;
