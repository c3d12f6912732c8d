//! A cluster that commits more slowly than its clients write.

use std::time::Duration;

use kelp_raft::Timing;

use super::{Scenario, leader, staged};
use crate::sim::world::World;
use crate::sim::{DiskSpeed, Failure, NetProfile};

/// Clients write large values through all nodes, faster than the disks allow. The leader's backlog
/// must stay bounded, or every reply times out and retries block progress even after load drops.
pub(super) const SLOW_COMMITS: Scenario = Scenario {
    name: "slow-commits",
    about: "a cluster that commits slowly must acknowledge writes through all its nodes",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.tick = Duration::from_millis(4);
        plan.knobs.wire = false;
        plan.knobs.disk_speed = DiskSpeed::FAST;
        // As on real disks that are as slow: elections must not begin because a sync takes long.
        plan.knobs.timing = Timing {
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_secs(2),
            election_max: Duration::from_secs(4),
        };
        plan.knobs.entries = kelp_server::node::EntryLimits::default();
        let database = &mut plan.knobs.database;
        database.wal_file_bytes = 4 << 20;
        database.memtable_bytes = 4 << 20;
        database.table_bytes = 1 << 20;
        database.level_base_bytes = 16 << 20;
        database.flush_interval = Duration::from_mins(1);
        plan.knobs.retention = kelp_raft::LogRetention::default();
        plan.profile = NetProfile::CALM;
        plan.workloads = vec!["uploads".to_owned()];
        plan.clients = 200;
    },
    script: slow_commits,
};

/// Write time per KiB: 200 KiB/s, a fraction of the client load.
const KIBIBYTE: Duration = Duration::from_millis(5);

/// Time for the overload to build up and for nodes to measure the commit rate.
const FLOOD: Duration = Duration::from_secs(15);

/// How long the cluster is watched then.
const WATCHED: Duration = Duration::from_secs(30);

/// How long a node may take to acknowledge something: clients wait for 3 s.
const PROGRESS_MAX: Duration = Duration::from_secs(10);

fn slow_commits(world: &mut World) -> Result<(), Failure> {
    leader(world)?;
    let slow = DiskSpeed {
        write_kibibyte: KIBIBYTE,
        ..DiskSpeed::FAST
    };
    for node in world.cluster.nodes() {
        node.disk().set_speed(slow);
    }
    let before = world.unacknowledged();
    world.pass(FLOOD)?;
    staged(world.unacknowledged() > before, "more writes than fit")?;
    let until = world.cluster.now() + WATCHED;
    while world.cluster.now() < until {
        for node in world.cluster.ids() {
            let before = world.acknowledged_at(node);
            let continues =
                world.pass_until(PROGRESS_MAX, |world| world.acknowledged_at(node) > before)?;
            if !continues {
                return Err(Failure::Stuck {
                    core: vec![node],
                    deadline: PROGRESS_MAX,
                });
            }
        }
    }
    for node in world.cluster.ids() {
        world.cluster.reset_disk_speed(node);
    }
    Ok(())
}
