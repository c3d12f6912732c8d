//! Starts the disk monitors: free space and hung syncs.

use std::sync::Arc;

use kelp_storage::Seams;
use kelp_storage::raft::Reserve;
use tokio::sync::watch;

use super::StartedParts;
use crate::node::{NodeOptions, watchdog};
use crate::replica::disk_space::{self, DiskSpace, MonitorParts};

/// The reserve file has `disk_free_min` divided by this many bytes.
const RESERVE_DIVISOR: u64 = 4;

/// The outputs of the disk monitors.
pub(crate) struct DiskWatch {
    /// Whether data may be added.
    pub(crate) disk_space: Arc<DiskSpace>,
    /// The exit reason, set when the disk hangs.
    pub(crate) hung: watch::Receiver<Option<String>>,
}

/// The reserve file, which is released when the disk is full.
pub(crate) fn reserve(options: &NodeOptions, seams: &Seams) -> Reserve {
    let bytes = options.disk_free_min / RESERVE_DIVISOR;
    Reserve::new(Arc::clone(&seams.vfs), &options.directory, bytes)
}

impl DiskWatch {
    pub(in crate::node) fn start(started: &StartedParts<'_>, reserve: Reserve) -> Self {
        let (options, seams, vitals) = (started.options, started.seams, started.vitals);
        let (raft, database) = (started.raft, started.database);
        let disk_space = Arc::<DiskSpace>::default();
        let monitor = MonitorParts {
            group: started.raft.group(),
            raft: raft.clone(),
            bus: started.bus(),
            disk_space: Arc::clone(&disk_space),
            database: database.clone(),
            reserve,
            free_bytes_min: options.disk_free_min,
            clock: Arc::clone(&seams.clock),
            executor: Arc::clone(&seams.executor),
        };
        vitals.spawn("disk room", disk_space::watch(monitor));
        let (notify, hung) = watch::channel(None);
        let election_max = options.timing.election_max;
        let watching = watchdog::watch(raft.clone(), database.clone(), election_max, notify);
        vitals.spawn("disk watchdog", watching);
        Self { disk_space, hung }
    }
}
