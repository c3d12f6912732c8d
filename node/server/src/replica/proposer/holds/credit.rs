//! How much a node may add under `maxmemory` beyond what it has applied. docs/adr/0078 derives the bound.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_redis::HELD_BYTES_MAX;
use kelp_redis::eviction::usual_result_bytes;
use kelp_seams::Monotonic;
use kelp_state::EXACT_FEATURES;

use super::Holds;
use super::account::{Credit, Signals};
use super::ledger::Ledger;
use super::unknowns::{Results, Totals, Unread};
use crate::replica::Replica;

/// Writes stop at this fraction above the limit.
const EXCESS_DIVISOR: u64 = 10;

/// Up to this fraction, they still get a share of what is evicted. In a large cache a sampled row stands
/// for thousands of keys, so the estimate can stand still for longer than a write may wait.
const EVICTED_EXCESS_DIVISOR: u64 = 8;
/// How often they get it. Each time, one write may exceed its credit.
const EVICTED_PERIOD: Duration = Duration::from_millis(250);

/// Each member takes a share of the space. This many more are left, because a price is an estimate.
const SPARE_SHARES: u64 = 3;

/// The credits of all members together are at most this fraction of the limit. A node's view can be
/// of any age, so the others may have filled the space that it sees.
const WINDOWS_DIVISOR: u64 = 16;

/// A group ends at this fraction of a member's part of that, so that several are in flight.
const GROUP_DIVISOR: u64 = 4;

/// Paid writes keep the data below this fraction above the limit.
const BOUND_DIVISOR: u64 = 5;

/// During `OOM`, writes are not paced beyond this fraction above the limit. It cannot end soon there.
const REFUSED_EXCESS_DIVISOR: u64 = 4;

/// Longer than a tick of the sender, which begins the wait again.
const APPLY_TIME_MAX: Duration = Duration::from_secs(1);

/// Renews this node's credit. The sender drives it.
pub(crate) struct Pacer {
    ledger: Ledger,
    signals: Arc<Signals>,
    evictions: Evictions,
    results: Results,
    unread: Unread,
    credit: Option<Credit>,
    /// Whether the last credit has found the data above the bound of paid writes.
    is_over_bound: bool,
}

impl Pacer {
    pub(crate) fn new(holds: &Holds) -> Self {
        Self {
            ledger: Ledger::default(),
            signals: Arc::clone(&lock(&holds.state).account.signals),
            evictions: Evictions::default(),
            results: Results::default(),
            unread: Unread::default(),
            credit: None,
            is_over_bound: false,
        }
    }

    pub(crate) fn renew(&mut self, replica: &Replica) {
        // Before the estimate, which then includes at least these writes.
        let applied_bytes = self.applied_bytes(replica);
        self.credit = self.credit_of(replica, applied_bytes);
        if let Some(credit) = self.credit {
            self.credit = Some(self.with_price_of_results(replica, credit));
        }
        replica.proposer.holds.grant(self.credit);
    }

    /// Lets only one command that can store any amount be in flight, until its result is known.
    fn with_price_of_results(&mut self, replica: &Replica, mut credit: Credit) -> Credit {
        let (now, surplus_bytes) = (
            replica.clock.monotonic(),
            replica.raft.counts().surplus_bytes(),
        );
        self.results.age(surplus_bytes, now);
        let account = &mut lock(&replica.proposer.holds.state).account;
        account.surplus_bytes = Arc::clone(surplus_bytes);
        if !self
            .results
            .are_known(account.unbounded_total, credit.applied_bytes, now)
        {
            let most = (credit.bytes / 2 + 1).max(credit.group_bytes);
            credit.unbounded_bytes = most.min(HELD_BYTES_MAX as u64);
        }
        credit
    }

    /// Renews the credit if writes wait for it and earlier ones were applied.
    pub(crate) fn advance(&mut self, replica: &Replica) {
        if let Some(credit) = self.credit
            && self.applied_bytes(replica) > credit.applied_bytes
            && self.is_short()
        {
            self.renew(replica);
        }
    }

    pub(crate) fn is_paced(&self) -> bool {
        self.credit.is_some()
    }

    /// Whether writes have stored far more than they have paid for, by the last [`Pacer::renew`].
    pub(crate) fn is_over_bound(&self) -> bool {
        self.is_paced() && self.is_over_bound
    }

    /// Whether the next write would wait.
    pub(crate) fn is_short(&self) -> bool {
        self.signals.is_short.load(Ordering::SeqCst)
            || self.credit.is_some_and(|credit| credit.bytes == 0)
    }

    /// Resolves when [`Pacer::advance`] may have work. Cancel-safe.
    pub(crate) async fn changed(&self, replica: &Replica) {
        if let Some(index) = self.ledger.awaited().filter(|_| self.is_short()) {
            let _applied_or_stopped = replica.raft.wait_applied(index, APPLY_TIME_MAX).await;
            if replica.raft.last_applied() >= Some(index) {
                return;
            }
        }
        self.signals.changed.notified().await;
    }

    fn applied_bytes(&mut self, replica: &Replica) -> u64 {
        // Before the index, which then covers all of these writes.
        let bytes = self.signals.answered_bytes.load(Ordering::SeqCst);
        let index = replica.proposer.answered_index();
        self.ledger.note_answered(bytes, index);
        self.ledger.note_applied(replica.raft.last_applied())
    }

    /// `None` if writes are not paced.
    fn credit_of(&mut self, replica: &Replica, applied_bytes: u64) -> Option<Credit> {
        let raft = &replica.raft;
        let settings = raft.redis_settings();
        let limit = settings.maxmemory;
        let evicts = !settings.is_full && settings.eviction_order().is_some();
        // A leader of 0.4.0 starts OOM only after a measurement.
        if limit == 0 || (!evicts && raft.features() < EXACT_FEATURES) {
            return None;
        }
        let estimate = raft.counts().estimate(raft.now());
        let mut bytes = estimate
            .bytes
            .saturating_sub(replica.proposer.holds.exempt_bytes());
        let total = raft.counts().totals().evicted_keys;
        let key_count: u64 = estimate.databases.iter().map(|own| own.keys).sum();
        let key_bytes = bytes / key_count.max(1);
        if let Some(walk) = estimate.awaited_walk.filter(|_| !estimate.is_complete) {
            // The data may be at the limit already.
            let totals = Totals {
                applied_bytes,
                written_bytes: raft.write_volume().bytes,
                evicted_count: total,
            };
            bytes = bytes.max(limit.saturating_add(self.unread.growth(walk, totals, key_bytes)));
        }
        if settings.is_full {
            // The writes must reach apply to be refused. But OOM may end before they do.
            if bytes.saturating_sub(limit) > limit / REFUSED_EXCESS_DIVISOR {
                return None;
            }
            bytes = bytes.min(limit - 1);
        }
        self.is_over_bound = bytes.saturating_sub(limit) > limit / BOUND_DIVISOR;
        let evicted_count = self.evictions.take(total, replica.clock.monotonic());
        let cache = Cache {
            limit,
            bytes,
            evicted_bytes: evicted_count.saturating_mul(key_bytes),
            member_count: raft.status().members.len().max(1) as u64,
        };
        Some(cache.credit(applied_bytes))
    }
}

/// The cache as one node sees it.
pub(super) struct Cache {
    pub(super) limit: u64,
    pub(super) bytes: u64,
    pub(super) evicted_bytes: u64,
    pub(super) member_count: u64,
}

impl Cache {
    pub(super) fn credit(&self, applied_bytes: u64) -> Credit {
        let limit = self.limit;
        let space = |divisor| {
            limit
                .saturating_add(limit / divisor)
                .saturating_sub(self.bytes)
        };
        let evicted = self.evicted_bytes.min(space(EVICTED_EXCESS_DIVISOR));
        let free = space(EXCESS_DIVISOR).max(evicted);
        let share = free.div_ceil(self.member_count + SPARE_SHARES);
        let window = limit.div_ceil(WINDOWS_DIVISOR * self.member_count);
        let is_alone = self.member_count == 1;
        Credit {
            bytes: if is_alone { share } else { share.min(window) },
            applied_bytes,
            unbounded_bytes: usual_result_bytes(limit),
            group_bytes: window / GROUP_DIVISOR,
        }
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
