//! Waits, without blocking, until the write-ahead log is durable.

use std::sync::Arc;

use crate::base::error::StorageError;
use crate::base::sync::{Mutex, lock};
use crate::keyspace::flush_control::FlushControl;
use crate::log::wal::Wal;

/// A pending sync of all log submissions made before its creation.
pub(super) struct LogWait {
    outcome: Arc<Mutex<Option<Result<(), StorageError>>>>,
}

impl LogWait {
    /// Requests the sync. The flush job is notified when it completes.
    pub(super) fn start(wal: &Wal, control: &Arc<FlushControl>) -> Self {
        let outcome = Arc::new(Mutex::new(None));
        let (inside, control) = (Arc::clone(&outcome), Arc::clone(control));
        let answer = Box::new(move |result| {
            *lock(&inside) = Some(result);
            control.notify();
        });
        if let Err(refused) = wal.submit(Some(answer), |_| ()) {
            *lock(&outcome) = Some(Err(refused.error));
        }
        Self { outcome }
    }

    /// `None` while the sync is pending.
    pub(super) fn outcome(&self) -> Option<Result<(), StorageError>> {
        lock(&self.outcome).clone()
    }
}
