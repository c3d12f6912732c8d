//! Estimates the requests for each hash slot from a sample of each connection (docs/adr/0076).

use std::sync::atomic::{AtomicU64, Ordering};

use kelp_redis::cluster::{SLOT_COUNT, slot_of};

/// A connection's first requests all count, so that short connections are not missed.
const EXACT_COUNT: u8 = 128;

/// Later, fewer than 2 to this power are skipped at a time: on average 1 of 64 is sampled.
const GAP_BITS: u32 = 7;

/// The requests that this node has received since its start, also for the slots of other shards.
pub(crate) struct SlotRequests(Box<[AtomicU64]>);

impl SlotRequests {
    pub(super) fn new() -> Self {
        Self((0..SLOT_COUNT).map(|_| AtomicU64::new(0)).collect())
    }

    pub(crate) fn of(&self, slot: usize) -> u64 {
        self.0[slot].load(Ordering::Relaxed)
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

    /// `first_key` is the request's database and first key, if it has one.
    pub(crate) fn add(&mut self, requests: &SlotRequests, first_key: Option<(u8, &[u8])>) {
        if let Some((0, key)) = first_key {
            let before =
                requests.0[slot_of(key)].fetch_add(u64::from(self.gap) + 1, Ordering::Relaxed);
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
