//! Whether this shard still serves the keys of a read. A split may have moved them meanwhile.

use kelp_raft::Raft;
use kelp_seams::mutant;
use kelp_state::shard::{Served, Target};

/// Checks a read after its view was taken. `check` runs only if there are several shards.
#[inline]
pub(crate) fn check_read(
    raft: &Raft,
    check: impl FnOnce(Served) -> Result<(), Target>,
) -> Result<(), Target> {
    let served = raft
        .slot_guard()
        .served()
        .filter(|_| !mutant!("slots_before_view"));
    served.map_or(Ok(()), check)
}
