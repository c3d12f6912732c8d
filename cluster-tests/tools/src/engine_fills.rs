//! Writes to an open database after its volume was filled, for `scripts/checks/full-volumes`.

use std::io::{Write, stdout};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use clap::Parser;
use kelp_storage::{Database, Durability, KeyspaceOptions};

const VALUE: [u8; 100] = [7; 100];

/// The first file of the log is short and not mapped. These records end within a later one.
const KEPT_COUNT: u32 = 4_000;

/// Enough for hundreds of pages of the log.
const DELETE_COUNT: u32 = 100_000;

/// A write to a full volume must succeed or return an error, and earlier ones must stay.
#[derive(Parser)]
struct Arguments {
    directory: PathBuf,
    /// Creates the database, and runs this shell command while it is open. Without it, checks the data.
    #[arg(long)]
    fill: Option<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let database = Database::builder(&arguments.directory).open()?;
    let keyspaces = [
        database.keyspace("lsm")?,
        database.keyspace_with("tree", KeyspaceOptions::tree())?,
        database.keyspace_with("hash", KeyspaceOptions::hash())?,
    ];
    let Some(fill) = arguments.fill else {
        for keyspace in keyspaces {
            let count = u32::try_from(keyspace.len()?)?;
            ensure!(count == KEPT_COUNT, "{count} records are left");
        }
        return Ok(());
    };
    let keyspaces = keyspaces.map(|keyspace| keyspace.with_durability(Durability::Os));
    for keyspace in &keyspaces {
        database.sync()?;
        for key in 0..KEPT_COUNT {
            keyspace.insert(key.to_be_bytes(), VALUE)?;
        }
    }
    #[expect(clippy::disallowed_methods, reason = "it runs on a real volume")]
    let status = Command::new("bash").args(["-ec", &fill]).status()?;
    ensure!(status.success(), "the command has failed");
    // Puts would be refused before they reach the log.
    let mut deletes = (KEPT_COUNT..KEPT_COUNT + DELETE_COUNT).zip(keyspaces.iter().cycle());
    match deletes.try_for_each(|(key, keyspace)| keyspace.remove(key.to_be_bytes())) {
        Ok(()) => writeln!(stdout(), "the log had space")?,
        Err(error) => writeln!(stdout(), "{error}")?,
    }
    Ok(())
}
