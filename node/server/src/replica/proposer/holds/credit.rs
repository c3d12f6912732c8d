//! How much a node may add to a cache until its next check (docs/adr/0078).

use std::time::Duration;

use kelp_raft::{COSTS_FEATURES, LogIndex};
use kelp_seams::Monotonic;

use super::effects::Effects;
use crate::base::lock::lock;
use crate::replica::Replica;

/// Writes stop at this fraction above the limit.
const EXCESS_DIVISOR: u64 = 10;

/// Up to this fraction, they still get a share of what is evicted. In a large cache a sampled row stands
/// for thousands of keys, so the estimate can stand still for longer than a write may wait.
const EVICTED_EXCESS_DIVISOR: u64 = 8;
/// How often they get it. Each time, one write may exceed its credit.
const EVICTED_PERIOD: Duration = Duration::from_millis(250);

/// Each member takes a share of the space. This many more are left, because a [`Price`] is an estimate.
const SPARE_SHARES: u64 = 3;

/// A command that can store any amount pays this fraction of the limit. At the limit, a node so
/// admits thousands of them a second, and with [`UNBOUNDED_BYTES_MAX`] more in a large cache.
const UNBOUNDED_DIVISOR: u64 = 4_096;
const UNBOUNDED_BYTES_MAX: u64 = 16 << 10;

/// In bytes of data; `None` if nothing is evicted. Above half the limit, the node gets none until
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
    let (status, unanswered) = (raft.status(), proposer.lock().bytes() as u64);
    let in_flight = lock(&proposer.holds.state).prices.update(limit, unanswered);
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
    let free = space(EXCESS_DIVISOR).max(evicted.min(space(EVICTED_EXCESS_DIVISOR)));
    Some(share(free).saturating_sub(in_flight))
}

/// The credit that writes take.
#[derive(Clone, Copy, Default)]
pub(super) struct Price {
    command_bytes: u64,
    /// What they may store beyond that.
    extra_bytes: u64,
}

/// Sets the prices, and remembers those of the writes that the estimate of the data lacks.
#[derive(Default)]
pub(super) struct Prices {
    unbounded_bytes: u64,
    in_flight: Price,
}

impl Prices {
    pub(super) fn of(&self, commands: &[u8], effects: &Effects) -> Price {
        Price {
            command_bytes: commands.len() as u64,
            extra_bytes: effects.row_bytes + effects.unbounded_count * self.unbounded_bytes,
        }
    }

    /// Records a payment, and returns its bytes.
    pub(super) fn paid(&mut self, price: Price) -> u64 {
        self.in_flight.command_bytes += price.command_bytes;
        self.in_flight.extra_bytes += price.extra_bytes;
        price.command_bytes + price.extra_bytes
    }

    /// Returns the price of the commands that have no answer yet, at the rate of recent payments.
    pub(super) fn update(&mut self, limit: u64, unanswered_bytes: u64) -> u64 {
        self.unbounded_bytes = (limit / UNBOUNDED_DIVISOR).min(UNBOUNDED_BYTES_MAX);
        let Price {
            command_bytes,
            extra_bytes,
        } = &mut self.in_flight;
        if unanswered_bytes < *command_bytes {
            *extra_bytes = extra_bytes.saturating_mul(unanswered_bytes) / *command_bytes;
            *command_bytes = unanswered_bytes;
        }
        unanswered_bytes + *extra_bytes
    }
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
