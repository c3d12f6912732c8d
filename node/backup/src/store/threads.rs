//! Makes a store whose calls block asynchronous, by the threads of an executor.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{Clock, Executor};

use super::{Change, Object, Pending, Store};
use crate::error::Result;

/// The allocator keeps hundreds of MiB if one thread frees such pieces of another.
const LARGE_PIECE_BYTES: usize = 1 << 20;

/// The calls of [`Store`].
pub(crate) trait BlockingStore: Send + Sync {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>>;
    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>>;
    fn change(&self, name: &str, change: Change) -> Result<String>;
    fn check_unused(&self) -> Result<()>;
}

pub(crate) struct Threads {
    pub(crate) store: Arc<dyn BlockingStore>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Threads {
    fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn BlockingStore) -> Result<T> + Send + 'static,
    ) -> Pending<T> {
        let store = Arc::clone(&self.store);
        let done = kelp_seams::blocking(&*self.executor, move || call(&*store));
        Box::pin(async { done.await? })
    }
}

impl Store for Threads {
    fn list(&self, folder: String, after: String) -> Pending<Vec<Object>> {
        self.run(move |store| store.list(&folder, &after))
    }

    fn read(&self, name: String, offset: u64, bytes_max: usize) -> Pending<Option<Bytes>> {
        let is_piece = (LARGE_PIECE_BYTES..=crate::repository::PIECE_BYTES).contains(&bytes_max);
        let callers = is_piece.then(|| Vec::with_capacity(bytes_max));
        self.run(
            move |store| match (store.read(&name, offset, bytes_max)?, callers) {
                (Some(read), Some(mut buffer)) if read.len() >= LARGE_PIECE_BYTES => {
                    buffer.extend_from_slice(&read);
                    Ok(Some(buffer.into()))
                }
                (read, _) => Ok(read),
            },
        )
    }

    fn change(&self, name: String, change: Change) -> Pending<String> {
        self.run(move |store| store.change(&name, change))
    }

    fn check_unused(&self) -> Pending<()> {
        self.run(|store| store.check_unused())
    }

    fn pause(&self, time: Duration) -> Pending<()> {
        let clock = Arc::clone(&self.clock);
        self.run(move |_| {
            clock.sleep(time);
            Ok(())
        })
    }
}
