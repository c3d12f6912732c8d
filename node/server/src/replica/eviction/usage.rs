//! What this node knows about the use of memory and of keys. None of it is replicated.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use kelp_admin::lock::lock;
use kelp_redis::eviction::{Order, Rank, SizedKey, key_hash};
use kelp_redis::{Deadline, Settings};
use kelp_seams::Monotonic;

/// The keys of one map, which take about 12 MiB.
const MAP_KEYS_MAX: usize = 250_000;
/// Counts are halved every ten minutes, so that keys that were popular once can be evicted.
const HALF_LIFE_NANOS: u64 = 600_000_000_000;

#[derive(Default)]
pub(crate) struct Usage {
    /// The leader's latest figure; 0 if there is none.
    pub(crate) live_bytes: AtomicU64,
    /// The newer and the older map of used keys, by hash. A full one replaces the older.
    maps: Mutex<[BTreeMap<u64, Use>; 2]>,
}

/// The last reported use of a key.
#[derive(Clone, Copy, Default)]
struct Use {
    /// The revision of the state then, which orders it among writes.
    revision: u64,
    nanos: u64,
    count: u64,
}

impl Usage {
    /// Records how often the keys with these hashes were used.
    pub(crate) fn record(
        &self,
        samples: impl Iterator<Item = (u64, u32)>,
        revision: u64,
        now: Monotonic,
    ) {
        let [newer, older] = &mut *lock(&self.maps);
        for (hash, count) in samples {
            let last = newer
                .get(&hash)
                .or_else(|| older.get(&hash))
                .copied()
                .unwrap_or_default();
            let used = Use {
                revision: revision.max(last.revision),
                nanos: now.as_nanos(),
                count: last.count_at(now).saturating_add(count.into()),
            };
            newer.insert(hash, used);
            if newer.len() == MAP_KEYS_MAX {
                *older = std::mem::take(newer);
            }
        }
    }

    pub(crate) fn count(&self, hash: u64, now: Monotonic) -> u64 {
        self.last_use(hash).count_at(now)
    }

    fn last_use(&self, hash: u64) -> Use {
        lock(&self.maps)
            .iter()
            .find_map(|keys| keys.get(&hash).copied())
            .unwrap_or_default()
    }

    pub(super) fn drop_unneeded(&self, settings: Settings) {
        if !settings.ranks_by_use() {
            *lock(&self.maps) = Default::default();
        }
        if settings.maxmemory == 0 {
            self.live_bytes.store(0, Ordering::Relaxed);
        }
    }

    pub(super) fn rank(
        &self,
        order: Order,
        key: &SizedKey,
        unix_offset: i64,
        now: Monotonic,
    ) -> Rank {
        let hash = key_hash(key.database, &key.key);
        let used = self.last_use(hash);
        let first = match (order, key.deadline) {
            (Order::Recency, _) => 0,
            // Each key was written once, even if no sample shows it.
            (Order::Frequency, _) => used.count_at(now).max(1),
            (Order::Random, _) => key_hash(0, &(hash ^ now.as_nanos()).to_be_bytes()),
            (Order::Deadline, Some(Deadline::Clock(clock))) => {
                clock.saturating_add_signed(unix_offset)
            }
            (Order::Deadline, Some(Deadline::Date(date))) => date,
            (Order::Deadline, None) => u64::MAX,
        };
        [first, used.revision.max(key.revision), used.nanos]
    }
}

impl Use {
    fn count_at(self, now: Monotonic) -> u64 {
        let halvings =
            (now.as_nanos() / HALF_LIFE_NANOS).saturating_sub(self.nanos / HALF_LIFE_NANOS);
        self.count >> halvings.min(63)
    }
}
