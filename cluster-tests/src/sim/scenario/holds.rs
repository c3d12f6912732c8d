//! Copies in steps and eviction, while nodes fail.

use std::time::Duration;

use super::{Scenario, follower, leader};
use crate::sim::world::World;
use crate::sim::{Death, DiskSpeed, Failure, NetProfile};

/// The node that fails may hold keys, evict, or have held writes.
pub(super) const HELD_WRITES: Scenario = Scenario {
    name: "held-writes",
    about: "a copy in steps and a full cache lose no write, and no hold outlasts a failed node",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.disk_speed = DiskSpeed::FAST;
        plan.knobs.entries = kelp_server::node::EntryLimits::default();
        let database = &mut plan.knobs.database;
        database.wal_file_bytes = 4 << 20;
        database.memtable_bytes = 4 << 20;
        database.table_bytes = 1 << 20;
        database.level_base_bytes = 16 << 20;
        plan.profile = NetProfile::CALM;
        plan.workloads = vec!["redis-holds".to_owned()];
    },
    script: held_writes,
};

/// Time limit for a majority to make progress without the failed node.
const OUTAGE_MAX: Duration = Duration::from_secs(8);

fn held_writes(world: &mut World) -> Result<(), Failure> {
    for choose in [leader, follower, leader, follower] {
        world.pass(Duration::from_secs(2))?;
        let node = choose(world)?;
        world.cluster.kill(node, Death::Process);
        let rest = world.cluster.others(node);
        world.demand_progress(&rest, OUTAGE_MAX)?;
        world.cluster.start(node);
    }
    Ok(())
}
