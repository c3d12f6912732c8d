//! The seams of a database.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_seams::{Clock, Executor, JobHandle, OsRng, Rng, SystemClock, ThreadExecutor};

use crate::base::error::OpenError;
use crate::disk::vfs::{RealFs, Vfs};

/// The interfaces through which a database uses the operating system.
#[derive(Clone)]
pub struct Seams {
    /// The disk.
    pub vfs: Arc<dyn Vfs>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub rng: Arc<dyn Rng>,
    /// Background work.
    pub executor: Arc<dyn Executor>,
}

impl Seams {
    /// The disk, the clocks, the randomness and threads of this machine.
    ///
    /// # Errors
    /// The system's random source cannot be opened.
    pub fn system() -> io::Result<Self> {
        let clock = Arc::new(SystemClock::new());
        Ok(Self {
            vfs: Arc::new(RealFs),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            rng: Arc::new(OsRng::open()?),
            executor: Arc::new(ThreadExecutor::new(clock)),
        })
    }
}

impl fmt::Debug for Seams {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Seams")
    }
}

/// Keeps the jobs of a database running at the system's limit of threads, until it is dropped.
pub(super) struct Standby(Option<JobHandle>);

impl Standby {
    pub(super) fn start(seams: &Seams, directory: &Path) -> Result<Self, OpenError> {
        let started = seams.executor.spawn_standby();
        Ok(Self(
            started.map_err(OpenError::io("start a thread for", directory))?,
        ))
    }

    pub(super) fn stop(&self) {
        if let Some(job) = &self.0 {
            job.stop();
        }
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        self.stop();
    }
}
