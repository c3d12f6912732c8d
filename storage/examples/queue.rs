//! A queue that survives power failures: producers add jobs, workers take each of them once.
//!
//! A job and the next job number are written atomically to two keyspaces. A worker takes the first
//! job in a transaction, and retries if it conflicts with another worker.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]
#![expect(
    clippy::disallowed_methods,
    reason = "the threads are those of the embedder"
)]

use std::error::Error;
use std::ops::Bound;
use std::thread;

use kelp_storage::{
    Database, DatabaseOptions, Direction, Durability, Isolation, Keyspace, Seams, StorageError,
    WriteOptions,
};

/// Adding or taking a job returns only after the sync.
const DURABLE: WriteOptions = WriteOptions::new(Durability::Always);

struct Queue {
    database: Database,
    jobs: Keyspace,
    next: Keyspace,
}

impl Queue {
    fn open(database: &Database) -> Result<Self, StorageError> {
        Ok(Self {
            database: database.clone(),
            jobs: database.keyspace("jobs")?,
            next: database.keyspace("next")?,
        })
    }

    fn add(&self, job: &str) -> Result<(), StorageError> {
        retry_on_conflict(|| {
            let keyspaces = [&self.jobs, &self.next];
            let mut transaction = self.database.begin(Isolation::Snapshot, &keyspaces)?;
            let next = transaction.get(&self.next, b"")?;
            let number = next.map_or(0, |bytes| number(&bytes));
            transaction.put(&self.next, "", (number + 1).to_be_bytes().to_vec())?;
            transaction.put(&self.jobs, number.to_be_bytes().to_vec(), job.to_owned())?;
            transaction.commit(DURABLE).map(drop)
        })
    }

    fn take(&self) -> Result<Option<String>, StorageError> {
        retry_on_conflict(|| {
            let mut transaction = self.database.begin(Isolation::Snapshot, &[&self.jobs])?;
            let all = (Bound::Unbounded, Bound::Unbounded);
            let mut jobs = transaction.range(&self.jobs, all, Direction::Forward)?;
            let Some((key, job)) = jobs.next().transpose()? else {
                return Ok(None);
            };
            transaction.delete(&self.jobs, key)?;
            transaction.commit(DURABLE)?;
            Ok(Some(String::from_utf8_lossy(&job).into_owned()))
        })
    }
}

/// Retries `attempt` while it conflicts.
fn retry_on_conflict<T>(attempt: impl Fn() -> Result<T, StorageError>) -> Result<T, StorageError> {
    loop {
        match attempt() {
            Err(StorageError::Conflict) => {}
            ended => return ended,
        }
    }
}

/// Numbers are big-endian, so that keys sort numerically.
fn number(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let database = Database::open(
        directory.path(),
        DatabaseOptions::default(),
        Seams::system()?,
    )?;
    let queue = Queue::open(&database)?;
    for job in 0..100 {
        queue.add(&format!("job {job}"))?;
    }
    let work = || -> Result<usize, StorageError> {
        let mut taken = 0;
        while let Some(_job) = queue.take()? {
            taken += 1;
        }
        Ok(taken)
    };
    let taken: Vec<_> = thread::scope(|scope| {
        let workers: Vec<_> = (0..3).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .map(thread::ScopedJoinHandle::join)
            .collect()
    });
    let mut sum = 0;
    for taken in taken {
        sum += taken.map_err(|_| "a worker panicked")??;
    }
    println!("three workers took {sum} jobs, each once");
    assert_eq!(sum, 100);
    Ok(())
}

#[test]
fn each_job_is_taken_once() {
    main().unwrap();
}
