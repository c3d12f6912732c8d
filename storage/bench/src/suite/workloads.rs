//! Fills, seeks, synced writes and YCSB, with more data than cache. Each workload runs on the data
//! left by the previous ones.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kelp_seams::{Rng, SeededRng};

use super::child::Child;
use super::mix;
use super::results::Figure;
use crate::data::{Values, key, shuffled};
use crate::engine::{Engine, Setup};
use crate::rounds::rate;

/// Runs one measurement; returns operations per second.
type Workload = fn(&dyn Engine, &Scale) -> Result<f64>;

/// Workload sizes.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Records of the database.
    pub records: u64,
    /// Reads, and seeks.
    pub reads: u64,
    /// Synced writes, one at a time.
    pub synced: u64,
    pub seed: u64,
}

/// Workloads that share a database, in order; the flag means: wait for compaction first.
const FILLS: &[(&str, bool, Workload)] = &[("fillseq", false, fill_sequential)];

const REST: &[(&str, bool, Workload)] = &[
    ("fillrandom", false, fill_random),
    ("overwrite", false, fill_random),
    ("readrandom", true, read_present),
    ("readmissing", true, read_absent),
    ("seek + 10", true, |engine, scale| seek(engine, scale, 10)),
    ("seek + 100", true, |engine, scale| seek(engine, scale, 100)),
    ("fillsync, 1", true, fill_synced),
    ("fillsync, 64", true, fill_in_flight),
    ("read while writing", true, read_while_writing),
    ("queue", true, queue),
];

/// The YCSB workloads, on a separate database.
const MIXES: &[(&str, bool, Workload)] = &[
    ("load", false, fill_random),
    ("YCSB A", true, |engine, scale| {
        mix::run(engine, scale, mix::A)
    }),
    ("YCSB B", true, |engine, scale| {
        mix::run(engine, scale, mix::B)
    }),
    ("YCSB C", true, |engine, scale| {
        mix::run(engine, scale, mix::C)
    }),
    ("YCSB F", true, |engine, scale| {
        mix::run(engine, scale, mix::F)
    }),
    ("YCSB D", true, |engine, scale| {
        mix::run(engine, scale, mix::D)
    }),
    ("YCSB E", true, |engine, scale| {
        mix::run(engine, scale, mix::E)
    }),
];

/// The smallest size: a seek starts at least 100 records before the end.
pub const KEYS_MIN: u64 = 101;

pub fn names() -> Vec<&'static str> {
    let all = FILLS.iter().chain(REST).chain(MIXES);
    all.map(|(name, ..)| *name).collect()
}

/// Measures the selected workloads, and runs the fills that precede them.
pub fn run(child: &Child<'_>) -> Result<()> {
    let scale = Scale {
        records: child.keys,
        reads: child.options.reads,
        synced: child.options.synced,
        seed: child.seed,
    };
    for workloads in [FILLS, REST, MIXES] {
        let database = child.create_database(Setup::WORKLOADS)?;
        let engine = &*database.engine;
        for &(name, is_settled, measure) in workloads {
            if child.options.wants(name) {
                if is_settled {
                    engine.settle()?;
                }
                let (is_cut, costs) = (false, None);
                let figure = |rate| {
                    Some(Figure {
                        rate,
                        is_cut,
                        costs,
                    })
                };
                child.report(name, || measure(engine, &scale).map(figure))?;
            } else if !is_settled {
                measure(engine, &scale)?;
            }
        }
    }
    Ok(())
}

/// Background writes per second.
const WRITE_RATE: u64 = 20_000;

/// The same reads as above, while another thread writes at a fixed rate.
fn read_while_writing(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let (rng, mut values) = (SeededRng::new(scale.seed + 1), Values::new(scale.seed));
            let started = Instant::now();
            let mut written = 0;
            while !done.load(Ordering::Relaxed) {
                let due = (started.elapsed().as_secs_f64() * WRITE_RATE as f64) as u64;
                for _ in written..due {
                    engine.put(&key(rng.next_u64() % scale.records), values.next(), false)?;
                }
                written = due;
                thread::sleep(Duration::from_millis(1));
            }
            Ok::<_, anyhow::Error>(())
        });
        let read = read_present(engine, scale);
        done.store(true, Ordering::Relaxed);
        writer
            .join()
            .map_err(|_| anyhow::anyhow!("the writer panicked"))??;
        read
    })
}

/// Repeatedly reads and deletes the first record, so each scan skips all earlier tombstones.
fn queue(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let count = scale.reads / 40;
    rate(count, || {
        for number in 0..count {
            ensure!(engine.scan(&key(0), 1)? > 0, "the queue is empty");
            engine.delete(&key(number))?;
        }
        Ok(())
    })
}

fn fill(engine: &dyn Engine, numbers: &[u64], seed: u64) -> Result<f64> {
    let mut values = Values::new(seed);
    rate(numbers.len() as u64, || {
        numbers
            .iter()
            .try_for_each(|number| engine.put(&key(*number), values.next(), false))
    })
}

fn fill_sequential(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    fill(engine, &(0..scale.records).collect::<Vec<_>>(), scale.seed)
}

fn fill_random(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    fill(engine, &shuffled(scale.records, scale.seed), scale.seed)
}

fn read_present(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    rate(scale.reads, || {
        for _ in 0..scale.reads {
            let found = engine.get(&key(rng.next_u64() % scale.records))?;
            ensure!(found.is_some(), "a record is missing");
        }
        Ok(())
    })
}

fn read_absent(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    rate(scale.reads, || {
        for _ in 0..scale.reads {
            // Between two records, so that table key ranges cannot exclude it.
            let mut absent = key(rng.next_u64() % scale.records).to_vec();
            absent.push(b'.');
            ensure!(engine.get(&absent)?.is_none(), "a record that is none");
        }
        Ok(())
    })
}

fn seek(engine: &dyn Engine, scale: &Scale, next: usize) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    let seeks = scale.reads / 4;
    rate(seeks, || {
        for _ in 0..seeks {
            let start = key(rng.next_u64() % (scale.records - next as u64));
            ensure!(engine.scan(&start, next)? > 0, "a scan finds nothing");
        }
        Ok(())
    })
}

fn fill_synced(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    let mut values = Values::new(scale.seed);
    rate(scale.synced, || {
        (0..scale.synced)
            .try_for_each(|_| engine.put(&key(rng.next_u64() % scale.records), values.next(), true))
    })
}

fn fill_in_flight(engine: &dyn Engine, scale: &Scale) -> Result<f64> {
    let rng = SeededRng::new(scale.seed);
    let mut values = Values::new(scale.seed);
    let count = scale.synced * 16;
    let pairs: Vec<_> = (0..count)
        .map(|_| {
            (
                key(rng.next_u64() % scale.records).to_vec(),
                values.next().to_vec(),
            )
        })
        .collect();
    rate(count, || engine.put_in_flight(&pairs, 64))
}
