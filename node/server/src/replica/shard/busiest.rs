//! The keys that the sampled requests name most often, in bounded memory (docs/adr/0101).
//!
//! Each period of ten seconds has its own counts. Full ones forget the less used half of their keys,
//! so a busy key stays however many others pass.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::eviction::key_hash;

const PERIOD: Duration = Duration::from_secs(10);

/// The recent periods, with the one that runs: about a minute.
const PERIOD_COUNT: u32 = 6;

/// A key with 1 % of the requests is sampled five times before full counts forget it.
const KEY_COUNT_MAX: usize = 1_024;

/// The names in one period. Only keys of hundreds of bytes reach it.
const KEY_BYTES_MAX: usize = 256 << 10;

/// The requests for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRequests {
    pub(crate) database: u8,
    pub(crate) key: Bytes,
    pub(crate) requests: u64,
}

/// Times are those since the start of the node.
#[derive(Default)]
pub(super) struct BusiestKeys {
    /// With their numbers, the newest last. A period without requests is left out.
    recent: VecDeque<(u64, Counts)>,
    /// The sum of all earlier periods.
    earlier: Counts,
}

#[derive(Clone, Default)]
pub(crate) struct Counts {
    by_hash: HashMap<u64, KeyRequests, BuildHasherDefault<DefaultHasher>>,
    key_bytes: usize,
}

impl BusiestKeys {
    /// Notes a sample that stands for `weight` requests.
    pub(super) fn add(&mut self, now: Duration, database: u8, key: &[u8], weight: u64) {
        let period = self.advance(now);
        if self.recent.back().is_none_or(|(last, _)| *last < period) {
            self.recent.push_back((period, Counts::default()));
        }
        if let Some((_, counts)) = self.recent.back_mut() {
            counts.add(database, key, weight);
        }
    }

    /// The counts of the recent periods or of all, and the time that they cover.
    pub(super) fn copy(&mut self, now: Duration, is_recent: bool) -> (Vec<Counts>, Duration) {
        let first = self.advance(now).saturating_sub((PERIOD_COUNT - 1).into());
        let mut all: Vec<_> = self.recent.iter().map(|(_, own)| own.clone()).collect();
        if is_recent {
            let start = Duration::from_secs(first * PERIOD.as_secs());
            return (all, now.saturating_sub(start));
        }
        all.push(self.earlier.clone());
        (all, now)
    }

    /// Retires the periods that are no longer recent, and returns the number of the running one.
    fn advance(&mut self, now: Duration) -> u64 {
        let period = now.as_secs() / PERIOD.as_secs();
        let is_old =
            |(own, _): &mut (u64, Counts)| own.saturating_add(PERIOD_COUNT.into()) <= period;
        while let Some((_, counts)) = self.recent.pop_front_if(is_old) {
            self.earlier.merge(counts);
            self.earlier.make_space();
        }
        period
    }
}

impl Counts {
    /// The keys of all, in no order.
    pub(super) fn sum(all: Vec<Self>) -> Vec<KeyRequests> {
        let mut sum = Self::default();
        for counts in all {
            sum.merge(counts);
        }
        sum.by_hash.into_values().collect()
    }

    fn add(&mut self, database: u8, key: &[u8], weight: u64) {
        let known = self.by_hash.entry(key_hash(database, key));
        let known = known.and_modify(|own| own.requests += weight);
        known.or_insert_with(|| {
            self.key_bytes += key.len();
            // One sample proves one request. With its weight, each cold key would seem busy.
            KeyRequests {
                database,
                key: Bytes::copy_from_slice(key),
                requests: 1,
            }
        });
        self.make_space();
    }

    fn merge(&mut self, other: Self) {
        for (hash, added) in other.by_hash {
            let known = self.by_hash.entry(hash);
            let known = known.and_modify(|own| own.requests += added.requests);
            known.or_insert_with(|| {
                self.key_bytes += added.key.len();
                added
            });
        }
    }

    fn make_space(&mut self) {
        while self.by_hash.len() > KEY_COUNT_MAX || self.key_bytes > KEY_BYTES_MAX {
            let mut counts: Vec<_> = self.by_hash.values().map(|own| own.requests).collect();
            let middle = (counts.len() - 1) / 2;
            let median = *counts.select_nth_unstable(middle).1;
            self.by_hash.retain(|_, own| own.requests > median);
            self.key_bytes = self.by_hash.values().map(|own| own.key.len()).sum();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn top(keys: &mut BusiestKeys, second: u64, is_recent: bool) -> Option<(Bytes, u64, u64)> {
        let (all, time) = keys.copy(Duration::from_secs(second), is_recent);
        for counts in &all {
            assert!(counts.by_hash.len() <= KEY_COUNT_MAX && counts.key_bytes <= KEY_BYTES_MAX);
        }
        let top = Counts::sum(all).into_iter().max_by_key(|own| own.requests);
        top.map(|own| (own.key, own.requests, time.as_secs()))
    }

    #[test]
    fn a_key_with_a_hundredth_of_the_requests_is_found_among_short_and_long_keys() {
        for (padding, share) in [(0, 100), (2_000, 20)] {
            let mut keys = BusiestKeys::default();
            for number in 0..100_000 {
                let cold = format!("{number}{}", " ".repeat(padding));
                let key = if number % share == 0 { "hot" } else { &cold };
                keys.add(Duration::ZERO, 0, key.as_bytes(), 64);
            }
            let requests = 1 + (100_000 / share - 1) * 64;
            assert_eq!(top(&mut keys, 5, true), Some(("hot".into(), requests, 5)));
        }
    }

    #[test]
    fn a_key_is_recent_for_a_minute_and_then_only_in_the_sum_since_the_start() {
        let mut keys = BusiestKeys::default();
        for (second, key, count) in [(1, "old", 9), (25, "new", 2), (45, "new", 2)] {
            for _ in 0..count {
                keys.add(Duration::from_secs(second), 0, key.as_bytes(), 1);
            }
        }
        assert_eq!(top(&mut keys, 59, true), Some(("old".into(), 9, 59)));
        assert_eq!(top(&mut keys, 60, true), Some(("new".into(), 4, 50)));
        assert_eq!(top(&mut keys, 500, true), None);
        assert_eq!(top(&mut keys, 500, false), Some(("old".into(), 9, 500)));
    }
}
