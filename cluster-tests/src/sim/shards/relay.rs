//! Scripted faults of the relay. Each is the only fault of its time, so the replies are known.
//!
//! The run `relay` has all of them, and some runs of `split` end with one.

mod failover;
mod hops;
mod lanes;
mod messages;

use std::sync::mpsc::Receiver;
use std::time::Duration;

use kelp_raft::{InspectedPayload, Role, Timing};
use kelp_redis::Reply;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{CommandRef, Entry, GroupId, LogIndex, NodeId, SubBatch};

use super::board::slot;
use super::router::Answer;
use super::scripts::{grow, prepare};
use super::sharded::Sharded;
use crate::sim::{Cut, DiskSpeed, Failure, Host, NetProfile};

/// Longer than any node takes to answer.
const REPLY_TIME_MAX: Duration = Duration::from_secs(12);

type Script = fn(&mut Sharded, &Route) -> Result<(), Failure>;

const SCRIPTS: [(&str, Script); 8] = [
    ("leaving workers", lanes::leave_during_pops),
    ("late lane", lanes::delay_lane),
    ("frozen relaying node", lanes::freeze_relaying_node),
    ("lost serving node", failover::lose_serving_node),
    (
        "lost serving node in a deferral",
        failover::lose_in_deferral,
    ),
    ("leadership transfer", messages::transfer_leadership),
    ("lost publisher", messages::lose_publisher),
    ("dead shard", lanes::kill_shard),
];

/// Two shards, of which one relays to the other.
pub(super) struct Route {
    /// The serving shard, its nodes and one of its tags.
    pub(super) shard: GroupId,
    pub(super) serving: Vec<NodeId>,
    pub(super) tag: String,
    relaying: Vec<NodeId>,
    local_tag: String,
}

/// The run `relay`.
pub(super) fn all(run: &mut Sharded) -> Result<(), Failure> {
    prepare(run)?;
    grow(run, 2)?;
    run.settle()?;
    if run.is_upgrade_held {
        run.finish_upgrade()?;
    }
    let mut scripts = SCRIPTS;
    run.rng.shuffle(&mut scripts);
    for script in scripts {
        run.settle()?;
        let route = Route::draw(run).expect("both halves have tags");
        play(run, &route, script)?;
    }
    run.settle()?;
    hops::cancel_in_suspension(run)
}

/// Plays one script in a cluster at rest, unless its elections are too slow for the promises.
pub(super) fn one(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let cluster = &run.world.cluster;
    if cluster.setup().knobs.timing.election_max > Timing::default().election_max {
        return Ok(());
    }
    cluster.network().set_profile(NetProfile::CALM);
    for node in cluster.nodes() {
        node.disk().set_speed(DiskSpeed::FAST);
    }
    play(run, route, *run.rng.pick(&SCRIPTS))
}

fn play(run: &mut Sharded, route: &Route, (name, script): (&str, Script)) -> Result<(), Failure> {
    tracing::warn!(name, relaying = ?route.relaying, serving = ?route.serving, "script");
    // A link that needs seconds for a large job would be a second fault.
    run.world.cluster.network().widen_windows();
    route.await_service(run)?;
    run.board.count(&format!("scripts: {name}"));
    script(run, route).map_err(|failure| match failure {
        Failure::Demand(problem) => Failure::Demand(format!("{name}: {problem}")),
        other => other,
    })
}

impl Route {
    /// `None` unless two shards have tags.
    pub(super) fn draw(run: &Sharded) -> Option<Self> {
        let mut shards = run.shards();
        shards.retain(|shard| last_tag(run, *shard).is_some());
        run.rng.shuffle(&mut shards);
        Self::between(run, *shards.first()?, *shards.get(1)?)
    }

    /// From shard 0 to its first child.
    fn to_child(run: &Sharded) -> Self {
        Self::between(run, FIRST_SHARD, run.shards()[1]).expect("both halves have tags")
    }

    fn between(run: &Sharded, from: GroupId, shard: GroupId) -> Option<Self> {
        Some(Self {
            shard,
            serving: run.members(shard),
            tag: last_tag(run, shard)?,
            relaying: run.members(from),
            local_tag: last_tag(run, from)?,
        })
    }

    /// Waits until each relaying node has relayed a write.
    fn await_service(&self, run: &mut Sharded) -> Result<(), Failure> {
        for node in &self.relaying {
            run.wait(|run| {
                let answer = call(run, *node, format!("SET {} v", self.tag))?;
                Ok(answer.map_err(|cause| format!("node {node} does not relay: {cause:?}")))
            })?;
        }
        Ok(())
    }

    fn new_key(&self, run: &Sharded) -> String {
        run.board.new_key("relay", &self.tag)
    }
}

fn last_tag(run: &Sharded, shard: GroupId) -> Option<String> {
    let slots = &run.groups.map()?.shards[&shard].slots;
    run.board
        .tags
        .iter()
        .rfind(|tag| slots.contains(&slot(tag)))
        .cloned()
}

fn leader(run: &mut Sharded, nodes: &[NodeId]) -> Result<NodeId, Failure> {
    run.wait(|run| {
        let mut statuses = run.world.cluster.statuses().into_values();
        let leading = statuses.find(|own| own.role == Role::Leader && nodes.contains(&own.node));
        Ok(leading
            .map(|own| own.node)
            .ok_or_else(|| format!("none of {nodes:?} leads")))
    })
}

/// Cuts the routes in one direction.
fn cut(run: &Sharded, from: &[NodeId], to: &[NodeId], cut: Cut) {
    for from in from {
        for to in to.iter().filter(|to| *to != from) {
            run.world
                .cluster
                .network()
                .cut(Host::Node(*from), Host::Node(*to), cut);
        }
    }
}

/// Counts such commands in the committed entries of `shard`, from `first` on.
fn count_logged(
    run: &Sharded,
    shard: GroupId,
    first: LogIndex,
    is_such: &dyn Fn(&CommandRef<'_>) -> bool,
) -> usize {
    let sub_batches = logged(run, shard, first);
    sub_batches
        .iter()
        .map(|own| own.commands().flatten().filter(is_such).count())
        .sum()
}

/// The sub-batches in the committed entries of `shard`, from `first` on.
fn logged(run: &Sharded, shard: GroupId, first: LogIndex) -> Vec<SubBatch> {
    let entries = run.world.committed_in(shard).iter().rev();
    let entries: Vec<_> = entries
        .take_while(|entry| entry.position.index >= first)
        .filter_map(|entry| match &entry.payload {
            InspectedPayload::Normal(bytes) => Entry::decode(bytes).ok(),
            _ => None,
        })
        .collect();
    entries
        .into_iter()
        .rev()
        .flat_map(|entry| entry.sub_batches)
        .collect()
}

/// Sends a pipeline on a new connection.
fn send(run: &Sharded, node: NodeId, lines: Vec<String>) -> Receiver<Vec<Answer>> {
    let mut router = run.router("relay", REPLY_TIME_MAX);
    run.world
        .cluster
        .spawn_client(async move { router.pipeline(node, &lines).await })
}

pub(super) fn call(run: &mut Sharded, node: NodeId, line: String) -> Result<Answer, Failure> {
    Ok(run
        .receive("a command", &send(run, node, vec![line]))?
        .remove(0))
}

/// An answer as text. The zeros that fill a large job are given as their number.
fn shown(answer: &Answer) -> String {
    fn text(reply: &Reply) -> String {
        match reply {
            Reply::Simple(text) | Reply::Error(text) => String::from_utf8_lossy(text).into(),
            Reply::Integer(number) => number.to_string(),
            Reply::Bulk(bytes) => {
                let zeros = bytes.iter().take_while(|byte| **byte == b'0').count();
                let rest = bytes[zeros..].escape_ascii();
                if zeros == 0 {
                    rest.to_string()
                } else {
                    format!("{zeros}+{rest}")
                }
            }
            Reply::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
            Reply::Null => "null".to_owned(),
            other => format!("{other:?}"),
        }
    }
    answer
        .as_ref()
        .map_or_else(|cause| format!("{cause:?}"), text)
}
