//! A directory far larger than memory: how long it takes to load, to open and to read.

use std::ops::Bound;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use kelp_seams::{Rng, SeededRng};
use kelp_storage::{Database, DatabaseOptions, Direction, Durability, Seams, WriteBatch};

use crate::data::key;

/// A value is its record number followed by incompressible bytes.
const VALUE_BYTES: usize = 1000;

const LOOKUPS: u64 = 2_000;
const SCANNED: usize = 100_000;

/// Times a sorted load of `gibibytes`, a reopen and verified reads.
pub fn measure(gibibytes: u64) -> Result<()> {
    let directory = tempfile::tempdir_in(".")?;
    let records = (gibibytes << 30) / (VALUE_BYTES + 16) as u64;
    let noise = noise();
    let (database, _) = open(directory.path())?;
    let keyspace = database.keyspace("large")?.with_durability(Durability::Os);
    let begun = Instant::now();
    let mut ingest = database.ingest(&keyspace)?;
    for number in 0..records {
        ingest.add(&key(number * 2), &value(number, &noise))?;
    }
    ingest.finish()?;
    println!("| {gibibytes} GiB, {records} records | |\n|---|---:|");
    println!("| load, sorted | {:.0} s |", begun.elapsed().as_secs_f64());
    let begun = Instant::now();
    for number in 0..10_000 {
        let mut batch = WriteBatch::new();
        batch.put(key(number * 2 + 1).to_vec(), value(number, &noise));
        keyspace.write(batch)?;
    }
    keyspace.flush();
    crate::engine::settle(&database);
    println!(
        "| 10,000 writes at `Durability::Os` between them, and all work that follows | {:.1} s |",
        begun.elapsed().as_secs_f64()
    );
    database.close()?;
    drop((keyspace, database));

    let (database, opened) = open(directory.path())?;
    let tables: u64 = database.metrics().level_tables.iter().sum();
    println!("| open, {tables} tables | {opened:.2} s |");
    println!("| memory after that | {} MiB |", resident_bytes()? >> 20);
    let keyspace = database.keyspace("large")?;
    let rng = SeededRng::new(1);
    let begun = Instant::now();
    for _ in 0..LOOKUPS {
        let number = rng.next_u64() % records;
        let found = keyspace.view().get(&key(number * 2))?;
        ensure!(
            found.as_deref() == Some(&*value(number, &noise)),
            "record {number} is wrong"
        );
    }
    let each = begun.elapsed().as_secs_f64() / LOOKUPS as f64;
    println!("| a value from the disk | {:.0} us |", each * 1e6);
    let begun = Instant::now();
    let start = Bound::Included(key(records).to_vec().into());
    let view = keyspace.view();
    let scanned = view.range((start, Bound::Unbounded), Direction::Forward);
    let mut count = 0;
    for entry in scanned.take(SCANNED) {
        count += entry?.1.len() / VALUE_BYTES;
    }
    ensure!(count == SCANNED, "{count} entries in place of {SCANNED}");
    println!(
        "| 100,000 entries in a row | {:.2} s |",
        begun.elapsed().as_secs_f64()
    );
    Ok(())
}

fn open(directory: &Path) -> Result<(Database, f64)> {
    let begun = Instant::now();
    let options = DatabaseOptions {
        scrub_interval: None,
        ..DatabaseOptions::default()
    };
    let database = Database::open(directory, options, Seams::system()?)?;
    Ok((database, begun.elapsed().as_secs_f64()))
}

fn noise() -> Vec<u8> {
    let mut noise = vec![0; 16 << 20];
    SeededRng::new(7).fill(&mut noise);
    noise
}

fn value(number: u64, noise: &[u8]) -> Vec<u8> {
    let mut value = number.to_le_bytes().to_vec();
    let left = VALUE_BYTES - value.len();
    let places = noise.len() - left;
    let start =
        usize::try_from(number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32).unwrap_or(0) % places;
    value.extend_from_slice(&noise[start..start + left]);
    value
}

fn resident_bytes() -> Result<u64> {
    let text = std::fs::read_to_string("/proc/self/status")?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    Ok(kibibytes
        .context("the system does not count memory")?
        .parse::<u64>()?
        << 10)
}
