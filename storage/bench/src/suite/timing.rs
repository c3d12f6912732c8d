//! Repeats the steps of a workload within limits of time.

use std::time::Duration;

use anyhow::Result;

/// Records between two readings of the clock, which costs as much as a fast lookup.
const RECORDS_PER_READING: u64 = 256;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The steps repeat until this time has passed.
    pub min: Duration,
    /// Even the first pass over the steps ends after this time.
    pub max: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    /// Records per second.
    pub rate: f64,
    /// Records written or read, counting repetitions.
    pub records: u64,
    /// Whether the time ended before each step had run once.
    pub is_cut: bool,
    /// The longest time between two readings of the clock.
    pub slowest: Duration,
}

/// Runs `steps`, which is not empty, in a cycle. `run` returns the records of its step, at least
/// one, and `clock` the time since the start.
pub fn repeat<T>(
    steps: &[T],
    limits: Limits,
    mut clock: impl FnMut() -> Duration,
    mut run: impl FnMut(&T) -> Result<u64>,
) -> Result<Measured> {
    let (mut records, mut next_reading) = (0, RECORDS_PER_READING);
    let (mut last_reading, mut slowest) = (Duration::ZERO, Duration::ZERO);
    for (earlier, step) in steps.iter().cycle().enumerate() {
        records += run(step)?;
        if records < next_reading {
            continue;
        }
        next_reading = records + RECORDS_PER_READING;
        let (elapsed, is_cut) = (clock(), earlier + 1 < steps.len());
        slowest = slowest.max(elapsed - last_reading);
        last_reading = elapsed;
        if elapsed >= if is_cut { limits.max } else { limits.min } {
            let rate = records as f64 / elapsed.as_secs_f64();
            return Ok(Measured {
                rate,
                records,
                is_cut,
                slowest,
            });
        }
    }
    anyhow::bail!("a workload has no steps")
}
