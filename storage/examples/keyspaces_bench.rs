//! Measures a database with many keyspaces: time and resident memory of each phase.
//!
//! `cargo run --release -p kelp-storage --example keyspaces_bench -- DIRECTORY COUNT` creates
//! COUNT keyspaces in a new DIRECTORY, writes to each, and flushes, reads and drops them, with
//! reopens in between. Writes have `Durability::Os`.
//! Memory and open files are read from `/proc`, so it needs Linux.

#![expect(clippy::print_stdout, reason = "the lines are its result")]

use std::error::Error;
use std::path::Path;

use kelp_seams::Monotonic;
use kelp_storage::{Database, Durability, Keyspace, Seams, StorageError, WriteBatch};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [directory, count] = &arguments[..] else {
        return Err("usage: keyspaces_bench DIRECTORY COUNT".into());
    };
    let (directory, count) = (Path::new(directory), count.parse::<u32>()?);
    let seams = Seams::system()?;
    let open = || {
        Database::builder(directory)
            .durability(Durability::Os)
            .open()
    };
    let handles = |database: &Database| -> Result<Vec<Keyspace>, StorageError> {
        let names = (0..count).map(|number| format!("tenant {number}"));
        names.map(|name| database.keyspace(&name)).collect()
    };
    let mut begun = seams.clock.monotonic();
    let mut done = |phase: &str| report(phase, &mut begun, &seams);
    let database = open()?;
    done("open")?;
    let keyspaces = handles(&database)?;
    done("create")?;
    for phase in ["first write", "second write"] {
        for keyspace in &keyspaces {
            let mut batch = WriteBatch::new();
            batch.put(phase, vec![7; 128]);
            keyspace.write(batch)?;
        }
        done(phase)?;
    }
    drop((keyspaces, database));
    let database = open()?;
    let keyspaces = handles(&database)?;
    done("reopen from the log")?;
    keyspaces.iter().try_for_each(Keyspace::flush_and_wait)?;
    done("flush")?;
    drop((keyspaces, database));
    let database = open()?;
    let keyspaces = handles(&database)?;
    done("reopen from tables")?;
    for keyspace in &keyspaces {
        let value = keyspace.view().get(b"first write")?;
        value.ok_or("a value is lost")?;
    }
    done("read")?;
    for keyspace in &keyspaces {
        database.drop_keyspace(keyspace.name())?;
    }
    done("drop")
}

/// Prints the line of a phase, and begins the next one.
#[expect(clippy::disallowed_methods, reason = "`/proc` is not the disk")]
fn report(phase: &str, begun: &mut Monotonic, seams: &Seams) -> Result<(), Box<dyn Error>> {
    let elapsed = seams.clock.monotonic().saturating_duration_since(*begun);
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mut lines = status.lines();
    let memory = lines.find_map(|line| line.strip_prefix("RssAnon:"));
    let memory = memory.ok_or("the system does not report memory")?.trim();
    let file_count = std::fs::read_dir("/proc/self/fd")?.count();
    println!("{phase:20} {elapsed:>10.1?} {memory:>12} {file_count:>4} open files");
    *begun = seams.clock.monotonic();
    Ok(())
}
