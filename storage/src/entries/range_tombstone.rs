//! Range tombstones.
//!
//! A memtable keeps their sequence numbers, in [`RangeVersions`]. A table holds only the newest
//! version of each key, so a [`RangeSet`] is enough: a covered key is deleted in all older data,
//! and absent unless the table itself has it. Table writers omit keys older than the tombstone.

mod set;
mod versions;

pub(crate) use set::RangeSet;
pub(crate) use versions::{RangeCursor, RangeVersions};
