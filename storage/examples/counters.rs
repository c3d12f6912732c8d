//! Counters that many threads increment, synced to disk a few times per second.
//!
//! [`Keyspace::compare_and_set`] changes a value only if it is still the one that was read.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]
#![expect(
    clippy::disallowed_methods,
    reason = "the threads are those of the embedder"
)]

use std::error::Error;
use std::thread;
use std::time::Duration;

use kelp_storage::{
    Database, DatabaseOptions, Durability, Keyspace, Seams, StorageError, Swap, WriteOptions,
};

/// A crash of the program loses nothing, and a power failure the last quarter of a second.
const SOON: WriteOptions = WriteOptions::new(Durability::Interval(Duration::from_millis(250)));

/// Adds one to the counter `name` and returns what it was.
fn increment(counters: &Keyspace, name: &str) -> Result<u64, StorageError> {
    loop {
        let old = counters.view().get(name.as_bytes())?;
        let count = old.as_deref().map_or(0, parse);
        let new = (count + 1).to_string();
        let (key, new) = (name.as_bytes(), Some(new.as_bytes()));
        if let Swap::Done(_) = counters.compare_and_set(key, old.as_deref(), new, SOON)? {
            return Ok(count);
        }
    }
}

/// Parses a counter; anything but a number counts as 0.
fn parse(value: &[u8]) -> u64 {
    let text = std::str::from_utf8(value).unwrap_or_default();
    text.parse().unwrap_or_default()
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let options = DatabaseOptions::default();
    let database = Database::open(directory.path(), options.clone(), Seams::system()?)?;
    let counters = database.keyspace("counters")?;
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for visit in 0..250 {
                    let page = if visit % 5 == 0 { "about" } else { "home" };
                    increment(&counters, page).expect("the disk works");
                }
            });
        }
    });
    drop((counters, database));

    // Closed and opened again, nothing is lost.
    let database = Database::open(directory.path(), options, Seams::system()?)?;
    let view = database.keyspace("counters")?.view();
    let visits = |page: &[u8]| {
        view.get(page)
            .map(|value| value.as_deref().map_or(0, parse))
    };
    let (home, about) = (visits(b"home")?, visits(b"about")?);
    println!("home: {home} visits, about: {about}");
    assert_eq!((home, about), (800, 200));
    Ok(())
}

#[test]
fn no_visit_is_lost() {
    main().unwrap();
}
