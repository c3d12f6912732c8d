//! Measures lookups of absent keys, with and without filters.

use std::time::Instant;

use anyhow::Result;
use kelp_seams::{Rng, SeededRng};
use kelp_storage::{
    Database, DatabaseOptions, Durability, Keyspace, KeyspaceOptions, Seams, WriteBatch,
};

use crate::data::{Values, key, shuffled};
use crate::rounds::medians;

const RECORDS: u64 = 1_000_000;
const LOOKUPS: u64 = 100_000;

/// Prints the median lookup time. Both keyspaces have the same records and cache size.
pub fn compare(rounds: u64) -> Result<()> {
    let directory = tempfile::tempdir_in(".")?;
    let [with, without] = medians(&[10, 0], rounds, |&bits, round| {
        let options = KeyspaceOptions {
            filter_bits_per_key: bits,
            ..KeyspaceOptions::default()
        };
        let path = directory.path().join(bits.to_string());
        let settings = DatabaseOptions {
            block_cache_bytes: 64 << 20,
            scrub_interval: None,
            ..DatabaseOptions::default()
        };
        let database = Database::open(&path, settings, Seams::system()?)?;
        let keyspace = database.keyspace_with("bench", options)?;
        if round == 0 {
            fill(&database, &keyspace.with_durability(Durability::Os))?;
        }
        lookup_absent(&keyspace, 1)?;
        let begun = Instant::now();
        lookup_absent(&keyspace, round + 2)?;
        Ok(begun.elapsed().as_secs_f64() * 1e9 / LOOKUPS as f64)
    })?;
    println!("| a key that is not there | nanoseconds |\n|---|---:|");
    println!("| with filters | {with:.0} |\n| without | {without:.0} |");
    println!("\nratio {:.1}", without / with);
    Ok(())
}

fn fill(database: &Database, keyspace: &Keyspace) -> Result<()> {
    let mut values = Values::new(1);
    for number in shuffled(RECORDS, 1) {
        let mut batch = WriteBatch::new();
        batch.put(key(number * 2).to_vec(), values.next().to_vec());
        keyspace.write(batch)?;
    }
    keyspace.flush();
    crate::engine::settle(database);
    Ok(())
}

/// Looks up absent keys between existing ones.
fn lookup_absent(keyspace: &Keyspace, seed: u64) -> Result<()> {
    let rng = SeededRng::new(seed);
    for _ in 0..LOOKUPS {
        let absent = key(rng.next_u64() % RECORDS * 2 + 1);
        anyhow::ensure!(keyspace.view().get(&absent)?.is_none(), "it is there");
    }
    Ok(())
}
