//! A queue that survives power failures: producers add jobs, workers take each of them once.
//!
//! Jobs are numbered, and the numbers of both ends are kept in memory. A pop therefore seeks past
//! all removed jobs, however many they are. The sync happens outside the lock, so threads share it.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]
#![expect(
    clippy::disallowed_methods,
    reason = "the threads are those of the embedder"
)]

use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::thread;

use kelp_storage::{Bytes, Database, Durability, Keyspace, Result};

struct Queue {
    /// Jobs by number. Numbers are big-endian, so that the keys sort numerically.
    jobs: Keyspace,
    /// The numbers of the jobs that wait.
    waiting: Mutex<Range<u64>>,
}

impl Queue {
    fn open(path: &Path) -> Result<Self> {
        // A write under the lock does not wait for the disk. The `sync` after it does.
        let database = Database::builder(path).durability(Durability::Os).open()?;
        let jobs = database.keyspace("jobs")?;
        let waiting = match (jobs.first_key_value()?, jobs.last_key_value()?) {
            (Some((first, _)), Some((last, _))) => number(&first)..number(&last) + 1,
            _ => 0..0,
        };
        let waiting = Mutex::new(waiting);
        Ok(Self { jobs, waiting })
    }

    fn push(&self, job: &str) -> Result<()> {
        let mut waiting = self.lock();
        self.jobs.insert(waiting.end.to_be_bytes(), job)?;
        waiting.end += 1;
        drop(waiting);
        self.jobs.sync()
    }

    fn pop(&self) -> Result<Option<Bytes>> {
        let mut waiting = self.lock();
        let mut rest = self.jobs.range(waiting.start.to_be_bytes()..);
        let Some((key, job)) = rest.next().transpose()? else {
            return Ok(None);
        };
        self.jobs.remove(&key)?;
        waiting.start = number(&key) + 1;
        drop(waiting);
        self.jobs.sync()?;
        Ok(Some(job))
    }

    fn lock(&self) -> MutexGuard<'_, Range<u64>> {
        self.waiting.lock().expect("no thread panics with the lock")
    }
}

fn number(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.try_into().expect("the queue writes only numbers"))
}

fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let jobs: Vec<_> = (0..100).map(|job| format!("job {job:03}")).collect();
    let queue = Queue::open(directory.path())?;
    for job in &jobs {
        queue.push(job)?;
    }
    assert_eq!(queue.pop()?, Some("job 000".into()));
    drop(queue);

    // After a restart, three workers take the rest.
    let queue = Queue::open(directory.path())?;
    let work = || std::iter::from_fn(|| queue.pop().transpose()).collect::<Result<Vec<_>>>();
    let mut taken = Vec::new();
    thread::scope(|scope| -> Result<()> {
        for worker in [(); 3].map(|()| scope.spawn(work)) {
            taken.extend(worker.join().expect("a worker does not panic")?);
        }
        Ok(())
    })?;
    println!("three workers took {} jobs, each once", taken.len());
    taken.sort();
    assert_eq!(taken, jobs[1..]);
    Ok(())
}

#[test]
fn each_job_is_taken_once() {
    main().unwrap();
}
