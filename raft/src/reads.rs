//! Linearizable reads: the position that a read waits for, and the time at which it runs.

pub(crate) mod clocks;
pub(crate) mod commits;
pub(crate) mod confirmation;
mod distance;
pub(crate) mod proofs;
pub(crate) mod read_index;
mod rounds;
mod voters;
