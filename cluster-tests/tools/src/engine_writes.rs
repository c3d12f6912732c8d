//! Writes records of 16 + 128 bytes to each kind of keyspace, for `scripts/checks/engine-instructions`.

use anyhow::{Result, ensure};
use clap::Parser;
use kelp_storage::{Database, Durability, Keyspace, KeyspaceOptions, WriteBatch};

const VALUE: [u8; 128] = [7; 128];

/// Writes to the embedded engine, and checks the result after a flush and a reopen.
#[derive(Parser)]
struct Arguments {
    /// The records of each of the three keyspaces.
    #[arg(long)]
    records: u64,
    /// The records of a batch; 1 for single writes.
    #[arg(long)]
    batch: std::num::NonZeroUsize,
    /// Writes the keys out of order.
    #[arg(long)]
    random: bool,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    // An odd factor gives each number another key.
    let factor: u64 = if arguments.random {
        0x9E37_79B9_7F4A_7C15
    } else {
        1
    };
    let key = |number: u64| format!("{:016x}", number.wrapping_mul(factor));
    let keys: Vec<String> = (0..arguments.records).map(key).collect();
    for kind in [
        KeyspaceOptions::default(),
        KeyspaceOptions::tree(),
        KeyspaceOptions::hash(),
    ] {
        let directory = tempfile::tempdir()?;
        let open = || -> Result<Keyspace> {
            Ok(Database::builder(&directory)
                .durability(Durability::Os)
                .open()?
                .keyspace_with("test", kind)?)
        };
        let keyspace = open()?;
        counted_writes(&keyspace, &keys, arguments.batch.get())?;
        keyspace.compact()?;
        drop(keyspace);
        let count = open()?.len()?;
        ensure!(count == keys.len(), "{count} records are left");
    }
    Ok(())
}

/// Callgrind counts the instructions below this function.
#[inline(never)]
fn counted_writes(keyspace: &Keyspace, keys: &[String], batch_records: usize) -> Result<()> {
    for keys in keys.chunks(batch_records) {
        if let [key] = keys {
            keyspace.insert(key, VALUE)?;
        } else {
            let mut batch = WriteBatch::new();
            for key in keys {
                batch.insert(key, VALUE);
            }
            keyspace.write(batch)?;
        }
    }
    Ok(())
}
