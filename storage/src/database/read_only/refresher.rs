//! Refreshes a read-only database in the background.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Job, JobHandle, Next, Step};

use super::ReadOnlyDatabase;
use crate::base::error::OpenError;
use crate::base::sync::Mutex;
use crate::database::lock;
use crate::database::seams::Standby;

/// A shorter pause would keep a core busy.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

type Latest = Arc<Mutex<Result<ReadOnlyDatabase, OpenError>>>;

/// A database that refreshes itself, from [`ReadOnlyDatabase::refresh_every`]. Threads can share
/// it. Dropping it ends the refreshes.
pub struct Refresher {
    latest: Latest,
    /// `None` if the system has refused a thread.
    job: Option<(JobHandle, Standby)>,
}

struct RefreshJob {
    database: ReadOnlyDatabase,
    latest: Latest,
    interval: Duration,
    clock: Arc<dyn Clock>,
}

impl ReadOnlyDatabase {
    /// Calls [`refresh`](Self::refresh) in a background job, with a pause of `interval` (at least
    /// 1 ms) after each call.
    pub fn refresh_every(self, interval: Duration) -> Refresher {
        let seams = lock(&self.tail).seams.clone();
        let standby = Standby::start(&seams, &lock(&self.tail).directory);
        let first = standby.as_ref().map(|_| self.clone()).map_err(Clone::clone);
        let latest = Arc::new(Mutex::new(first));
        let job = RefreshJob {
            database: self,
            latest: Arc::clone(&latest),
            interval: interval.max(INTERVAL_MIN),
            clock: seams.clock,
        };
        let job = standby
            .ok()
            .map(|standby| (seams.executor.spawn("refresh", Box::new(job)), standby));
        Refresher { latest, job }
    }
}

impl Refresher {
    /// The state that the last refresh found. Does not wait for a running refresh.
    ///
    /// # Errors
    /// The last refresh failed, see [`ReadOnlyDatabase::refresh`]. The job keeps trying.
    /// [`OpenError::Io`] at each call if the system had refused the job a thread.
    pub fn latest(&self) -> Result<ReadOnlyDatabase, OpenError> {
        lock(&self.latest).clone()
    }
}

impl Drop for Refresher {
    fn drop(&mut self) {
        if let Some((job, _)) = &self.job {
            job.stop();
        }
    }
}

impl fmt::Debug for Refresher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("Refresher")
            .field(&self.latest())
            .finish()
    }
}

impl Job for RefreshJob {
    fn step(&mut self) -> Step {
        let result = self.database.refresh().map(|_| self.database.clone());
        let before = std::mem::replace(&mut *lock(&self.latest), result);
        // Free the old memtables outside the lock.
        drop(before);
        Step::then(Next::At(self.clock.monotonic() + self.interval))
    }
}
