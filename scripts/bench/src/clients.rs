//! Runs the blocking clients of a load side by side.

use std::thread;

use anyhow::{Result, anyhow};

/// Calls `client` with each number below `count` on a thread of its own, and returns the results.
pub(crate) fn run<T: Send>(count: u32, client: impl Fn(u32) -> Result<T> + Sync) -> Result<Vec<T>> {
    let client = &client;
    thread::scope(|scope| {
        let start = |number| scope.spawn(move || client(number));
        let threads: Vec<_> = (0..count).map(start).collect();
        let ends = threads.into_iter().map(thread::ScopedJoinHandle::join);
        ends.map(|end| end.map_err(|_| anyhow!("a client has panicked"))?)
            .collect()
    })
}
