//! Measures writer contention: one shared keyspace against one keyspace per thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use kelp_seams::{Rng, SeededRng};
use kelp_storage::{Database, Durability, Keyspace, WriteBatch};

use crate::data::{Values, key};
use crate::rounds::medians;

const SPAN: Duration = Duration::from_secs(2);

/// Prints medians of writes a second.
pub fn compare(rounds: u64) -> Result<()> {
    println!("| threads | one keyspace | a keyspace for each | ratio |\n|---:|---:|---:|---:|");
    for threads in [1, 2, 4, 8] {
        let [one, each] = medians(&[1, threads], rounds, |&count, _| measure(threads, count))?;
        println!("| {threads} | {one:.0} | {each:.0} | {:.2} |", each / one);
    }
    Ok(())
}

fn measure(threads: usize, keyspaces: usize) -> Result<f64> {
    let directory = tempfile::tempdir_in(".")?;
    let database = Database::builder(&directory)
        .durability(Durability::Os)
        .open()?;
    let keyspaces = (0..keyspaces).map(|number| database.keyspace(&number.to_string()));
    let keyspaces = keyspaces.collect::<Result<Vec<_>, _>>()?;
    let (count, ends) = (AtomicU64::new(0), AtomicBool::new(false));
    let begun = Instant::now();
    std::thread::scope(|scope| -> Result<()> {
        let writers: Vec<_> = (0..threads)
            .map(|thread| {
                let keyspace = &keyspaces[thread % keyspaces.len()];
                let (count, ends) = (&count, &ends);
                scope.spawn(move || write(keyspace, thread as u64, count, ends))
            })
            .collect();
        std::thread::sleep(SPAN);
        ends.store(true, Ordering::Relaxed);
        for writer in writers {
            writer
                .join()
                .map_err(|_| anyhow::anyhow!("a writer panicked"))??;
        }
        Ok(())
    })?;
    Ok(count.into_inner() as f64 / begun.elapsed().as_secs_f64())
}

fn write(keyspace: &Keyspace, seed: u64, count: &AtomicU64, ends: &AtomicBool) -> Result<()> {
    let (rng, mut values) = (SeededRng::new(seed), Values::new(seed));
    while !ends.load(Ordering::Relaxed) {
        let mut batch = WriteBatch::new();
        batch.put(key(rng.next_u64()).to_vec(), values.next().to_vec());
        keyspace.write(batch)?;
        count.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
