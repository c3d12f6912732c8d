//! Workloads for Kelp's kinds of keyspace and other engines. All but one have all data in the cache.
//!
//! Keys, values and expected results are prepared outside the measured time.

use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};

use super::child::{Child, Database};
use super::costs;
use super::timing::{Limits, Measured, repeat};
use crate::data::{KEY_BYTES, Record, Values, shuffled};
use crate::engine::{Engine, KELP_UNLOGGED, LMDB_APPEND, Setup, Suite};
use crate::tally::Tally;

/// The default engines.
pub const ENGINES: [&str; 10] = [
    "kelp-lsm",
    "kelp-hash",
    "kelp-tree",
    KELP_UNLOGGED,
    "leveldb",
    "rocksdb",
    "fjall",
    "redb",
    "lmdb",
    LMDB_APPEND,
];

/// The default sizes.
pub const SIZES: [&str; 7] = ["1", "10", "100", "1000", "10000", "100000", "1000000"];

/// The largest size. Its cache takes 5 GiB.
pub const KEYS_MAX: u64 = 10_000_000;

const BATCH_RECORDS: usize = 1_000;

/// A prefix lacks the last two digits of a key, so it selects up to 100 records.
const PREFIX_BYTES: usize = KEY_BYTES - 2;
const PREFIX_RECORDS: usize = 100;

/// Records that are read back after writes, at most. All would take longer than the writes.
const SAMPLE_RECORDS: usize = 1_000;

/// Reads get this fraction of the time of writes: their rate does not change while they run.
const READ_TIME_DIVISOR: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    SequentialWrites,
    RandomWrites,
    BatchWrites,
    RandomBatches,
    RandomReads,
    TwoReaders,
    FullScan,
    PrefixScan,
    DefaultCacheReads,
}

impl Workload {
    pub const ALL: [Self; 9] = [
        Self::SequentialWrites,
        Self::RandomWrites,
        Self::BatchWrites,
        Self::RandomBatches,
        Self::RandomReads,
        Self::TwoReaders,
        Self::FullScan,
        Self::PrefixScan,
        Self::DefaultCacheReads,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::SequentialWrites => "sequential writes",
            Self::RandomWrites => "random writes",
            Self::BatchWrites => "batch writes",
            Self::RandomBatches => "random batches",
            Self::RandomReads => "random reads",
            Self::TwoReaders => "reads, two threads",
            Self::FullScan => "full scan",
            Self::PrefixScan => "prefix scan",
            Self::DefaultCacheReads => "reads, default cache",
        }
    }

    pub const fn writes(self) -> bool {
        matches!(
            self,
            Self::SequentialWrites | Self::RandomWrites | Self::BatchWrites | Self::RandomBatches
        )
    }
}

/// Measures the selected workloads.
pub fn run(child: &Child<'_>) -> Result<()> {
    let limits = Limits {
        min: child.options.seconds_min,
        max: child.options.seconds_max,
    };
    let values = Values::new(child.seed);
    let cells = Cells::new(&values, child.keys, child.seed);
    let mut loaded = None;
    for workload in Workload::ALL {
        let name = workload.name();
        if !child.options.wants(name) {
            continue;
        }
        let mut setup = Setup::caching(child.keys);
        if workload == Workload::DefaultCacheReads {
            (setup, loaded) = (Setup::with_default_cache(Suite::Kinds), None);
        }
        let create = || child.create_database(setup);
        // Each write workload has an empty database; the read workloads share a loaded one.
        let empty;
        let database = match &mut loaded {
            _ if workload.writes() => {
                empty = create()?;
                &empty
            }
            Some(database) => database,
            None => loaded.insert(cells.load(create()?).context("loading")?),
        };
        let engine = &*database.engine;
        let run = || cells.measure(workload, engine, limits);
        let outcome = child.report(name, || {
            if !workload.writes() {
                return Ok(run()?.map(|measured| (measured, None)));
            }
            let (measured, costs) = costs::measure(database, || run()?.context("refused"))?;
            Ok(Some((measured, Some(costs))))
        })?;
        if let Some((measured, _)) = outcome {
            cells.verify(workload, engine, measured).context(name)?;
        }
    }
    Ok(())
}

/// The data of the workloads at one size.
pub struct Cells<'a> {
    sorted: Vec<Record<'a>>,
    shuffled: Vec<Record<'a>>,
    /// What a full scan must find.
    all: Tally,
    /// Each prefix and what its scan must find, in random order.
    prefixes: Vec<([u8; PREFIX_BYTES], Tally)>,
}

impl<'a> Cells<'a> {
    pub fn new(values: &'a Values, keys: u64, seed: u64) -> Self {
        let sorted: Vec<_> = (0..keys).map(|number| values.record(number)).collect();
        let groups: Vec<_> = sorted.chunks(PREFIX_RECORDS).collect();
        let prefixes = shuffled(groups.len() as u64, seed)
            .into_iter()
            .map(|number| {
                let group = groups[number as usize];
                let prefix = group[0]
                    .key
                    .first_chunk()
                    .expect("a prefix is shorter than a key");
                (*prefix, tally(group))
            });
        Self {
            prefixes: prefixes.collect(),
            shuffled: shuffled(keys, seed)
                .into_iter()
                .map(|number| values.record(number))
                .collect(),
            all: tally(&sorted),
            sorted,
        }
    }

    /// Writes all records, waits for background work, and fills the caches by lookups and a scan.
    pub fn load(&self, database: Database) -> Result<Database> {
        let engine = &*database.engine;
        for batch in self.sorted.chunks(BATCH_RECORDS) {
            engine.put_batch(batch)?;
        }
        engine.settle()?;
        self.sorted
            .iter()
            .try_for_each(|record| read(engine, record))?;
        scanned(engine.scan_all()?, self.all)?;
        Ok(database)
    }

    /// Runs a workload; `None` if the engine refuses it.
    pub fn measure(
        &self,
        workload: Workload,
        engine: &dyn Engine,
        mut limits: Limits,
    ) -> Result<Option<Measured>> {
        if workload == Workload::PrefixScan && engine.scan_prefix(&self.prefixes[0].0)?.is_none() {
            return Ok(None);
        }
        if workload.writes() {
            limits.max *= u32::try_from(self.sorted.len().div_ceil(1_000_000))?;
        } else {
            limits.max = limits.min.max(limits.max / READ_TIME_DIVISOR);
        }
        let records = self.records(workload);
        let batches: Vec<_> = records.chunks(BATCH_RECORDS).collect();
        let started = Instant::now();
        let clock = || started.elapsed();
        let measured = match workload {
            Workload::SequentialWrites | Workload::RandomWrites => {
                repeat(records, limits, clock, |record| {
                    engine.put(&record.key, record.value, false).map(|()| 1)
                })
            }
            Workload::BatchWrites | Workload::RandomBatches => {
                repeat(&batches, limits, clock, |batch| {
                    engine.put_batch(batch).map(|()| batch.len() as u64)
                })
            }
            Workload::RandomReads | Workload::DefaultCacheReads => {
                read_each(engine, records, limits)
            }
            Workload::TwoReaders => read_in_two_threads(engine, records, limits),
            Workload::FullScan => repeat(&[self.all], limits, clock, |all| {
                scanned(engine.scan_all()?, *all)
            }),
            Workload::PrefixScan => repeat(&self.prefixes, limits, clock, |(prefix, expected)| {
                let found = engine
                    .scan_prefix(prefix)?
                    .context("the scan was refused")?;
                scanned(found, *expected)
            }),
        };
        let mut measured = measured?;
        // The rate of reads does not depend on how many were done.
        measured.is_cut &= workload.writes();
        Ok(Some(measured))
    }

    /// Reads back a sample of what a workload has written, with its last record.
    pub fn verify(
        &self,
        workload: Workload,
        engine: &dyn Engine,
        measured: Measured,
    ) -> Result<()> {
        if !workload.writes() {
            return Ok(());
        }
        let records = self.records(workload);
        let written = &records[..records.len().min(usize::try_from(measured.records)?)];
        let mut sample = written
            .iter()
            .rev()
            .step_by(written.len().div_ceil(SAMPLE_RECORDS));
        sample.try_for_each(|record| read(engine, record))
    }

    fn records(&self, workload: Workload) -> &[Record<'a>] {
        match workload {
            Workload::SequentialWrites | Workload::BatchWrites => &self.sorted,
            _ => &self.shuffled,
        }
    }
}

fn tally(records: &[Record<'_>]) -> Tally {
    let mut tally = Tally::default();
    for record in records {
        tally.add(&record.key, record.value);
    }
    tally
}

fn read_each(engine: &dyn Engine, records: &[Record<'_>], limits: Limits) -> Result<Measured> {
    let started = Instant::now();
    let read = |record: &Record<'_>| read(engine, record).map(|()| 1);
    repeat(records, limits, || started.elapsed(), read)
}

/// Each thread reads half of the records; both read the middle one of an odd count.
fn read_in_two_threads(
    engine: &dyn Engine,
    records: &[Record<'_>],
    limits: Limits,
) -> Result<Measured> {
    let (count, started) = (records.len(), Instant::now());
    thread::scope(|scope| {
        let other = scope.spawn(|| read_each(engine, &records[count / 2..], limits));
        let mut both = read_each(engine, &records[..count.div_ceil(2)], limits)?;
        let other = other.join().map_err(|_| anyhow!("a reader panicked"))??;
        both.records += other.records;
        both.rate = both.records as f64 / started.elapsed().as_secs_f64();
        Ok(both)
    })
}

fn read(engine: &dyn Engine, record: &Record<'_>) -> Result<()> {
    let mut is_right = false;
    engine.read(&record.key, &mut |value| is_right = value == record.value)?;
    ensure!(
        is_right,
        "the value of {} is missing or wrong",
        record.key.escape_ascii()
    );
    Ok(())
}

fn scanned(found: Tally, expected: Tally) -> Result<u64> {
    ensure!(
        found == expected,
        "a scan found {found:?}, not {expected:?}"
    );
    Ok(found.count)
}
