//! Commit quorums, and recovery time after restarts.

use std::time::Duration;

use kelp_raft::Timing;
use kelp_state::{LogIndex, NodeId};

use super::{Scenario, demand, has_applied, isolate, leader, leads, reconnect, seen, staged};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Cut, DiskSpeed, Failure, Host, NetProfile};

/// Two of five voters are ahead and the others lag by different amounts. openraft before 0.9.25
/// mistook this for a majority and committed entries that could be lost (openraft#1802).
pub(super) const FALSE_MAJORITY: Scenario = Scenario {
    name: "false-majority",
    about: "what two of five voters have is not committed, in whatever order they report it \
            (openraft#1802)",
    prepare: |plan| {
        plan.knobs.nodes = 5;
        plan.knobs.timing = Timing::default();
        plan.knobs.disk_speed = DiskSpeed::FAST;
        plan.profile = NetProfile::CALM;
    },
    script: false_majority,
};

/// All processes are killed every three seconds for a minute. Then the cluster must serve again
/// within seconds.
pub(super) const RESTART_STORM: Scenario = Scenario {
    name: "restart-storm",
    about: "when all processes are killed every 3 s for a minute, the cluster must come back",
    prepare: |plan| plan.knobs.nodes = plan.knobs.nodes.min(5),
    script: restart_storm,
};

/// Time limit for a connected majority to make progress.
const OUTAGE_MAX: Duration = Duration::from_secs(8);

/// How long the lag lasts in each round.
const ORDER: Duration = Duration::from_secs(4);

/// How often another two of the voters are ahead.
const ROUNDS: usize = 3;

/// Minimum number of 1 ms ticks in which two voters must be ahead of all others.
const TICKS_MIN: u64 = 100;

fn false_majority(world: &mut World) -> Result<(), Failure> {
    let mut ticks = 0;
    for _ in 0..ROUNDS {
        let first = leader(world)?;
        let rest = world.cluster.others(first);
        let (near, slow, stale) = (rest[0], [rest[1], rest[2]], rest[3]);
        isolate(world, stale, Cut::Silent);
        for (node, delay) in slow.into_iter().zip([20, 45]) {
            delay_between(world, first, node, Some(delay));
        }
        let until = world.cluster.now() + ORDER;
        while world.cluster.now() < until && leads(world, first) {
            world.pass(Duration::from_millis(1))?;
            ticks += u64::from(two_are_ahead(world, [first, near], slow));
        }
        // Only entries that no other node has may be lost.
        let two = [first, near];
        world.cluster.kill_all(&two, Death::Power);
        reconnect(world, stale);
        let three = [slow[0], slow[1], stale];
        world.demand_progress(&three, OUTAGE_MAX)?;
        for node in two {
            world.cluster.start(node);
        }
        for node in slow {
            delay_between(world, first, node, None);
        }
        world.pass(Duration::from_secs(2))?;
    }
    staged(
        ticks >= TICKS_MIN,
        "two of five voters that are ahead of all others",
    )
}

/// Whether both of `two` have uncommitted entries and longer logs than both of `slow`.
fn two_are_ahead(world: &World, two: [NodeId; 2], slow: [NodeId; 2]) -> bool {
    let last = |node| {
        seen(world, node)
            .and_then(|seen| seen.last)
            .map(|last| last.index)
    };
    let committed = world.committed().end().previous();
    let ahead: Vec<Option<LogIndex>> = two.into_iter().map(last).collect();
    let behind: Vec<Option<LogIndex>> = slow.into_iter().map(last).collect();
    ahead
        .iter()
        .all(|last| *last > committed && behind.iter().all(|slow| slow < last))
}

/// Sets the latency between two nodes in milliseconds, or restores the default.
fn delay_between(world: &World, one: NodeId, other: NodeId, delay: Option<u64>) {
    let profile = delay.map(|delay| NetProfile {
        delay_min: Duration::from_millis(delay),
        delay_max: Duration::from_millis(delay + 10),
        ..NetProfile::CALM
    });
    let network = world.cluster.network();
    let (one, other) = (Host::Node(one), Host::Node(other));
    network.set_profile_between(one, other, profile);
    network.set_profile_between(other, one, profile);
}

/// The duration of the restart storm, and the interval between restarts.
const STORM: Duration = Duration::from_mins(1);
const RESTART_PAUSE: Duration = Duration::from_secs(3);

/// How long the cluster may take after the storm until it serves, and until all nodes have applied
/// what was committed then: a start with much to apply on a slow disk, and an election.
const BACK_MAX: Duration = Duration::from_secs(10);

fn restart_storm(world: &mut World) -> Result<(), Failure> {
    let until = world.cluster.now() + STORM;
    let mut restarts = 0;
    while world.cluster.now() < until {
        for node in world.cluster.ids() {
            world.cluster.restart(node, Death::Process);
        }
        restarts += 1;
        world.pass(RESTART_PAUSE)?;
    }
    let all = world.cluster.ids();
    let starts = all.iter().map(|node| world.cluster.node(*node).starts());
    staged(starts.min() > Some(restarts), "starts after each kill")?;
    world.demand_progress(&all, BACK_MAX)?;
    let end = world.committed().end();
    let back = world.pass_until(BACK_MAX, |world| {
        all.iter().all(|node| has_applied(world, *node, end))
    })?;
    demand(back, || {
        let statuses = world.cluster.statuses();
        format!(
            "some have not applied all before {end} {BACK_MAX:?} after the storm: {statuses:#?}"
        )
    })
}
