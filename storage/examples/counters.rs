//! Counters that many threads increment, synced to disk a few times per second.
//!
//! [`Keyspace::update_fetch`] reads and writes a value atomically.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]
#![expect(
    clippy::disallowed_methods,
    reason = "the threads are those of the embedder"
)]

use std::path::Path;
use std::thread;
use std::time::Duration;

use kelp_storage::{Bytes, Database, Durability, Keyspace, Result};

fn open(path: &Path) -> Result<Keyspace> {
    // A crash of the program loses nothing, and a power failure the last quarter of a second.
    let soon = Durability::Interval(Duration::from_millis(250));
    let database = Database::builder(path).durability(soon).open()?;
    database.keyspace("counters")
}

/// Adds one to the counter `name` and returns the sum.
fn increment(counters: &Keyspace, name: &str) -> Result<u64> {
    let new = counters.update_fetch(name, |old| Some((count(old) + 1).to_le_bytes()))?;
    Ok(count(new.as_ref()))
}

fn count(value: Option<&Bytes>) -> u64 {
    value.map_or(0, |value| {
        u64::from_le_bytes(value[..].try_into().expect("a counter has eight bytes"))
    })
}

fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let counters = open(directory.path())?;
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
    drop(counters);

    // Closed and opened again, nothing is lost.
    let counters = open(directory.path())?;
    let home = count(counters.get("home")?.as_ref());
    let about = count(counters.get("about")?.as_ref());
    println!("home: {home} visits, about: {about}");
    assert_eq!((home, about), (800, 200));
    Ok(())
}

#[test]
fn no_visit_is_lost() {
    main().unwrap();
}
