//! What a workload that writes costs beyond the time of its calls.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::child::Database;
use super::timing::Measured;

/// The heading of each figure in [`Costs`].
pub const HEADINGS: [&str; 4] = [
    "ns per record until all is durable",
    "ns per record until all is also flushed",
    "ns of processor time per record, all threads, until flushed",
    "µs of the slowest batch or 256 writes",
];

pub type Costs = [f64; HEADINGS.len()];

/// Linux reports processor time in this unit on all architectures that Kelp supports.
const TICK: Duration = Duration::from_millis(10);

/// Runs `write`, and then the work that it has left undone.
pub fn measure(
    database: &Database,
    write: impl FnOnce() -> Result<Measured>,
) -> Result<(Measured, Costs)> {
    let (used, started) = (processor_time()?, Instant::now());
    let measured = write()?;
    database.engine.sync(database.directory.path())?;
    let durable = started.elapsed();
    database.engine.flush()?;
    let times = [durable, started.elapsed(), processor_time()? - used];
    let [durable, flushed, used] =
        times.map(|time| time.as_secs_f64() * 1e9 / measured.records as f64);
    let slowest = measured.slowest.as_secs_f64() * 1e6;
    Ok((measured, [durable, flushed, used, slowest]))
}

/// The user and system time of this process, with that of threads that have exited.
fn processor_time() -> Result<Duration> {
    let status = fs::read_to_string("/proc/self/stat")?;
    let (_, after_name) = status.rsplit_once(") ").context("no process name")?;
    let ticks = after_name.split(' ').skip(11).take(2);
    Ok(TICK * ticks.map(str::parse::<u32>).sum::<Result<u32, _>>()?)
}
