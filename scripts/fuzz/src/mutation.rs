//! The quick run of a target: its seeds, and seeded random changes of them.
//!
//! `KELP_FUZZ_ROUNDS` makes the run longer. A longer run begins with the inputs of a shorter one.

use std::panic::catch_unwind;

use kelp_seams::{Rng, SeededRng};

use crate::Target;

/// Changed inputs for each target; all targets together take seconds in a debug build.
const ROUNDS: u64 = 500;

/// As for libFuzzer in `scripts/checks/fuzz`.
const INPUT_BYTES_MAX: usize = 16 << 10;

/// Most inputs stay valid up to their last change.
const CHANGES_MAX: usize = 4;

/// The longest run of bytes that one change removes or copies.
const RUN_BYTES_MAX: usize = 64;

/// Lengths and counts that tend to overflow, as binary numbers and as text.
const EXTREMES: &[&[u8]] = &[
    &[0; 8],
    &[0xff; 8],
    &[0xff; 4],
    &[0xff; 2],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80],
    b"-1",
    b"9223372036854775807",
    b"-9223372036854775808",
];

pub(crate) fn run(name: &str) {
    let target = Target::find(name).unwrap();
    let rounds = std::env::var("KELP_FUZZ_ROUNDS").map_or(ROUNDS, |text| text.parse().unwrap());
    let seeds = target.inputs();
    if let Some(input) = first_failure(target.run, &seeds, rounds) {
        panic!("{name} fails on b\"{}\"", input.escape_ascii());
    }
}

fn first_failure(run: fn(&[u8]), seeds: &[Vec<u8>], rounds: u64) -> Option<Vec<u8>> {
    let mutator = Mutator {
        rng: SeededRng::new(1),
        seeds,
    };
    let changed = (0..rounds).map(|_| mutator.input());
    let mut inputs = seeds.iter().cloned().chain(changed);
    inputs.find(|input| catch_unwind(|| run(input)).is_err())
}

struct Mutator<'a> {
    rng: SeededRng,
    seeds: &'a [Vec<u8>],
}

impl Mutator<'_> {
    fn input(&self) -> Vec<u8> {
        let mut input = self.seed().to_vec();
        for _ in 0..=self.below(CHANGES_MAX) {
            self.change(&mut input);
        }
        input.truncate(INPUT_BYTES_MAX);
        input
    }

    fn change(&self, input: &mut Vec<u8>) {
        let at = self.below(input.len() + 1);
        let extreme = EXTREMES[self.below(EXTREMES.len())];
        let (removed, added): (usize, Vec<u8>) = match self.below(7) {
            0 => (1, vec![input.get(at).unwrap_or(&0) ^ (1 << self.below(8))]),
            1 => (1, vec![self.rng.next_u64().to_le_bytes()[0]]),
            2 => (extreme.len(), extreme.to_vec()),
            3 => (1, extreme.to_vec()),
            4 => (self.below(RUN_BYTES_MAX), Vec::new()),
            5 => (0, self.run_of_a_seed()),
            _ => (input.len(), Vec::new()),
        };
        input.splice(at..input.len().min(at + removed), added);
    }

    fn run_of_a_seed(&self) -> Vec<u8> {
        let seed = self.seed();
        let rest = &seed[self.below(seed.len() + 1)..];
        rest[..rest.len().min(self.below(RUN_BYTES_MAX))].to_vec()
    }

    fn seed(&self) -> &[u8] {
        &self.seeds[self.below(self.seeds.len())]
    }

    fn below(&self, end: usize) -> usize {
        usize::try_from(self.rng.next_u64() % end as u64).unwrap()
    }
}

#[test]
fn a_decoder_that_trusts_a_length_is_found() {
    let trusting: fn(&[u8]) = |bytes| {
        if let [length, rest @ ..] = bytes {
            std::hint::black_box(&rest[..usize::from(*length)]);
        }
    };
    let seeds = [b"\x03abc".to_vec()];
    assert_eq!(first_failure(trusting, &seeds, 0), None);
    assert!(first_failure(trusting, &seeds, ROUNDS).is_some());
}
