//! Closes the stalled connections that hold the most memory, while other clients lack it.
//!
//! Each connection publishes in its [`Account`] what closing it would free. That is nothing while
//! it waits for the cluster instead of its client. One task compares the accounts, and only during
//! a shortage. It also reads the resident memory of the process, which includes what no share
//! counts: apply, the memtables that old views pin, and what the allocator keeps.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::Monotonic;
use slab::Slab;

use super::mailbox::{Completion, Mailbox};
use super::{Budget, PortContext};

const PERIOD: Duration = Duration::from_millis(100);

/// A connection is stalled when its socket has moved no byte for this long. That is several
/// retransmissions, and half of the time that a reply waits for memory.
const STALL_TIME: Duration = Duration::from_secs(1);

/// And in this many checks in a row, so that a pause of the node itself makes no client look stalled.
const STALL_CHECK_COUNT: u32 = 3;

/// The time while the budget overflows.
const OVERFLOW_STALL_TIME: Duration = Duration::from_millis(200);

/// The large reply of a write that no connection has taken in this many checks belongs to one that
/// has closed or timed out. A connection that waits takes it at its next turn.
const UNCLAIMED_CHECK_COUNT: u32 = 100;
const UNCLAIMED_CHECK_COUNT_SCARCE: u32 = 3;

/// Nothing is closed unless all stalled connections hold this part of what must be freed. The
/// memory is otherwise in requests that wait for the cluster, or for clients that do read.
const WORTHWHILE_DIVISOR: usize = 8;

/// The limits are halved while the process has more than this percentage of its ceiling.
const TIGHT_PERCENT: usize = 80;

/// From this percentage on, the allocator keeps no large block. Below, that is not worth the page faults.
const SCARCE_PERCENT: usize = 50;

/// Below that, it keeps none that exceeds this part of the ceiling. A thread may keep a hundred.
const KEPT_BLOCK_DIVISOR: usize = 512;

/// The accounts of all connections, and the state of the share for input.
#[derive(Default)]
pub(super) struct Accounts {
    entries: Mutex<Slab<Entry>>,
    /// A connection has lacked memory for input since the last check.
    pub(super) lacks_input: AtomicBool,
    /// One request may exceed the share for input, so that partial requests cannot deadlock.
    pub(super) is_excess_taken: AtomicBool,
}

struct Entry {
    published: Arc<Published>,
    mailbox: Arc<Mailbox>,
    /// The last value of `moves` that a check saw, and since when it has seen that.
    seen: Option<(u64, Monotonic)>,
    /// The checks that have seen that value.
    seen_count: u32,
}

#[derive(Default)]
struct Published {
    held_bytes: AtomicUsize,
    input_bytes: AtomicUsize,
    /// The reads and writes of the socket that moved bytes.
    moves: AtomicU64,
    is_chosen: AtomicBool,
}

/// Bytes of the two shares that connections use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) held_bytes: usize,
    pub(super) input_bytes: usize,
}

/// One connection's entry, until it is dropped.
pub(super) struct Account {
    budget: Budget,
    key: usize,
    published: Arc<Published>,
}

impl Account {
    pub(super) fn open(budget: &Budget, mailbox: &Arc<Mailbox>) -> Self {
        let published = Arc::<Published>::default();
        let key = lock(&budget.accounts().entries).insert(Entry {
            published: Arc::clone(&published),
            mailbox: Arc::clone(mailbox),
            seen: None,
            seen_count: 0,
        });
        Self {
            budget: budget.clone(),
            key,
            published,
        }
    }

    /// Publishes what closing the connection would free.
    pub(super) fn publish(&self, usage: Usage) {
        let Published {
            held_bytes,
            input_bytes,
            ..
        } = &*self.published;
        held_bytes.store(usage.held_bytes, Ordering::Relaxed);
        input_bytes.store(usage.input_bytes, Ordering::Relaxed);
    }

    /// Notes that the socket has moved bytes.
    pub(super) fn moved(&self) {
        // This is the only writer, so it needs no atomic addition.
        let moves = &self.published.moves;
        moves.store(moves.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Returns true once if the connection must close.
    pub(super) fn take_chosen(&self) -> bool {
        let is_chosen = &self.published.is_chosen;
        is_chosen.load(Ordering::Relaxed) && is_chosen.swap(false, Ordering::Relaxed)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let entry = lock(&self.budget.accounts().entries).remove(self.key);
        entry.mailbox.close();
    }
}

/// Runs until it is aborted. `resident` returns the memory of the process.
pub(crate) async fn run(port: Arc<PortContext>, resident: fn() -> Option<u64>) {
    let (budget, plan) = (&port.budget, port.budget.plan());
    let ceiling_bytes = plan.ceiling.unwrap_or(usize::MAX);
    // A node that can never get below its ceiling would only harm its clients by trying.
    let ceiling = plan.ceiling.filter(|_| plan.is_sufficient());
    let tight_from = ceiling.map(|ceiling| (ceiling / 100 * TIGHT_PERCENT) as u64);
    let (mut was_tight, mut unclaimed_checks) = (false, 0);
    let raft = &port.replica.raft;
    raft.limit_unclaimed_replies(plan.unclaimed_reply_bytes_max());
    loop {
        let (now, resident) = (port.clock.monotonic(), resident());
        let is_tight = tight_from.is_some() && resident > tight_from;
        budget.set_tight(is_tight);
        let is_scarce = resident > Some((ceiling_bytes / 100 * SCARCE_PERCENT) as u64);
        kelp_allocator::release_from(if is_scarce {
            kelp_allocator::RELEASED_BYTES_MIN
        } else {
            ceiling_bytes / KEPT_BLOCK_DIVISOR
        });
        if is_tight && !was_tight {
            tracing::warn!(
                resident,
                ceiling,
                "memory is close to the ceiling; the shares of clients are halved"
            );
        }
        was_tight = is_tight;
        if is_tight {
            port.scan_snapshots.release_older_than(PERIOD, now);
        }
        unclaimed_checks += 1;
        if unclaimed_checks >= UNCLAIMED_CHECK_COUNT
            || (unclaimed_checks >= UNCLAIMED_CHECK_COUNT_SCARCE && is_scarce)
        {
            unclaimed_checks = 0;
            raft.drop_unclaimed_replies();
        }
        check(budget, is_tight, now);
        raft.ticks().next(PERIOD).await;
    }
}

/// Chooses the connections that must close.
fn check(budget: &Budget, is_tight: bool, now: Monotonic) {
    let accounts = budget.accounts();
    let mut wanted = Usage {
        held_bytes: budget.take_shortage(),
        input_bytes: 0,
    };
    if accounts.lacks_input.swap(false, Ordering::Relaxed) {
        let used = budget.memory().input.load(Ordering::Relaxed);
        wanted.input_bytes = used.saturating_sub(budget.plan().input / 4).max(1);
    }
    if wanted == Usage::default() && !is_tight {
        return;
    }
    let stall_time = if budget.is_overflowing() {
        OVERFLOW_STALL_TIME
    } else {
        STALL_TIME
    };
    let mut entries = lock(&accounts.entries);
    let (mut held, mut input) = (Vec::new(), Vec::new());
    for (key, entry) in &mut *entries {
        if entry.stalled_for(now) >= stall_time && entry.seen_count >= STALL_CHECK_COUNT {
            held.push((key, entry.published.held_bytes.load(Ordering::Relaxed)));
            input.push((key, entry.published.input_bytes.load(Ordering::Relaxed)));
        }
    }
    if is_tight {
        // Their reads pin views, whose size is unknown.
        wanted.held_bytes = held.iter().map(|(_, bytes)| bytes).sum();
    }
    let chosen = largest_holders(held, wanted.held_bytes);
    for key in chosen.chain(largest_holders(input, wanted.input_bytes)) {
        let entry = &entries[key];
        entry.published.is_chosen.store(true, Ordering::Relaxed);
        entry.mailbox.post(Completion::Wake);
    }
}

impl Entry {
    fn stalled_for(&mut self, now: Monotonic) -> Duration {
        let moves = self.published.moves.load(Ordering::Relaxed);
        let unchanged = self.seen.filter(|(seen, _)| *seen == moves);
        self.seen_count = unchanged.map_or(1, |_| self.seen_count.saturating_add(1));
        let (_, since) = *self.seen.insert(unchanged.unwrap_or((moves, now)));
        now.saturating_duration_since(since)
    }
}

/// The keys of the largest holders that together have `wanted` bytes, or of all if they have less.
fn largest_holders(
    mut holders: Vec<(usize, usize)>,
    mut wanted: usize,
) -> impl Iterator<Item = usize> {
    if holders.iter().map(|(_, bytes)| bytes).sum::<usize>() < wanted / WORTHWHILE_DIVISOR {
        holders.clear();
    }
    holders.sort_by_key(|(_, bytes)| Reverse(*bytes));
    holders.into_iter().map_while(move |(key, bytes)| {
        let is_needed = wanted > 0 && bytes > 0;
        wanted = wanted.saturating_sub(bytes);
        is_needed.then_some(key)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::connections::budget::tests::smallest;

    fn at(millis: u64) -> Monotonic {
        Monotonic::from_nanos(millis * 1_000_000)
    }

    fn holder(budget: &Budget, mebibytes: usize) -> Account {
        let account = Account::open(budget, &Arc::default());
        account.publish(Usage {
            held_bytes: mebibytes << 20,
            input_bytes: 0,
        });
        account
    }

    #[test]
    fn a_shortage_closes_the_largest_stalled_connections_until_it_is_over() {
        let budget = smallest();
        let accounts = [1, 20, 0, 22, 18].map(|mebibytes| holder(&budget, mebibytes));
        let chosen = || accounts.each_ref().map(Account::take_chosen);
        let _held = budget.try_reserve(61 << 20).unwrap();
        for millis in [0, 5_000] {
            check(&budget, false, at(millis));
            assert_eq!(chosen(), [false; 5], "no request lacks memory");
        }
        for millis in [6_000, 6_900, 7_000] {
            assert_eq!(chosen(), [false; 5], "none has stalled for long");
            assert!(budget.try_reserve(8 << 20).is_none());
            accounts[3].moved();
            check(&budget, false, at(millis));
        }
        assert_eq!(chosen(), [false, true, false, false, true]);
    }

    #[test]
    fn a_connection_is_not_closed_if_that_would_not_help() {
        let budget = smallest();
        let small = holder(&budget, 1);
        let _in_flight = budget.try_reserve(61 << 20).unwrap();
        for millis in [0, 4_900, 5_000] {
            budget.note_shortage(1);
            check(&budget, false, at(millis));
        }
        assert!(!small.take_chosen());
        check(&budget, true, at(5_100));
        assert!(small.take_chosen(), "close to the ceiling, all must go");
    }
}
