//! Key expiry under skewed and jumping wall clocks.

use std::time::Duration;

use kelp_raft::Timing;
use kelp_state::{Deadline, StampMillis};

use super::{Scenario, demand, leader, staged};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{DiskSpeed, Failure, NetProfile};

/// Three wall clocks start ten minutes apart and then jump by up to two days. The leader is killed
/// every second, and all nodes once. Expiry by wall clock would be immediate or hours late. etcd
/// restarted its leases at every leader change (etcd-io/etcd#13294).
pub(super) const CLOCKS_APART: Scenario = Scenario {
    name: "clocks-apart",
    about: "keys live as long as they were given, whichever node leads and whatever wall clocks show",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.timing = Timing::default();
        plan.knobs.disk_speed = DiskSpeed::FAST;
        plan.profile = NetProfile::CALM;
        plan.clients = 9;
        plan.workloads = vec!["leases".to_owned()];
    },
    script: clocks_apart,
};

/// How far a clock is ahead, and another behind.
const APART_MILLIS: i64 = 10 * 60 * 1_000;

const SECOND_MILLIS: i64 = 1_000;
const HOUR_MILLIS: i64 = 3_600 * SECOND_MILLIS;

/// Successive wall clock offsets.
const SET: [i64; 8] = [
    30 * SECOND_MILLIS,
    -180 * SECOND_MILLIS,
    HOUR_MILLIS,
    -HOUR_MILLIS,
    48 * HOUR_MILLIS,
    0,
    -48 * HOUR_MILLIS,
    0,
];

/// Time for the nodes to record their machine clocks in the log.
const WARM_UP: Duration = Duration::from_secs(3);

/// How long leaders are killed: one each second.
const STORM: Duration = Duration::from_secs(40);

/// How long all nodes are down, and how long one is frozen.
const DOWN: Duration = Duration::from_secs(2);

/// The downtime of a killed leader, and the pause before the next kill.
const AWAY: Duration = Duration::from_millis(200);
const KILL_PAUSE: Duration = Duration::from_millis(800);

/// Time limit for all keys to expire when idle: the longest TTL, an election, a sweep and a write.
const IDLE_MAX: Duration = Duration::from_secs(8);

fn clocks_apart(world: &mut World) -> Result<(), Failure> {
    let nodes = world.cluster.ids();
    for (node, skew) in nodes.iter().zip([-APART_MILLIS, 0, APART_MILLIS]) {
        world.cluster.node_mut(*node).skew(skew);
    }
    world.pass(WARM_UP)?;
    let until = world.cluster.now() + STORM;
    let mut deaths = 0;
    while world.cluster.now() < until {
        let first = leader(world)?;
        world.cluster.kill(first, Death::Process);
        world.pass(AWAY)?;
        world.cluster.start(first);
        world.pass(KILL_PAUSE)?;
        let millis = SET[deaths % SET.len()];
        // By turns all clocks are set, and a single one.
        let set = if deaths % 2 == 0 {
            &nodes[..]
        } else {
            &nodes[..1]
        };
        for node in set {
            world.cluster.node_mut(*node).skew(millis);
        }
        deaths += 1;
        if deaths == 20 {
            stop_all(world)?;
        }
    }
    staged(deaths >= 20, "many deaths of leaders")?;
    staged(world.acknowledged_of("lease") > 100, "keys with a deadline")?;
    world.end_clients();
    let all_dead = |world: &World| {
        world.cluster.nodes().all(|node| {
            let first = node.observe(|inside| {
                let view = inside.raft.state().view();
                view.first_deadline(Deadline::Clock(StampMillis::default()))
            });
            matches!(first, Some(Ok(None)))
        })
    };
    let expired = world.pass_until(IDLE_MAX, all_dead)?;
    demand(expired, || {
        format!("{IDLE_MAX:?} after the last write some keys with a deadline are still there")
    })
}

/// Freezes a node, then ends all processes and starts them again, with wall clocks that were set meanwhile.
fn stop_all(world: &mut World) -> Result<(), Failure> {
    let nodes = world.cluster.ids();
    let leader = leader(world)?;
    world.cluster.freeze(leader, true);
    world.pass(DOWN)?;
    world.cluster.freeze(leader, false);
    for node in &nodes {
        world.cluster.kill(*node, Death::Process);
        world.cluster.node_mut(*node).skew(HOUR_MILLIS);
    }
    world.pass(DOWN)?;
    world.cluster.start_all();
    Ok(())
}
