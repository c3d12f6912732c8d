//! The core workloads of YCSB (Cooper et al., SoCC 2010): mixes of reads and writes in which few keys take most requests.

use anyhow::{Result, ensure};
use kelp_seams::{Rng, SeededRng};

use super::workloads::Scale;
use crate::data::{Values, key};
use crate::engine::Engine;
use crate::rounds::rate;

/// The Zipfian constant from the paper.
const SKEW: f64 = 0.99;

/// The longest scan.
const SCAN_MAX: u64 = 100;

/// Percentages; the rest are reads.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    updates: u64,
    inserts: u64,
    scans: u64,
    read_and_update: u64,
    /// Whether the newest keys are the most popular ones.
    latest: bool,
}

/// Reads alone.
pub const C: Mix = Mix {
    updates: 0,
    inserts: 0,
    scans: 0,
    read_and_update: 0,
    latest: false,
};
pub const A: Mix = Mix { updates: 50, ..C };
pub const B: Mix = Mix { updates: 5, ..C };
pub const D: Mix = Mix {
    inserts: 5,
    latest: true,
    ..C
};
pub const E: Mix = Mix {
    inserts: 5,
    scans: 95,
    ..C
};
pub const F: Mix = Mix {
    read_and_update: 50,
    ..C
};

/// Numbers below a count, of which the lower ones come more often (Gray et al., SIGMOD 1994).
struct Zipf {
    count: f64,
    total: f64,
    exponent: f64,
    eta: f64,
}

impl Zipf {
    fn new(count: u64) -> Self {
        let weight =
            |upto: u64| -> f64 { (1..=upto).map(|place| (place as f64).powf(-SKEW)).sum() };
        let (total, exponent) = (weight(count), 1.0 / (1.0 - SKEW));
        let share = (2.0 / count as f64).powf(1.0 - SKEW);
        Self {
            count: count as f64,
            total,
            exponent,
            eta: (1.0 - share) / (1.0 - weight(2) / total),
        }
    }

    fn next(&self, rng: &SeededRng) -> u64 {
        let chance = (rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
        let place = chance * self.total;
        if place < 1.0 {
            return 0;
        }
        if place < 1.0 + 0.5_f64.powf(SKEW) {
            return 1;
        }
        let share = (self.eta * chance - self.eta + 1.0).powf(self.exponent);
        (self.count * share) as u64
    }
}

/// Scatters popular keys over all keys.
fn scattered(number: u64, count: u64) -> u64 {
    number
        .wrapping_mul(0x9E37_79B9_7F4A_7C15)
        .rotate_left(31)
        .wrapping_mul(0xBF58_476D_1CE4_E5B9)
        % count
}

/// Runs the mix; returns operations per second.
pub fn run(engine: &dyn Engine, scale: &Scale, mix: Mix) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    let mut values = Values::new(scale.seed);
    let zipf = Zipf::new(scale.records);
    let mut records = scale.records;
    let operations = if mix.scans > 0 {
        scale.reads / 8
    } else {
        scale.reads
    };
    rate(operations, || {
        for _ in 0..operations {
            let place = zipf.next(&rng).min(records - 1);
            let number = if mix.latest {
                records - 1 - place
            } else {
                scattered(place, scale.records)
            };
            let dice = rng.next_u64() % 100;
            let (updates, inserts) = (mix.updates, mix.updates + mix.inserts);
            let scans = inserts + mix.scans;
            if dice < updates {
                engine.put(&key(number), values.next(), false)?;
            } else if dice < inserts {
                engine.put(&key(records), values.next(), false)?;
                records += 1;
            } else if dice < scans {
                engine.scan(&key(number), (1 + rng.next_u64() % SCAN_MAX) as usize)?;
            } else {
                ensure!(engine.get(&key(number))?.is_some(), "a record is missing");
                if dice < scans + mix.read_and_update {
                    engine.put(&key(number), values.next(), false)?;
                }
            }
        }
        Ok(())
    })
}
