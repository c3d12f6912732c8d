//! Randomness of a run: one stream for each part, all of them from one seed.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Rng, SeededRng};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A reproducible stream of random numbers. Clones share it.
///
/// Parts draw from streams of their own ([`Random::fork`]), so that one more draw in one part does
/// not change what happens in all others.
#[derive(Clone, Debug)]
pub struct Random {
    seed: u64,
    stream: Arc<SeededRng>,
}

impl Random {
    /// The stream of `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            stream: Arc::new(SeededRng::new(seed)),
        }
    }

    /// The stream named `label` below this one; the same for each call, whatever was drawn.
    #[must_use]
    pub fn fork(&self, label: &str) -> Self {
        Self::new(xxh3_64_with_seed(label.as_bytes(), self.seed))
    }

    /// A number below `bound`; 0 when there is none.
    pub fn below(&self, bound: u64) -> u64 {
        let wide = u128::from(self.next_u64()) * u128::from(bound);
        u64::try_from(wide >> 64).expect("the upper half of a product fits 64 bits")
    }

    /// A number from `low` to `high`, inclusive.
    pub fn within(&self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low).saturating_add(1))
    }

    /// A time from `low` to `high`, by whole microseconds.
    pub fn duration(&self, low: Duration, high: Duration) -> Duration {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.within(micros(low), micros(high)))
    }

    /// True with a probability of `permille` / 1000.
    pub fn chance(&self, permille: u64) -> bool {
        self.below(1_000) < permille
    }

    /// One of `choices`.
    ///
    /// # Panics
    /// When there are none.
    pub fn pick<'a, T>(&self, choices: &'a [T]) -> &'a T {
        &choices[self.index(choices.len())]
    }

    /// A random index below `length`.
    pub fn index(&self, length: usize) -> usize {
        let length = u64::try_from(length).expect("a length fits 64 bits");
        usize::try_from(self.below(length)).expect("it is below a length")
    }

    /// Brings `items` into a random order.
    pub fn shuffle<T>(&self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }
}

impl Rng for Random {
    fn next_u64(&self) -> u64 {
        self.stream.next_u64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_depend_on_seed_and_label_alone() {
        let first = Random::new(7);
        let before = first.fork("disk").next_u64();
        first.next_u64();
        assert_eq!(first.fork("disk").next_u64(), before);
        assert_ne!(first.fork("network").next_u64(), before);
        assert_ne!(Random::new(8).fork("disk").next_u64(), before);
    }

    #[test]
    fn numbers_stay_within_their_bounds_and_reach_them() {
        let rng = Random::new(1);
        let drawn: Vec<u64> = (0..1_000).map(|_| rng.within(3, 6)).collect();
        for number in 3..=6 {
            assert!(drawn.contains(&number));
        }
        assert!(drawn.iter().all(|number| (3..=6).contains(number)));
        assert!(!rng.chance(0));
        assert!(rng.chance(1_000));
    }
}
