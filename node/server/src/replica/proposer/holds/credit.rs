//! How much a node may add to a cache until its next check (docs/adr/0078).

use kelp_raft::{COSTS_FEATURES, LogIndex};

use crate::replica::Replica;

/// Writes stop at this fraction above the limit.
const EXCESS_DIVISOR: u64 = 10;

/// Each member takes a share of the space. This many more are left, because the rows of small
/// elements have several times the bytes of their commands.
const SPARE_SHARES: u64 = 3;

/// The bytes of commands; `None` if nothing is evicted. Above half the limit, the node gets none until
/// it has applied its writes up to `answered`, which its estimate would lack.
pub(crate) fn credit_of(replica: &Replica, answered: Option<LogIndex>) -> Option<u64> {
    let (raft, proposer) = (&replica.raft, &replica.proposer);
    let settings = raft.redis_settings()?;
    let limit = settings.maxmemory;
    let evicts = limit != 0 && !settings.is_full && settings.eviction_order().is_some();
    // An older leader does not report what it cannot evict.
    if !evicts || raft.features() < COSTS_FEATURES {
        return None;
    }
    let (status, in_flight) = (raft.status(), proposer.lock().bytes() as u64);
    let bytes = raft.counts().estimate(raft.now()).bytes;
    let bytes = bytes.saturating_sub(proposer.holds.exempt_bytes());
    let space = limit
        .saturating_add(limit / EXCESS_DIVISOR)
        .saturating_sub(bytes);
    let share = space.div_ceil(status.members.len() as u64 + SPARE_SHARES);
    let is_behind = status.applied < answered && bytes > limit / 2;
    Some(if is_behind {
        0
    } else {
        share.saturating_sub(in_flight)
    })
}
