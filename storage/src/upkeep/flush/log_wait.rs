//! Waits, without blocking, until the write-ahead log is durable.

use std::sync::Arc;

use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::base::sync::{Mutex, lock};
use crate::keyspace::flush_control::FlushControl;
use crate::log::wal::{SyncTime, Wal};

/// A pending sync of all log submissions made before its creation.
pub(super) struct LogWait {
    outcome: Arc<Mutex<Option<Result<(), StorageError>>>>,
}

impl LogWait {
    /// Requests the sync. The flush job is notified when it completes.
    pub(super) fn start(wal: &Wal, control: &Arc<FlushControl>) -> Self {
        Self::submit(wal, control, SyncTime::Now)
    }

    /// Like `start`, for the records before `end`, if that is known. A sync of later ones would take
    /// the disk from the flush.
    pub(super) fn up_to(end: Option<Lsn>, wal: &Wal, control: &Arc<FlushControl>) -> Self {
        match end {
            Some(end) if end <= wal.files.durable() => Self {
                outcome: Arc::new(Mutex::new(Some(control.check()))),
            },
            // A callback runs only after the syncs of the sealed files.
            Some(end) if end <= wal.files.newest_start() => {
                Self::submit(wal, control, SyncTime::Later(None))
            }
            _ => Self::start(wal, control),
        }
    }

    fn submit(wal: &Wal, control: &Arc<FlushControl>, sync: SyncTime) -> Self {
        let outcome = Arc::new(Mutex::new(None));
        let (inside, control) = (Arc::clone(&outcome), Arc::clone(control));
        let answer = Box::new(move |result| {
            *lock(&inside) = Some(result);
            control.notify();
        });
        if let Err(refused) = wal.submit_with(sync, Some(answer), |_| ()) {
            *lock(&outcome) = Some(Err(refused.error));
        }
        Self { outcome }
    }

    /// `None` while the sync is pending.
    pub(super) fn outcome(&self) -> Option<Result<(), StorageError>> {
        lock(&self.outcome).clone()
    }
}
