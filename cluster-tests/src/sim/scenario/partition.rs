//! Partitions and slow links that leave a majority, which must make progress.

use std::time::Duration;

use kelp_raft::LogRetention;
use kelp_state::{NodeId, Term};

use super::{
    Scenario, catch_up, demand, demand_steady_progress, follower, isolate, join, leader, leads,
    part, reach, reconnect, seen, staged,
};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Cut, DiskSpeed, Failure, Host, NetProfile};

/// How long a connected majority may take to elect a leader that can serve.
const OUTAGE_MAX: Duration = Duration::from_secs(5);

/// The same for nodes of which one has just started, with any timing and disk.
const START_MAX: Duration = Duration::from_secs(8);

/// How long the majority must then keep making progress.
const WATCHED: Duration = Duration::from_secs(20);

/// Five nodes. One node, the bridge, and two more see each other; the old leader sees the bridge
/// alone; one sees nobody. openraft 0.9 and the defaults of 0.10 never elect a new leader here
/// (openraft#2080): the old leader's heartbeats keep the bridge from voting.
pub(super) const PARTIAL: Scenario = Scenario {
    name: "partial-partition",
    about: "a leader that reaches one node of a connected majority must not keep it from electing",
    prepare: |plan| {
        plan.knobs.nodes = 5;
        plan.profile = NetProfile::CALM;
    },
    script: partial,
};

/// Of three nodes, one is isolated while a second loses power repeatedly. Then the third is
/// isolated, and the second must supply all acknowledged writes from its disk. NATS 2.12.1 lost
/// acknowledged messages here.
pub(super) const POWER_CUT: Scenario = Scenario {
    name: "power-cut-and-partition",
    about: "power cuts of one node and a partition of another must not lose anything (NATS 2.12.1)",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        // All its clients write. The only writer of another workload may know only the isolated node.
        if !plan.workloads.iter().any(|name| name == "register") {
            plan.workloads.push("register".to_owned());
        }
    },
    script: power_cut,
};

/// A leader-follower link toggles every 100 ms for a minute. Elections must stay rare.
pub(super) const FLAPPING: Scenario = Scenario {
    name: "flapping-link",
    about: "a link at the leader that flaps each 100 ms must not make terms run away",
    prepare: |plan| {
        plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5);
        plan.profile = NetProfile::CALM;
        plan.workloads.truncate(1);
    },
    script: flapping,
};

/// Links between nodes break for a moment, while publishers and subscribers keep their connections.
pub(super) const SHORT_BREAKS: Scenario = Scenario {
    name: "messages-over-breaks",
    about: "a short break between two nodes must not lose or repeat a published message",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
        plan.workloads = vec!["register".to_owned(), "redis-pubsub".to_owned()];
    },
    script: short_breaks,
};

/// Each sync of a follower takes a third of a second, for two minutes. The log that the leader
/// retains for it, and the bytes in flight, must stay bounded.
pub(super) const SLOW_FOLLOWER: Scenario = Scenario {
    name: "slow-follower",
    about: "a follower that is slow for minutes must not make the leader keep all that it lacks",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.wire = false;
        plan.knobs.disk_speed = DiskSpeed::FAST;
        plan.knobs.retention = KEPT;
        plan.knobs.database.wal_file_bytes = LOG_FILE_BYTES;
        plan.profile = NetProfile::CALM;
        plan.workloads.truncate(1);
        plan.clients = 12;
    },
    script: slow_follower,
};

/// The link to a follower carries a quarter of what is written, for two minutes. The follower still
/// answers all the while, so nothing tells the leader to give it up.
pub(super) const SLOW_LINK: Scenario = Scenario {
    name: "slow-link",
    about: "a follower on a slow link must not make the leader keep all that it lacks",
    prepare: SLOW_FOLLOWER.prepare,
    script: slow_link,
};

fn partial(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let rest = world.cluster.others(old);
    let (bridge, left, right, alone) = (rest[0], rest[1], rest[2], rest[3]);
    for other in [left, right] {
        part(world, old, other, Cut::Silent);
    }
    for other in [old, bridge, left, right] {
        part(world, alone, other, Cut::Silent);
    }
    let core = [bridge, left, right];
    world.demand_progress(&core, OUTAGE_MAX)?;
    demand_steady_progress(world, &core, WATCHED, OUTAGE_MAX)
}

const ROUNDS: usize = 3;

/// Power cuts per round.
const POWER_CUTS: usize = 3;

fn power_cut(world: &mut World) -> Result<(), Failure> {
    for _ in 0..ROUNDS {
        let first = leader(world)?;
        let rest = world.cluster.others(first);
        let (unpowered, stale) = (rest[0], rest[1]);
        isolate(world, stale, Cut::Silent);
        for _ in 0..POWER_CUTS {
            world.demand_progress(&[first, unpowered], START_MAX)?;
            reach(world, START_MAX, "entries in flight", |world| {
                let seen = seen(world, unpowered);
                seen.is_some_and(|seen| seen.last > seen.durable.max(seen.committed))
            })?;
            world.cluster.kill(unpowered, Death::Power);
            world.pass(Duration::from_millis(300))?;
            world.cluster.start(unpowered);
        }
        reach(
            world,
            START_MAX,
            "a node that was cut off and lacks what is committed",
            |world| {
                let last = seen(world, stale).and_then(|seen| seen.last);
                last.is_none_or(|last| last.index.next() < world.committed().end())
            },
        )?;
        world.cluster.kill(unpowered, Death::Power);
        isolate(world, first, Cut::Silent);
        world.cluster.start(unpowered);
        join(world, unpowered, stale);
        world.demand_progress(&[unpowered, stale], START_MAX)?;
        reconnect(world, first);
        world.pass(Duration::from_secs(2))?;
    }
    Ok(())
}

/// How long the link flaps, and the length of each up or down period.
const FLAPPED: Duration = Duration::from_mins(1);
const BEAT: Duration = Duration::from_millis(100);

/// There must be less than one election per this interval.
const ELECTION_EVERY: Duration = Duration::from_secs(10);

fn flapping(world: &mut World) -> Result<(), Failure> {
    let first = leader(world)?;
    let other = world.cluster.others(first)[0];
    let cuts = [Cut::Silent, Cut::Reset, Cut::Late];
    let seed = usize::try_from(world.plan.seed).unwrap_or(0);
    let cut = cuts[seed % cuts.len()];
    let before = newest_term(world);
    let acknowledged = world.acknowledged();
    let until = world.cluster.now() + FLAPPED;
    while world.cluster.now() < until {
        part(world, first, other, cut);
        world.pass(BEAT)?;
        join(world, first, other);
        world.pass(BEAT)?;
    }
    let elections = newest_term(world).get() - before.get();
    let most = FLAPPED.as_secs() / ELECTION_EVERY.as_secs();
    demand(elections < most, || {
        format!("{elections} elections in {FLAPPED:?} while one link flaps ({cut:?})")
    })?;
    demand(world.acknowledged() > acknowledged, || {
        "nothing is acknowledged while one link flaps".to_owned()
    })
}

fn short_breaks(world: &mut World) -> Result<(), Failure> {
    let all = world.cluster.ids();
    for (one, other) in [(0, 1), (1, 2), (2, 0)].repeat(ROUNDS) {
        part(world, all[one], all[other], Cut::Reset);
        world.pass(3 * BEAT)?;
        join(world, all[one], all[other]);
        world.pass(7 * BEAT)?;
    }
    world.demand_progress(&all, OUTAGE_MAX)
}

fn newest_term(world: &World) -> Term {
    let ids = world.cluster.ids().into_iter();
    let terms = ids.filter_map(|node| seen(world, node).map(|seen| seen.term));
    terms.max().unwrap_or_default()
}

/// How long a follower is slow.
const SLOW: Duration = Duration::from_mins(2);

/// Small enough for two minutes of traffic to be many times as much.
const LOG_FILE_BYTES: u64 = 16 << 10;
const KEPT: LogRetention = LogRetention {
    kept_bytes: 16 << 10,
    held_bytes_max: 16 << 10,
    held_per_shipped: 0,
    flush_bytes: 16 << 10,
};

/// The retained log, the flush threshold, and partial files at both ends. Recent writes add to it
/// until the flush completes and a log-reading request to the slow node times out.
const LOG_BYTES_MAX: u64 =
    KEPT.kept_bytes + KEPT.held_bytes_max + KEPT.flush_bytes + 3 * LOG_FILE_BYTES;

/// The check interval, and the number of checks that covers such a flush and timeout.
const CHECK_EVERY: Duration = Duration::from_millis(100);
const DISCARD_CHECKS: usize = 50;

/// Minimum bytes to write during the test, which runs longer under light load.
const WRITTEN_MIN: u64 = 2 * LOG_BYTES_MAX;
const SLOW_MAX: Duration = Duration::from_mins(8);

/// Limit on bytes in flight to the follower: one append, one abandoned append, and other messages.
const WAITING_BYTES_MAX: usize = 128 << 10;

/// A disk that is nearly dead.
const SLOW_DISK: DiskSpeed = DiskSpeed {
    write: (Duration::from_millis(1), Duration::from_millis(10)),
    sync: (Duration::from_millis(300), Duration::from_millis(400)),
    ..DiskSpeed::SLOW
};

fn slow_follower(world: &mut World) -> Result<(), Failure> {
    let slow = follower(world)?;
    world.cluster.disk(slow).set_speed(SLOW_DISK);
    watch_kept(world, slow)?;
    world.cluster.reset_disk_speed(slow);
    catch_up(world, slow, START_MAX)
}

/// How long the load is measured.
const MEASURED: Duration = Duration::from_secs(5);

fn slow_link(world: &mut World) -> Result<(), Failure> {
    let before = written_bytes(world);
    world.pass(MEASURED)?;
    let rate = (written_bytes(world) - before) / MEASURED.as_secs() / 4;
    let slow = follower(world)?;
    limit(world, slow, Some(rate));
    watch_kept(world, slow)?;
    limit(world, slow, None);
    // Reset the link, because requests in flight would still be slow.
    isolate(world, slow, Cut::Reset);
    world.pass(CHECK_EVERY)?;
    reconnect(world, slow);
    catch_up(world, slow, START_MAX)
}

/// Limits the append bandwidth from each other node to `node`.
fn limit(world: &World, node: NodeId, bytes_per_second: Option<u64>) {
    let network = world.cluster.network();
    for other in world.cluster.others(node) {
        let (from, to) = (Host::Node(other), Host::Node(node));
        network.set_entry_rate(from, to, bytes_per_second);
    }
}

/// Checks log retention for a slow node, for at least two minutes and `WRITTEN_MIN` bytes.
fn watch_kept(world: &mut World, slow: NodeId) -> Result<(), Failure> {
    let written = written_bytes(world);
    let begun = world.cluster.now();
    let mut lag_max = 0;
    let mut samples = vec![written];
    loop {
        let (now, much) = (
            world.cluster.now(),
            written_bytes(world) - written > WRITTEN_MIN,
        );
        if now >= begun + SLOW_MAX || (much && now >= begun + SLOW) {
            break;
        }
        world.pass(CHECK_EVERY)?;
        lag_max = lag_max.max(lag_of(world, slow));
        samples.push(written_bytes(world));
        let before = samples[samples.len().saturating_sub(DISCARD_CHECKS)];
        check_kept(world, slow, written_bytes(world) - before)?;
    }
    staged(lag_max > 0, "a follower that lags")?;
    staged(
        written_bytes(world) - written > WRITTEN_MIN,
        "much more traffic than may be kept",
    )
}

/// How many committed entries a node has not applied.
fn lag_of(world: &World, node: NodeId) -> u64 {
    let applied = seen(world, node).and_then(|seen| seen.applied);
    let next = applied.map_or(0, |applied| applied.next().get());
    world.committed().end().get().saturating_sub(next)
}

fn written_bytes(world: &World) -> u64 {
    let payloads = world.committed().iter().map(|entry| match &entry.payload {
        kelp_raft::InspectedPayload::Normal(bytes) => bytes.len(),
        _ => 0,
    });
    u64::try_from(payloads.sum::<usize>()).unwrap_or(u64::MAX)
}

/// Asserts the limits on the leader's log size, plus `written`, and on its bytes in flight.
fn check_kept(world: &World, slow: NodeId, written: u64) -> Result<(), Failure> {
    let mut leaders = world.cluster.others(slow).into_iter();
    let Some(leader) = leaders.find(|node| leads(world, *node)) else {
        return Ok(());
    };
    let node = world.cluster.node(leader);
    let bytes = node.observe(|inside| inside.raft.status().snapshots.log_bytes);
    let bytes_max = LOG_BYTES_MAX + written;
    demand(bytes.unwrap_or(0) <= bytes_max, || {
        format!("leader {leader} has {bytes:?} bytes of log, of at most {bytes_max}")
    })?;
    let waiting = world.cluster.network().waiting_bytes(leader, slow);
    demand(waiting <= WAITING_BYTES_MAX, || {
        format!("leader {leader} has {waiting} bytes in flight to node {slow}")
    })
}
