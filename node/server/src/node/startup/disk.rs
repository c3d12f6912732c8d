//! Starts the disk monitors: free space and hung syncs.

use std::sync::Arc;

use kelp_raft::Raft;
use kelp_storage::{Database, Reserve, Seams};
use tokio::sync::watch;

use crate::node::vital::VitalTasks;
use crate::node::{GROUP, NodeOptions, watchdog};
use crate::peer::PeerLinks;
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
    pub(crate) fn start(
        options: &NodeOptions,
        seams: &Seams,
        raft: &Raft,
        links: &PeerLinks,
        reserve: Reserve,
        database: &Database,
        vitals: &VitalTasks,
    ) -> Self {
        let disk_space = Arc::<DiskSpace>::default();
        let monitor = MonitorParts {
            group: GROUP,
            raft: raft.clone(),
            bus: Arc::new(links.clone()),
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
