//! Measures write and space amplification, and the time to reopen after a kill.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};
use kelp_seams::{Rng, SeededRng};

use crate::data::{KEY_BYTES, VALUE_BYTES, Values, key};
use crate::engine::{Setup, find};
use crate::rounds::medians;

const RECORD_BYTES: u64 = (KEY_BYTES + VALUE_BYTES) as u64;

/// Size of the write-ahead log at the kill.
const LOG_BYTES: u64 = 256 << 20;

/// Loads records in pseudo-random order, then overwrites as many. Prints for each engine the bytes
/// written and kept as multiples of the data, and the growth of the tables since the load. The
/// kernel counts the writes, so no child processes are needed.
pub fn amplification(engines: &[String], gibibytes: u64) -> Result<()> {
    let records = (gibibytes << 30) / RECORD_BYTES;
    println!(
        "| of {gibibytes} GiB of records | written, load | written, overwrite | kept | tables, of those after the load | slowest second of a median one |"
    );
    println!("|---|---:|---:|---:|---:|---:|");
    for name in engines {
        let directory = tempfile::tempdir_in(".")?;
        let engine = find(name)?(directory.path(), Setup::WORKLOADS)?;
        let (rng, mut values) = (SeededRng::new(1), Values::new(1));
        let mut written = Vec::new();
        let mut seconds = Vec::new();
        let mut tables = Vec::new();
        for _ in 0..2 {
            let before = written_bytes()?;
            // Write count for each second.
            let (started, mut load) = (Instant::now(), Vec::new());
            for number in 0..records {
                // A prime factor visits each number once.
                let place = number.wrapping_mul(0x9E37_79B1) % records;
                let place = if written.is_empty() {
                    place
                } else {
                    rng.next_u64() % records
                };
                engine.put(&key(place), values.next(), false)?;
                if number % 64 == 0 {
                    load.resize(usize::try_from(started.elapsed().as_secs())? + 1, 0_u64);
                }
                if let Some(count) = load.last_mut() {
                    *count += 1;
                }
            }
            // The last second is incomplete.
            load.pop();
            seconds.extend(load);
            engine.settle()?;
            tables.push(table_bytes(directory.path())? as f64);
            written.push((written_bytes()? - before) as f64 / (records * RECORD_BYTES) as f64);
        }
        seconds.sort_unstable();
        let slowest = seconds.first().copied().unwrap_or(0) as f64;
        let median = seconds.get(seconds.len() / 2).copied().unwrap_or(1) as f64;
        let kept = directory_bytes(directory.path())? as f64 / (records * RECORD_BYTES) as f64;
        println!(
            "| {name} | {:.2} | {:.2} | {kept:.2} | {:.2} | {:.2} |",
            written[0],
            written[1],
            tables[1] / tables[0],
            slowest / median
        );
    }
    Ok(())
}

/// Bytes that this process has written to disk.
fn written_bytes() -> Result<u64> {
    let text = fs::read_to_string("/proc/self/io")?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: "));
    Ok(line.context("the system does not count writes")?.parse()?)
}

/// Total size of the `.sst` files, which only Kelp and `RocksDB` have.
fn table_bytes(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        // Compaction may delete the file concurrently.
        if path.extension().is_some_and(|end| end == "sst") {
            bytes += fs::metadata(path).map_or(0, |metadata| metadata.len());
        }
    }
    Ok(bytes)
}

fn directory_bytes(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() {
            directory_bytes(&entry.path())?
        } else {
            std::os::unix::fs::MetadataExt::blocks(&metadata) * 512
        };
    }
    Ok(bytes)
}

/// Prints the median time of a start after a kill.
pub fn reopen(engines: &[String], rounds: u64) -> Result<()> {
    println!("| start after a kill | milliseconds |\n|---|---:|");
    for name in engines {
        let [time] = medians(&[name], rounds, |name, _| {
            let directory = tempfile::tempdir_in(".")?;
            let mut child = Command::new(std::env::current_exe()?);
            child
                .args(["--engines", name.as_str(), "--fill"])
                .arg(directory.path());
            // The child aborts, so its status is ignored.
            child.status()?;
            let started = Instant::now();
            let engine = find(name)?(directory.path(), Setup::WORKLOADS)?;
            engine.get(&key(0))?;
            Ok(started.elapsed().as_secs_f64() * 1e3)
        })?;
        println!("| {name} | {time:.0} |");
    }
    Ok(())
}

/// Fills the log and aborts the process.
pub fn fill_and_die(name: &str, directory: &Path) -> Result<()> {
    let engine = find(name)?(directory, Setup::WORKLOADS)?;
    let mut values = Values::new(1);
    for number in 0..LOG_BYTES / RECORD_BYTES {
        engine.put(&key(number), values.next(), false)?;
    }
    std::process::abort()
}
