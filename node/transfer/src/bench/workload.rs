//! Generates a benchmark's requests, deterministically from a seed.

use bytes::Bytes;
use kelp_seams::{Rng, SeededRng};
use serde::Serialize;

/// How keys are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Distribution {
    /// Every key equally often.
    #[default]
    Uniform,
    /// A few hot keys and many cold ones (Zipf, exponent 0.99).
    Zipf,
}

impl Distribution {
    /// The word on the command line.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Zipf => "zipf",
        }
    }
}

/// The exponent that YCSB uses, so that figures compare.
const ZIPF_EXPONENT: f64 = 0.99;
/// Values are slices of a random block this much longer, so they differ and do not compress.
const VALUE_SLACK_BYTES: usize = 64 << 10;

/// The parameters of a benchmark, in the order in which its report repeats them.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Setup {
    pub endpoints: Vec<String>,
    pub clients: u16,
    pub pipeline: u16,
    pub outstanding: u32,
    pub value_bytes: usize,
    pub keys: u64,
    pub distribution: Distribution,
    pub read_percent: u8,
    /// Requests that are neither reads nor transactions are writes.
    pub txn_percent: u8,
    pub watchers: u16,
    pub rate: Option<u64>,
    pub seed: u64,
    #[serde(skip)]
    pub prefix: String,
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read {
        key: Bytes,
    },
    Write {
        key: Bytes,
        value: Bytes,
    },
    /// Write two keys if the first one exists, and only the first one otherwise.
    Transact {
        keys: [Bytes; 2],
        value: Bytes,
    },
}

/// An endless sequence of requests.
pub(crate) struct Workload {
    setup: Setup,
    rng: SeededRng,
    zipf: Option<Zipf>,
    block: Bytes,
}

impl Workload {
    /// The sequence of one client; clients of one seed differ by `stream`.
    pub(crate) fn new(setup: &Setup, stream: u64) -> Self {
        let rng = SeededRng::new(mix(setup.seed ^ mix(stream.wrapping_add(1))));
        let mut block = vec![0; setup.value_bytes + VALUE_SLACK_BYTES];
        rng.fill(&mut block);
        let zipf = match setup.distribution {
            Distribution::Uniform => None,
            Distribution::Zipf => Some(Zipf::new(setup.keys)),
        };
        Self {
            setup: setup.clone(),
            rng,
            zipf,
            block: block.into(),
        }
    }

    pub(crate) fn next(&mut self) -> Operation {
        let key = self.next_key();
        let kind = self.rng.next_u64() % 100;
        let reads = u64::from(self.setup.read_percent);
        let txns = u64::from(self.setup.txn_percent);
        if kind < reads {
            return Operation::Read { key };
        }
        let value = self.value();
        if kind < reads + txns {
            let keys = [key, self.next_key()];
            return Operation::Transact { keys, value };
        }
        Operation::Write { key, value }
    }

    fn next_key(&self) -> Bytes {
        let random = self.rng.next_u64();
        let number = match &self.zipf {
            None => random,
            // Scatter the hot keys over the key space, as in real workloads.
            Some(zipf) => mix(zipf.rank(fraction(random))),
        };
        self.key(number % self.setup.keys)
    }

    /// The key of a number, with a fixed width so that keys sort as their numbers.
    pub(crate) fn key(&self, number: u64) -> Bytes {
        format!("{}{number:012}", self.setup.prefix).into()
    }

    /// A value of the wanted length.
    pub(crate) fn value(&mut self) -> Bytes {
        let slack = u64::try_from(VALUE_SLACK_BYTES).expect("64 KiB fits");
        let start = usize::try_from(self.rng.next_u64() % slack).expect("below 64 KiB");
        self.block.slice(start..start + self.setup.value_bytes)
    }
}

/// Zipf-distributed ranks in constant time per draw (Gray et al., "Quickly generating
/// billion-record synthetic databases", 1994), as YCSB does it.
struct Zipf {
    count: f64,
    zeta: f64,
    alpha: f64,
    eta: f64,
}

impl Zipf {
    fn new(count: u64) -> Self {
        let count = count.max(2);
        let zeta: f64 = (1..=count)
            .map(|rank| 1.0 / float(rank).powf(ZIPF_EXPONENT))
            .sum();
        let zeta_of_two = 1.0 + 0.5_f64.powf(ZIPF_EXPONENT);
        let count = float(count);
        Self {
            count,
            zeta,
            alpha: 1.0 / (1.0 - ZIPF_EXPONENT),
            eta: (1.0 - (2.0 / count).powf(1.0 - ZIPF_EXPONENT)) / (1.0 - zeta_of_two / zeta),
        }
    }

    /// The rank, from 0, for a fraction in 0..1.
    fn rank(&self, fraction: f64) -> u64 {
        let scaled = fraction * self.zeta;
        if scaled < 1.0 {
            return 0;
        }
        if scaled < 1.0 + 0.5_f64.powf(ZIPF_EXPONENT) {
            return 1;
        }
        let position = self.count * (self.eta * fraction - self.eta + 1.0).powf(self.alpha);
        whole(position.min(self.count - 1.0))
    }
}

/// A fraction in 0..1 from the upper 53 bits of a random number.
fn fraction(random: u64) -> f64 {
    float(random >> 11) / float(1 << 53)
}

#[expect(
    clippy::cast_precision_loss,
    reason = "counts, rates and nanoseconds of a run fit the 53 bits of a double"
)]
pub(super) fn float(number: u64) -> f64 {
    number as f64
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rank is not negative and below the key count"
)]
fn whole(number: f64) -> u64 {
    number as u64
}

/// Spreads a number over all 64 bits (the finalizer of splitmix64).
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests;
