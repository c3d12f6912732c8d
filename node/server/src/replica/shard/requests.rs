//! Estimates the requests for each hash slot and for the busiest keys, from a sample of each
//! connection (docs/adr/0076).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_seams::{Clock, Monotonic};

use super::busiest::{BusiestKeys, Counts, KeyRequests};

/// A connection's first requests all count, so that short connections are not missed.
const EXACT_COUNT: u8 = 128;

/// Later, fewer than 2 to this power are skipped at a time: on average 1 of 64 is sampled.
const GAP_BITS: u32 = 7;

/// The keys of one sampled request that count, so that a long MGET costs little more than a GET.
const KEY_COUNT_MAX: usize = 32;

/// The requests that this node has received since its start, also for the slots of other shards.
pub(crate) struct SlotRequests {
    by_slot: Box<[AtomicU64]>,
    busiest: Mutex<BusiestKeys>,
    clock: Arc<dyn Clock>,
    start: Monotonic,
}

impl SlotRequests {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            by_slot: (0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect(),
            busiest: Mutex::default(),
            start: clock.monotonic(),
            clock,
        }
    }

    pub(crate) fn of(&self, slot: usize) -> u64 {
        self.by_slot[slot].load(Ordering::Relaxed)
    }

    /// The busiest keys of the last minute or since the start, in no order, and the length of that time.
    pub(crate) fn by_key(&self, is_recent: bool) -> (Vec<KeyRequests>, Duration) {
        let now = self.age();
        let (counts, time) = self.busiest().copy(now, is_recent);
        (Counts::sum(counts), time)
    }

    fn age(&self) -> Duration {
        self.clock.monotonic().saturating_duration_since(self.start)
    }

    fn busiest(&self) -> MutexGuard<'_, BusiestKeys> {
        let locked = self.busiest.lock();
        locked.expect("nothing panics while it holds this lock")
    }
}

/// Chooses the sample of one connection. The gaps are random, because requests often repeat in a
/// fixed pattern.
#[derive(Default)]
pub(crate) struct RequestSampler {
    /// The requests that are skipped before the next sample.
    gap: u32,
    /// Those of them that have not come yet.
    left: u32,
    sample_count: u8,
    random: u32,
}

impl RequestSampler {
    /// Notes a request, and returns whether the caller must pass it to [`RequestSampler::add`].
    #[inline]
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due;
        (self.left, is_due) = self.left.overflowing_sub(1);
        is_due
    }

    /// `keys` are those of the request. It counts for each of them, and for the slot of the first.
    pub(crate) fn add(&mut self, requests: &SlotRequests, database: u8, keys: &[&[u8]]) {
        let weight = u64::from(self.gap) + 1;
        if !keys.is_empty() {
            let (now, mut busiest) = (requests.age(), requests.busiest());
            for key in keys.iter().take(KEY_COUNT_MAX) {
                busiest.add(now, database, key, weight);
            }
        }
        if let (0, [key, ..]) = (database, keys) {
            let before = requests.by_slot[slot_of(key)].fetch_add(weight, Ordering::Relaxed);
            // Connections that send the same requests must not skip the same ones.
            self.random ^= u32::from(before.to_le_bytes()[0]);
        }
        // A linear congruential generator, whose upper bits are the best.
        self.random = self
            .random
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        self.sample_count = self.sample_count.saturating_add(1);
        if self.sample_count >= EXACT_COUNT {
            self.gap = self.random >> (u32::BITS - GAP_BITS);
        }
        self.left = self.gap;
    }
}
