//! One limit on the memtables of all keyspaces together.
//!
//! The limits of each keyspace alone would allow thousands of them to use more memory than any
//! machine has. When the active memtables take half of the budget, the largest is flushed. When all
//! memtables take the whole budget, writes stall.

use std::collections::{BTreeMap, BTreeSet};

use super::flush_control::Counters;
use super::notices::HandleId;
use super::{Keyspace, Limits, Sources, lock};
use crate::base::sync::Mutex;
use crate::base::sync::atomic::{AtomicBool, Ordering};

/// The budget is what this many keyspaces may use. It applies only while more of them have
/// unflushed data: up to here their own limits are enough.
const BUSY_KEYSPACES: usize = 4;

/// The least that a memtable with one entry allocates.
const MEMTABLE_BYTES_MIN: usize = 4 << 10;

/// Sizes are rounded up to this many steps per power of two, so that few writes take the lock.
const STEPS: usize = 32;

/// The memory of all memtables.
pub(crate) struct MemoryBudget {
    bytes_max: usize,
    accounts: Mutex<Accounts>,
    is_exhausted: AtomicBool,
}

/// Invariant: `total` is the sum of `usages`, and `by_active` has the same keyspaces.
#[derive(Default)]
struct Accounts {
    /// The keyspaces that have unflushed data.
    usages: BTreeMap<HandleId, Usage>,
    by_active: BTreeSet<(usize, HandleId)>,
    total: Usage,
}

/// Rounded bytes of memtables.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Usage {
    active: usize,
    frozen: usize,
}

impl Usage {
    fn of(sources: &Sources) -> Self {
        let mut sizes = sources.memtables().map(|table| rounded(table.bytes()));
        Self {
            active: sizes.next().unwrap_or(0),
            // The block cache pays for the borrowed ones.
            frozen: sizes.skip(sources.borrowed_count()).sum(),
        }
    }
}

impl MemoryBudget {
    pub(crate) fn new(limits: &Limits) -> Self {
        let count = limits.memtables_max.saturating_mul(BUSY_KEYSPACES);
        Self {
            bytes_max: rounded(limits.memtable_bytes.max(1)).saturating_mul(count),
            accounts: Mutex::default(),
            is_exhausted: AtomicBool::new(false),
        }
    }

    /// Whether writes must wait for flushes.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Acquire)
    }

    /// How many keyspaces have unflushed data.
    pub(super) fn keyspace_count(&self) -> usize {
        lock(&self.accounts).usages.len()
    }

    /// The keyspace whose active memtable should be flushed to free memory, if any should.
    pub(crate) fn largest_to_flush(&self) -> Option<HandleId> {
        let accounts = lock(&self.accounts);
        let (_, largest) = accounts.by_active.last()?;
        self.needs_flush(&accounts).then_some(*largest)
    }

    /// Records the usage of a keyspace. `measure` runs under the lock, so the last of several
    /// concurrent calls has the newest value. Returns true if a flush has just become necessary.
    fn record(&self, id: HandleId, counters: &Counters, measure: impl FnOnce() -> Usage) -> bool {
        let mut accounts = lock(&self.accounts);
        let needed_flush = self.needs_flush(&accounts);
        accounts.set(id, measure());
        let Usage { active, frozen } = accounts.total;
        let is_exhausted = accounts.has_many_keyspaces() && active + frozen >= self.bytes_max;
        if !self.is_exhausted.swap(is_exhausted, Ordering::AcqRel) && is_exhausted {
            counters.count_stall();
        }
        !needed_flush && self.needs_flush(&accounts)
    }

    fn needs_flush(&self, accounts: &Accounts) -> bool {
        accounts.has_many_keyspaces() && accounts.total.active >= self.bytes_max / 2
    }
}

impl Keyspace {
    /// Whether the backlog of this keyspace and the memory of all keyspaces allow a write.
    pub(super) fn is_within_limits(&self, sources: &Sources) -> bool {
        let shared = &self.shared;
        sources.accept_writes(&shared.limits) && !shared.control.budget().is_exhausted()
    }

    /// Updates the budget. Returns true if the flush job must be notified.
    pub(super) fn record_memory(&self) -> bool {
        let budget = self.shared.control.budget();
        budget.record(self.handle_id(), self.shared.control.counters(), || {
            Usage::of(&self.sources())
        })
    }
}

impl Accounts {
    fn has_many_keyspaces(&self) -> bool {
        self.usages.len() > BUSY_KEYSPACES
    }

    fn set(&mut self, id: HandleId, usage: Usage) {
        if let Some(old) = self.usages.remove(&id) {
            self.by_active.remove(&(old.active, id));
            self.total.active -= old.active;
            self.total.frozen -= old.frozen;
        }
        if usage != Usage::default() {
            self.usages.insert(id, usage);
            self.by_active.insert((usage.active, id));
            self.total.active += usage.active;
            self.total.frozen += usage.frozen;
        }
    }
}

/// Whether a memtable of `bytes` counts for more than one of `before`.
#[inline]
pub(super) fn counts_more(bytes: usize, before: usize) -> bool {
    bytes > before.next_multiple_of(MEMTABLE_BYTES_MIN) && bytes > rounded(before)
}

/// The size with which a memtable of `bytes` counts.
fn rounded(bytes: usize) -> usize {
    let Some(power) = bytes.checked_ilog2() else {
        return 0;
    };
    let step = ((1 << power) / STEPS).max(MEMTABLE_BYTES_MIN);
    bytes.saturating_add(step - 1) & !(step - 1)
}
