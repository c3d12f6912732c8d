//! Measures what deleted data costs: disk space, scans, and the first key of a queue. How to run it and what it gave is in
//! `docs/benchmarks/deletes.md`.

#![expect(clippy::print_stdout, reason = "the lines are its result")]
#![expect(
    clippy::disallowed_methods,
    reason = "it waits while the database works in the background"
)]

use std::error::Error;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{Rng, SeededRng};
use kelp_storage::{
    Database, DatabaseOptions, Direction, Isolation, Keyspace, Seams, StorageError, Vfs,
    WriteBatch, WriteOptions,
};

const LARGE_VALUES: u64 = 1_000;
const LARGE_BYTES: usize = 400_000;
const SMALL_BYTES: usize = 100;
const BATCH_RECORDS: u64 = 1_000;

/// One in this many records is kept.
const KEPT: u64 = 10;

/// How many parts of a queue are timed.
const QUEUE_PARTS: u64 = 10;

/// How long to wait for background work after a delete, and how often to poll disk usage.
const WAIT: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_secs(1);

struct Bench {
    seams: Seams,
    directory: PathBuf,
    database: Database,
    keyspace: Keyspace,
    /// Bytes that cannot be compressed.
    noise: Bytes,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let usage = "usage: deletes_bench DIRECTORY [RECORDS]";
    let directory = PathBuf::from(arguments.next().ok_or(usage)?);
    let records = arguments.next().map_or(Ok(300_000), |text| text.parse())?;

    let bench = Bench::open(&directory.join("values"))?;
    println!("empty: {} KiB", bench.disk_bytes()? >> 10);
    bench.put(LARGE_VALUES, 1, LARGE_BYTES)?;
    bench.delete(|number| number < LARGE_VALUES, LARGE_VALUES)?;
    println!("{LARGE_VALUES} values of {LARGE_BYTES} bytes, all deleted:");
    bench.wait()?;

    let bench = Bench::open(&directory.join("records"))?;
    bench.put(records, BATCH_RECORDS, SMALL_BYTES)?;
    bench.wait()?;
    println!("{records} records, scan: {:?}", bench.scan(records)?);
    bench.delete(|number| number % KEPT != 0, records)?;
    println!("all but one of {KEPT} deleted:");
    bench.wait()?;
    println!(
        "scan of the rest: {:?}",
        bench.scan(records.div_ceil(KEPT))?
    );

    let bench = Bench::open(&directory.join("queue"))?;
    bench.put(records, BATCH_RECORDS, SMALL_BYTES)?;
    let part = records / QUEUE_PARTS;
    for taken in (0..QUEUE_PARTS).map(|number| number * part) {
        let begun = bench.seams.clock.monotonic();
        for _ in 0..part {
            bench.take()?;
        }
        let now = bench.seams.clock.monotonic();
        let each = now.saturating_duration_since(begun).as_secs_f64() / as_float(part);
        println!("take the first key, after {taken}: {:.1} µs", each * 1e6);
    }
    Ok(())
}

impl Bench {
    fn open(directory: &Path) -> Result<Self, Box<dyn Error>> {
        let seams = Seams::system()?;
        let database = Database::open(directory, DatabaseOptions::default(), seams.clone())?;
        let keyspace = database.keyspace("bench")?;
        let mut noise = vec![0; 2 * LARGE_BYTES];
        SeededRng::new(1).fill(&mut noise);
        Ok(Self {
            seams,
            directory: directory.to_owned(),
            database,
            keyspace,
            noise: noise.into(),
        })
    }

    fn put(&self, count: u64, batch_records: u64, bytes: usize) -> Result<(), Box<dyn Error>> {
        let mut number = 0;
        while number < count {
            let mut batch = WriteBatch::new();
            for number in number..(number + batch_records).min(count) {
                let start = usize::try_from(number)? % LARGE_BYTES;
                let value = self.noise.slice(start..start + bytes);
                batch.put(number.to_be_bytes().to_vec(), value);
            }
            self.keyspace.write(batch)?;
            number += batch_records;
        }
        Ok(())
    }

    fn delete(&self, is_deleted: impl Fn(u64) -> bool, count: u64) -> Result<(), StorageError> {
        for number in (0..count).filter(|number| is_deleted(*number)) {
            let mut batch = WriteBatch::new();
            batch.delete(number.to_be_bytes().to_vec());
            self.keyspace.write(batch)?;
        }
        Ok(())
    }

    /// Takes the first record, as from a queue.
    fn take(&self) -> Result<(), StorageError> {
        let mut transaction = self
            .database
            .begin(Isolation::Snapshot, &[&self.keyspace])?;
        let mut records = transaction.iter(&self.keyspace)?;
        if let Some((key, _)) = records.next().transpose()? {
            transaction.delete(&self.keyspace, key)?;
        }
        transaction.commit(WriteOptions::default()).map(drop)
    }

    fn scan(&self, expected: u64) -> Result<Duration, Box<dyn Error>> {
        let begun = self.seams.clock.monotonic();
        let all = (Bound::Unbounded, Bound::Unbounded);
        let mut count = 0;
        for record in self.keyspace.view().range(all, Direction::Forward) {
            record?;
            count += 1;
        }
        assert_eq!(count, expected, "what was not deleted is there");
        let now = self.seams.clock.monotonic();
        Ok(now.saturating_duration_since(begun))
    }

    /// Idles and prints the disk usage whenever it changes by more than 10%.
    fn wait(&self) -> Result<(), Box<dyn Error>> {
        let begun = self.seams.clock.monotonic();
        let mut last = 0;
        loop {
            let elapsed = self
                .seams
                .clock
                .monotonic()
                .saturating_duration_since(begun);
            let bytes = self.disk_bytes()?;
            if bytes.abs_diff(last) > last / 10 {
                println!("  after {:2} s: {} KiB", elapsed.as_secs(), bytes >> 10);
                last = bytes;
            }
            if elapsed > WAIT {
                return Ok(());
            }
            std::thread::sleep(POLL);
        }
    }

    fn disk_bytes(&self) -> Result<u64, Box<dyn Error>> {
        let vfs: &dyn Vfs = &*self.seams.vfs;
        let mut bytes = 0;
        for name in vfs.list(&self.directory)? {
            // The file may have been deleted since the listing.
            let file = vfs.open_to_read(&self.directory.join(name));
            bytes += file.and_then(|file| file.len()).unwrap_or_default();
        }
        Ok(bytes)
    }
}

#[expect(clippy::cast_precision_loss, reason = "counts are small")]
fn as_float(count: u64) -> f64 {
    count as f64
}
