//! Linearizable reads: the position that a read waits for, and the time at which it runs.

pub(crate) mod clocks;
mod commits;
pub(crate) mod confirmation;
pub(crate) mod read_index;
mod rounds;
mod voters;
