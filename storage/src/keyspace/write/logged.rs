//! A handle for awaiting the durability of a logged write.

use std::fmt;
use std::sync::Arc;

use crate::base::error::StorageError;
use crate::base::event;
use crate::base::ids::Lsn;
use crate::log::Durable;
use crate::log::wal::group_commit::{GroupCommit, WaitLevel};

/// A write in the write-ahead log. One thread can have many in flight: it writes with
/// [`Durability::Buffered`](crate::Durability::Buffered) and persists only the last one.
#[derive(Clone)]
pub struct Logged {
    pub(crate) log: Arc<GroupCommit>,
    /// Where its record ends.
    pub(crate) end: Lsn,
}

impl Logged {
    /// Blocks until this write and all earlier ones are durable.
    ///
    /// # Errors
    /// [`StorageError::DiskFull`]: the write becomes durable once there is disk space.
    /// [`StorageError::Poisoned`], [`StorageError::Damaged`], [`StorageError::Closed`]: the outcome
    /// is unknown.
    pub fn persist(&self) -> Result<(), StorageError> {
        self.log.wait(self.end, WaitLevel::Synced)
    }

    /// Runs `callback` once the write is durable, on a job's thread, which it must not block.
    /// Callbacks run in registration order.
    pub fn on_persisted(&self, callback: Durable) {
        let callback = |result| event::call("on_persisted", || callback(result));
        self.log.on_synced(Box::new(callback));
    }
}

impl fmt::Debug for Logged {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Logged").field(&self.end.0).finish()
    }
}
