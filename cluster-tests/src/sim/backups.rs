//! Runs of a cluster that takes backups, while its target, its disks and its operator fail.
//!
//! ```text
//! steps: faults, rollbacks, a second cluster, restores -> Driver: each tick -> Site: a cluster, its writer
//!                                                           '-> Branch: the writes of one history
//! after each step: calm -> oracle: relations, restores, verify and health against the branches
//! ```
//!
//! Every write has a key of its own, and none is deleted. So a state is the set of its keys, and the
//! oracle needs nothing of the product to know which states have existed.

mod driver;
mod forks;
pub(super) mod offline;
mod oracle;
mod site;
mod steps;
mod store;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{LogRetention, Timing};
use kelp_server::node::{BackupSchedule, EntryLimits};
use kelp_server::replica::features::SERVING_FEATURES;
use kelp_state::{ClusterId, NodeId};
use kelp_storage::Seams;

use super::plan::Plan;
use super::{DiskSpeed, NetProfile, Outcome, SimRng, Trace};
use driver::Driver;
pub(super) use store::Bucket;

/// The options of the nodes about backups.
#[derive(Clone)]
pub(super) struct Schedule {
    pub(super) bucket: Bucket,
    /// A node that has a directory of its own there.
    pub(super) private: Option<(NodeId, Bucket)>,
    pub(super) every: Duration,
    pub(super) keep: NonZeroUsize,
}

impl Schedule {
    pub(super) fn draw(rng: &SimRng) -> Self {
        Self {
            bucket: Bucket::new(rng.fork("first bucket")),
            private: None,
            every: Duration::from_secs(rng.within(20, 60)),
            keep: NonZeroUsize::MIN.saturating_add(rng.index(4)),
        }
    }

    pub(super) fn of_node(self, cluster: ClusterId, node: NodeId, seams: &Seams) -> BackupSchedule {
        let private = self.private.filter(|(own, _)| *own == node);
        let bucket = private.map_or(self.bucket, |(_, bucket)| bucket);
        BackupSchedule {
            repository: bucket.repository(cluster, seams),
            executor: Arc::clone(&seams.executor),
            every: self.every,
            keep: self.keep,
        }
    }
}

/// The plan of `seed`. Backups take minutes, so its ticks and heartbeats are long.
pub(super) fn plan(seed: u64) -> Plan {
    let (mut plan, rng) = (Plan::general(seed), SimRng::new(seed).fork("backups"));
    (plan.faults, plan.workloads, plan.profile) = (<_>::default(), Vec::new(), NetProfile::CALM);
    let knobs = &mut plan.knobs;
    (knobs.nodes, knobs.first_node) = (*rng.pick(&[1, 3]), *rng.pick(&[1, 1, 8, 101]));
    (
        knobs.sharded,
        knobs.wire,
        knobs.peer_names,
        knobs.client_tls,
    ) = (true, false, false, false);
    knobs.tick = Duration::from_millis(20);
    knobs.timing = Timing {
        heartbeat: Duration::from_millis(400),
        election_min: Duration::from_millis(1_200),
        election_max: Duration::from_millis(2_400),
    };
    (knobs.entries, knobs.disk_speed, knobs.drift_ppm_max) =
        (EntryLimits::default(), DiskSpeed::FAST, 0);
    (knobs.database.scrub_interval, knobs.disk_free_min) = (None, 0);
    knobs.retention.held_bytes_max = LogRetention::default().held_bytes_max;
    if rng.chance(600) {
        knobs.retention = LogRetention::default();
    }
    // The step `upgrade` then has something to do.
    if rng.chance(300) {
        knobs.features.newest = SERVING_FEATURES;
    }
    plan
}

/// Runs `plan` to its end or to the first failure. A process can do that once.
pub(super) fn run(plan: &Plan, trace: &Trace) -> Outcome {
    let mut driver = Driver::new(plan, trace);
    let failure = steps::run(&mut driver).err();
    Outcome {
        report: driver.report(plan.seed),
        failure,
    }
}
