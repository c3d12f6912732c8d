//! Reads without a round, while a cluster of one gains and loses members.

use std::time::Duration;

use kelp_raft::MemberChange;
use kelp_state::{LogIndex, NodeId};

use super::asking::{Answer, ask};
use super::reads::{cut_clients, heal_clients};
use super::{Scenario, demand, isolate, leads, members, reconnect, seen, staged};
use crate::sim::world::World;
use crate::sim::{Cut, Failure, NetProfile};

/// Two nodes join, replace the first one as leader and leave again. The first one reads throughout.
pub(super) const GROWS_AND_SHRINKS: Scenario = Scenario {
    name: "sole-voter",
    about: "the only voter must stop reading without a round before another node can lead",
    prepare: |plan| {
        plan.knobs.nodes = 1;
        plan.profile = NetProfile::CALM;
    },
    script: grow_and_shrink,
};

const FIRST: NodeId = NodeId::new(1);

/// Time for one stage of the script, which may include a snapshot or an election.
const STAGE_MILLIS_MAX: u32 = 30_000;

/// The reads at the first node. A node may acknowledge whatever it has applied, so each read must
/// see everything that any node had applied when it began.
#[derive(Default)]
struct Reader {
    /// The index that a read must see, and the one that it saw if it needed no round.
    open: Vec<(Option<LogIndex>, Answer<Option<LogIndex>>)>,
    served_count: u64,
}

fn grow_and_shrink(world: &mut World) -> Result<(), Failure> {
    world.cluster.enable_joins();
    let mut reader = Reader::default();
    reader.demand_reads_alone(world)?;
    for count in [2, 3] {
        members::add(world, FIRST);
        reader.read_until(world, "a new voter", |world, _| {
            world.cluster.ids().len() == count && world.cluster.is_settled()
        })?;
    }

    // With entries in flight, a node that has replicated uses rounds anyway.
    cut_clients(world, &[FIRST]);
    reader.read_until(world, "an idle cluster", |world, millis| {
        let first = seen(world, FIRST);
        millis > 1_000
            && first.is_some_and(|first| first.applied == first.last.map(|last| last.index))
    })?;
    isolate(world, FIRST, Cut::Silent);
    reader.read_until(world, "entries of another leader", |world, _| {
        newest_applied(world) > seen(world, FIRST).and_then(|first| first.applied)
    })?;
    reader.read_until(world, "more reads", |_, millis| millis > 100)?;
    reconnect(world, FIRST);
    heal_clients(world, &[FIRST]);

    for node in world.cluster.others(FIRST) {
        reader.read_until(world, "a removed node", |world, millis| {
            // A leader first transfers leadership, and its successor removes it.
            if let Some(leader) = world.cluster.leader().filter(|_| millis % 500 == 0) {
                let change = MemberChange::Remove { node, force: false };
                world
                    .cluster
                    .change_members(leader, change, Duration::from_secs(10));
            }
            !world.cluster.has(node)
        })?;
    }
    reader.read_until(world, "the first node as leader", |world, _| {
        leads(world, FIRST)
    })?;
    reader.demand_reads_alone(world)
}

impl Reader {
    fn demand_reads_alone(&mut self, world: &mut World) -> Result<(), Failure> {
        let before = self.served_count;
        cut_clients(world, &[FIRST]);
        self.read_until(world, "more reads", |_, millis| millis > 1_000)?;
        heal_clients(world, &[FIRST]);
        demand(self.served_count > before, || {
            "the only voter needs a round for every read".to_owned()
        })
    }

    /// Starts a read every millisecond until `is_reached`, which also gets the milliseconds so far.
    fn read_until(
        &mut self,
        world: &mut World,
        situation: &str,
        is_reached: impl Fn(&World, u32) -> bool,
    ) -> Result<(), Failure> {
        for millis in 0..STAGE_MILLIS_MAX {
            if is_reached(world, millis) {
                return Ok(());
            }
            let answer = ask(world, FIRST, |inside| async move {
                let view = inside.raft.view_alone();
                if view.is_none() {
                    inside
                        .raft
                        .read_index(Duration::from_millis(100))
                        .await
                        .ok()?;
                }
                view?.applied().ok()?
            });
            self.open.push((newest_applied(world), answer));
            world.pass(Duration::from_millis(1))?;
            self.verify()?;
        }
        staged(false, situation)
    }

    fn verify(&mut self) -> Result<(), Failure> {
        for (needed, answer) in std::mem::take(&mut self.open) {
            match answer.take() {
                None => self.open.push((needed, answer)),
                Some(None) => {}
                Some(read) => {
                    self.served_count += 1;
                    demand(read >= needed, || {
                        format!("a read without a round saw {read:?} after {needed:?} was applied")
                    })?;
                }
            }
        }
        Ok(())
    }
}

fn newest_applied(world: &World) -> Option<LogIndex> {
    let nodes = world.cluster.ids().into_iter();
    nodes.filter_map(|node| seen(world, node)?.applied).max()
}
