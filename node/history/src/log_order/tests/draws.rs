//! Seeded random choices.

use kelp_seams::{Rng, SeededRng};

pub(super) struct Draws(SeededRng);

impl Draws {
    pub(super) fn new(seed: u64) -> Self {
        Self(SeededRng::new(seed))
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// True with probability `permille` / 1000.
    pub(super) fn chance(&self, permille: u64) -> bool {
        self.below(1_000) < permille
    }

    pub(super) fn index(&self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).unwrap()
    }

    pub(super) fn pick<'a, T>(&self, choices: &'a [T]) -> &'a T {
        &choices[self.index(choices.len())]
    }
}
