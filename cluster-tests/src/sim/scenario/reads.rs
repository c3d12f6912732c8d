//! Reads around a change of leaders: none may miss what was committed before it was asked.
//!
//! The history checker covers client reads. The scripts also query replicas directly, exactly when
//! a stale reply would be possible.

use std::time::Duration;

use kelp_raft::{Role, Timing};
use kelp_state::{EntryBuilder, NodeId};
use kelp_storage::raft::LogPosition;

use super::asking::{Reads, ask};
use super::{Scenario, demand, isolate, leader, leads, reach, reconnect, seen, staged, successor};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Cut, Failure, Host, NetProfile};

/// How long an election may take that nothing disturbs.
const ELECTION_MAX: Duration = Duration::from_secs(8);

/// How long a process is frozen.
const FROZEN: Duration = Duration::from_secs(10);

/// The second request to a follower that has just reconnected can wait this long.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Time for messages to arrive and to be written down.
const DELIVERY_TIME: Duration = Duration::from_millis(10);

/// Repetitions per run.
const ROUNDS: usize = 3;

/// The leader is frozen for 10 s and replaced, then resumes with pending and new reads. etcd served
/// them from stale state, confirmed by replies of an earlier round (etcd#20418).
pub(super) const FROZEN_LEADER: Scenario = Scenario {
    name: "frozen-leader-reads",
    about: "a leader that was frozen for 10 s must not read from its old state (etcd#20418)",
    prepare: |plan| plan.knobs.nodes = plan.knobs.nodes.max(3),
    script: frozen_leader,
};

/// Network conditions of [`LATE_ANSWERS`]: 30 % duplicates and some reordering.
const TWICE: NetProfile = NetProfile {
    delay_min: Duration::from_micros(200),
    delay_max: Duration::from_millis(4),
    loss_permille: 10,
    duplicate_permille: 300,
    reorder_permille: 100,
};

/// Answers of followers come twice, and late, from before a change of leaders. An answer to an
/// earlier round of heartbeats must not confirm a later read (etcd#20418).
pub(super) const LATE_ANSWERS: Scenario = Scenario {
    name: "late-answers",
    about: "repeated and late answers to heartbeats must not confirm reads (etcd#20418)",
    prepare: |plan| {
        plan.knobs.nodes = plan.knobs.nodes.max(3);
        plan.knobs.wire = false;
        plan.profile = TWICE;
    },
    script: late_answers,
};

/// A follower's append replies reach the leader after it was replaced. They look like replies to
/// later requests that end at the same entry, and must not confirm a read.
pub(super) const LATE_REPLIES: Scenario = Scenario {
    name: "late-replies",
    about: "late replies to appends must not confirm the reads of a replaced leader",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.wire = false;
        // The reply timeout is twice `election_max`, so most elections end well before it.
        plan.knobs.timing = Timing {
            heartbeat: Duration::from_millis(25),
            election_min: Duration::from_millis(60),
            election_max: Duration::from_millis(500),
        };
        plan.profile = NetProfile::CALM;
    },
    script: late_replies,
};

/// A leader dies that had committed more than its followers know; the next one is asked to read
/// before its first entry is committed. It cannot know yet what is committed (Raft, section 8).
pub(super) const BEFORE_FIRST_ENTRY: Scenario = Scenario {
    name: "read-before-first-entry",
    about: "a new leader must not serve reads before its first entry is committed (Raft §8)",
    prepare: |plan| {
        plan.knobs.nodes = plan.knobs.nodes.max(3);
        // A far follower would commit by itself, and know as much as its leader.
        plan.knobs.entries.near_time_max = Duration::MAX;
        plan.profile = NetProfile::CALM;
    },
    script: before_first_entry,
};

/// Reads at the leader during a leadership transfer. openraft served them under a lease that the
/// transfer had invalidated (openraft#1749).
pub(super) const TRANSFER: Scenario = Scenario {
    name: "transfer-then-read",
    about: "a leader that transfers leadership must not serve stale reads (openraft#1749)",
    prepare: |plan| plan.knobs.nodes = plan.knobs.nodes.max(3),
    script: transfer,
};

fn frozen_leader(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let mut reads = Reads::default();
    // One read in flight, and one that has not started.
    reads.ask(world, old);
    world.pass(Duration::from_millis(1))?;
    reads.ask(world, old);
    world.cluster.freeze(old, true);
    let before = world.committed().end();
    world.demand_progress(&world.cluster.others(old), ELECTION_MAX)?;
    world.pass(FROZEN)?;
    staged(
        world.committed().end() > before,
        "others commit while the leader is frozen",
    )?;
    staged(
        leads(world, old),
        "a frozen node that still takes itself for the leader",
    )?;
    world.cluster.freeze(old, false);
    read_for(world, &mut reads, old, Duration::from_secs(2))?;
    demand(reads.served > 0, || {
        format!("node {old} serves no read within 2 s after it was frozen")
    })
}

fn late_answers(world: &mut World) -> Result<(), Failure> {
    for _ in 0..ROUNDS {
        let old = leader(world)?;
        let mut reads = Reads::default();
        // Hold the followers' replies until another node leads.
        for other in world.cluster.others(old) {
            let network = world.cluster.network();
            network.cut(Host::Node(other), Host::Node(old), Cut::Late);
        }
        read_for(world, &mut reads, old, Duration::from_millis(200))?;
        isolate(world, old, Cut::Late);
        let next = successor(world, old, ELECTION_MAX)?;
        world.demand_progress(&world.cluster.others(old), ELECTION_MAX)?;
        let held = world.cluster.network().counters().held;
        staged(held > 0, "answers to the old leader that are kept")?;
        reads.ask(world, old);
        reconnect(world, old);
        // The network loses messages, so a round of the new leader can wait for its timeout.
        let begun = world.cluster.now();
        while world.cluster.now() < begun + Duration::from_secs(1)
            || (reads.served == 0 && world.cluster.now() < begun + ELECTION_MAX)
        {
            reads.ask(world, old);
            reads.ask(world, next);
            world.pass(Duration::from_millis(2))?;
            reads.verify()?;
        }
        demand(reads.served > 0, || "no read is served".to_owned())?;
    }
    let counters = world.cluster.network().counters();
    staged(counters.duplicated > 0, "messages that come twice")?;
    staged(
        counters.late > 0,
        "messages that come after their connection",
    )
}

fn late_replies(world: &mut World) -> Result<(), Failure> {
    let timing = world.cluster.setup().knobs.timing;
    // Others have elected a leader by then, and the old one still waits for replies.
    let late = NetProfile {
        delay_min: timing.election_max * 3 / 2,
        delay_max: timing.election_max * 19 / 10,
        ..NetProfile::CALM
    };
    let mut replaced_in_time = 0;
    for _ in 0..2 * ROUNDS {
        let old = leader(world)?;
        let followers = world.cluster.others(old);
        // With further entries, no later request would end where a reply does.
        cut_clients(world, &world.cluster.ids());
        reach(
            world,
            ELECTION_MAX,
            "followers that lack nothing",
            |world| {
                let last = seen(world, old).and_then(|seen| seen.last);
                let committed = |node| seen(world, node).and_then(|seen| seen.core_committed);
                let mut nodes = world.cluster.ids().into_iter();
                nodes.all(|node| committed(node) == last)
            },
        )?;
        world.pass(BACKOFF_MAX)?;
        hold_replies(world, old, &followers, late)?;
        let replies_from = world.cluster.now() + late.delay_min;
        for follower in &followers {
            let network = world.cluster.network();
            network.cut(Host::Node(old), Host::Node(*follower), Cut::Silent);
        }
        heal_clients(world, &followers);
        let before = world.committed().end();
        successor(world, old, ELECTION_MAX)?;
        let situation = "entries of the next leader";
        reach(world, ELECTION_MAX, situation, |world| {
            world.committed().end() > before
        })?;
        replaced_in_time += u32::from(world.cluster.now() < replies_from);
        let mut reads = Reads::default();
        read_for(world, &mut reads, old, timing.election_max * 2)?;
        for follower in &followers {
            let route = (Host::Node(*follower), Host::Node(old));
            let network = world.cluster.network();
            network.set_profile_between(route.0, route.1, None);
        }
        reconnect(world, old);
        heal_clients(world, &[old]);
        world.demand_progress(&world.cluster.ids(), ELECTION_MAX)?;
    }
    staged(replaced_in_time > 0, "another leader before the replies")
}

/// Gives the leader two entries that only late replies of one follower acknowledge.
fn hold_replies(
    world: &mut World,
    leader: NodeId,
    followers: &[NodeId],
    late: NetProfile,
) -> Result<(), Failure> {
    let network = world.cluster.network();
    let deaf = Host::Node(leader);
    network.set_profile_between(Host::Node(followers[0]), deaf, Some(late));
    network.cut(Host::Node(followers[1]), deaf, Cut::Silent);
    for _ in 0..2 {
        let _queued = ask(world, leader, |inside| async move {
            let entry = EntryBuilder::new().finish(inside.raft.now_stamp());
            inside.raft.propose(entry).await.is_ok()
        });
        world.pass(DELIVERY_TIME)?;
    }
    let index = |at: Option<LogPosition>| at.map_or(0, |at| at.index.get());
    let committed = seen(world, leader).map(|seen| index(seen.core_committed));
    let accepted = seen(world, followers[0]).map(|seen| index(seen.last));
    let is_held = accepted >= committed.map(|committed| committed + 2);
    staged(is_held, "entries that only late replies acknowledge")
}

pub(super) fn cut_clients(world: &World, from: &[NodeId]) {
    for node in from {
        for client in world.client_hosts() {
            let network = world.cluster.network();
            network.cut(client, Host::Node(*node), Cut::Silent);
        }
    }
}

pub(super) fn heal_clients(world: &World, to: &[NodeId]) {
    for node in to {
        for client in world.client_hosts() {
            world.cluster.network().heal(client, Host::Node(*node));
        }
    }
}

/// Starts a read at `node` every millisecond for `time`.
pub(super) fn read_for(
    world: &mut World,
    reads: &mut Reads,
    node: NodeId,
    time: Duration,
) -> Result<(), Failure> {
    let until = world.cluster.now() + time;
    while world.cluster.now() < until {
        reads.ask(world, node);
        world.pass(Duration::from_millis(1))?;
        reads.verify()?;
    }
    Ok(())
}

fn before_first_entry(world: &mut World) -> Result<(), Failure> {
    for _ in 0..ROUNDS {
        let old = leader(world)?;
        let followers = world.cluster.others(old);
        reach(
            world,
            ELECTION_MAX,
            "a leader that has committed more than its followers know",
            |world| is_ahead(world, old, &followers),
        )?;
        let committed = world.committed().end();
        isolate(world, old, Cut::Silent);
        world.cluster.kill(old, Death::Process);
        let next = successor(world, old, ELECTION_MAX)?;
        isolate(world, next, Cut::Silent);
        let known = seen(world, next).and_then(|seen| seen.committed);
        let knows_less = known.is_none_or(|known| known.index.next() < committed);
        staged(
            knows_less,
            "a new leader that does not know all that is committed",
        )?;
        let mut reads = Reads::default();
        read_for(world, &mut reads, next, Duration::from_millis(100))?;
        demand(reads.served == 0, || {
            format!("leader {next} serves a read before its first entry is committed")
        })?;
        staged(
            leads(world, next) && world.committed().end() == committed,
            "a leader whose first entry is not committed while it is asked",
        )?;
        reconnect(world, next);
        read_for(world, &mut reads, next, Duration::from_secs(1))?;
        demand(reads.served > 0, || format!("node {next} serves no read"))?;
        world.cluster.start(old);
        reconnect(world, old);
        world.pass(Duration::from_secs(1))?;
    }
    Ok(())
}

/// Whether a leader has committed what none of its followers knows to be committed.
fn is_ahead(world: &World, leader: NodeId, followers: &[NodeId]) -> bool {
    let committed =
        |node| seen(world, node).and_then(|seen| seen.committed.max(seen.core_committed));
    let known = followers.iter().filter_map(|node| committed(*node)).max();
    leads(world, leader)
        && committed(leader) > known
        && known.is_some_and(|known| known.index.next() < world.committed().end())
}

fn transfer(world: &mut World) -> Result<(), Failure> {
    let mut transfers = 0;
    for round in 0..2 * ROUNDS {
        let old = leader(world)?;
        let targets = world.cluster.others(old);
        let to = targets[round % targets.len()];
        let mut reads = Reads::default();
        let done = ask(world, old, move |inside| async move {
            let moved = inside.raft.transfer_leader(to).await.is_ok();
            (moved, inside.raft.status().role == Role::Leader)
        });
        read_for(world, &mut reads, old, Duration::from_secs(1))?;
        if let Some((true, leads)) = done.take() {
            demand(!leads, || {
                format!("node {old} reports a leadership transfer, and still leads")
            })?;
            transfers += 1;
        }
        demand(reads.served > 0, || format!("node {old} serves no read"))?;
        world.demand_progress(&world.cluster.ids(), ELECTION_MAX)?;
    }
    staged(transfers > 0, "a leadership transfer")
}
