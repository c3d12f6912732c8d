//! How much a node may add to a cache until its next check (docs/adr/0078).

use std::time::Duration;

use kelp_raft::{COSTS_FEATURES, LogIndex};
use kelp_seams::Monotonic;

use crate::base::lock::lock;
use crate::replica::Replica;

/// Writes stop at this fraction above the limit.
const EXCESS_DIVISOR: u64 = 10;

/// Up to this fraction, they still get a share of what is evicted. In a large cache a sampled row stands
/// for thousands of keys, so the estimate can stand still for longer than a write may wait.
const EVICTED_EXCESS_DIVISOR: u64 = 8;
/// How often they get it. Each time, one write may exceed its credit.
const EVICTED_PERIOD: Duration = Duration::from_millis(250);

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
    let estimate = raft.counts().estimate(raft.now());
    let bytes = estimate.bytes.saturating_sub(proposer.holds.exempt_bytes());
    if status.applied < answered && bytes > limit / 2 {
        return Some(0);
    }
    let space = |divisor| limit.saturating_add(limit / divisor).saturating_sub(bytes);
    let share = |bytes: u64| bytes.div_ceil(status.members.len() as u64 + SPARE_SHARES);
    let (total, now) = (
        raft.counts().totals().evicted_keys,
        replica.clock.monotonic(),
    );
    let evicted_count = lock(&proposer.holds.state).evictions.take(total, now);
    let key_count: u64 = estimate.databases.iter().map(|own| own.keys).sum();
    let evicted = evicted_count.saturating_mul(bytes / key_count.max(1));
    let usual = share(space(EXCESS_DIVISOR)).saturating_sub(in_flight);
    Some(usual.max(share(evicted.min(space(EVICTED_EXCESS_DIVISOR)))))
}

/// The evicted keys that writes have had their share of.
#[derive(Default)]
pub(super) struct Evictions {
    total: u64,
    next_at: Monotonic,
}

impl Evictions {
    /// The keys that were evicted since the last result, at most once in a period.
    pub(super) fn take(&mut self, total: u64, now: Monotonic) -> u64 {
        if now < self.next_at || total == self.total {
            return 0;
        }
        self.next_at = now + EVICTED_PERIOD;
        total.saturating_sub(std::mem::replace(&mut self.total, total))
    }
}
