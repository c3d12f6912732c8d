//! An open database in a forked child. No test harness: its threads might hold a lock at the fork.

#![expect(
    clippy::disallowed_methods,
    reason = "a process that hangs is noticed by the time that it takes"
)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use kelp_storage::{Database, DatabaseOptions, Seams, StorageError, WriteBatch};

/// The child counts as hung after this time.
const WAIT_MAX: Duration = Duration::from_secs(20);

fn batch(key: &'static str) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(key, "value");
    batch
}

fn main() -> ExitCode {
    let directory = tempfile::tempdir().expect("a directory");
    let open = || {
        let seams = Seams::system().expect("randomness");
        Database::open(directory.path(), DatabaseOptions::default(), seams)
    };
    let database = open().expect("a new database");
    let keyspace = database.keyspace("test").expect("a new keyspace");
    keyspace.write(batch("before")).expect("the parent writes");
    // SAFETY: the threads of the database are idle and hold no lock that the child needs, and there are no others.
    let child = unsafe { libc::fork() };
    if child == 0 {
        let results = [
            keyspace.write(batch("child")).map(drop),
            database.keyspace("other").map(drop),
            database.raise_boot().map(drop),
            database.close(),
        ];
        let is_refused = |result| matches!(result, &Err(StorageError::Forked));
        let are_refused = results.iter().all(is_refused);
        if !are_refused {
            eprintln!("the child may go on: {results:?}");
        }
        drop(keyspace);
        drop(database);
        // SAFETY: exits at once, without dropping state inherited from the parent.
        unsafe { libc::_exit(i32::from(!are_refused)) }
    }
    let begun = Instant::now();
    let mut status = 0;
    // SAFETY: `status` lives longer than the call.
    while unsafe { libc::waitpid(child, &raw mut status, libc::WNOHANG) } == 0 {
        assert!(begun.elapsed() < WAIT_MAX, "the child hangs");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(status, 0, "the child ends well");
    keyspace.write(batch("after")).expect("the parent goes on");
    drop(keyspace);
    drop(database);
    let database = open().expect("nothing is damaged");
    let view = database.keyspace("test").expect("it is there").view();
    for (key, is_there) in [("before", true), ("child", false), ("after", true)] {
        let found = view.get(key.as_bytes()).expect("it can be read");
        assert_eq!(found.is_some(), is_there, "{key}");
    }
    ExitCode::SUCCESS
}
