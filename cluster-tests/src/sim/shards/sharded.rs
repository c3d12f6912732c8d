//! A world with shards: what follows each of its ticks, and how scripts wait.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use kelp_history::Call;
use kelp_raft::RaftStatus;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId};

use super::board::Board;
use super::faults::Faults;
use super::groups::Groups;
use super::loads::Load;
use super::router::Router;
use super::scripts::SECOND;
use super::{pipelines, upgrade};
use crate::sim::backups::Schedule;
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{Failure, Report, SimRng, Trace, lock, logs};

/// The limit of each wait: several of the longest faults in a row.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(90);

pub(super) struct Sharded {
    pub(super) world: World,
    pub(super) groups: Groups,
    pub(super) faults: Faults,
    pub(super) board: Arc<Board>,
    pub(super) rng: SimRng,
    pub(super) loads: Vec<Load>,
    /// The result of the client with pipelines, while it runs.
    pub(super) pipelines: Option<Receiver<Result<(), String>>>,
    /// Whether a shard may be at the feature version of the last release.
    pub(super) is_upgrade_held: bool,
}

impl Sharded {
    /// Starts the nodes of shard 0.
    pub(super) fn new(
        plan: &Plan,
        trace: &Trace,
        tag_count: usize,
        schedule: Option<Schedule>,
    ) -> Self {
        let rng = SimRng::new(plan.seed);
        // A process has one subscriber, and this run needs the one with a listener.
        let mut world = World::new(
            Plan {
                log: None,
                ..plan.clone()
            },
            trace.clone(),
        );
        let cluster = &world.cluster;
        let faults = Faults::new(plan, rng.fork("aimed faults"));
        logs::subscribe(plan.log, Some(faults.listener()), cluster.clock().clone())
            .expect("a process has one run");
        *lock(&cluster.setup().backups) = schedule;
        if plan.knobs.holds_upgrade {
            for node in world.cluster.ids() {
                world.cluster.node_mut(node).install(upgrade::OLD);
            }
        }
        world.start();
        Self {
            board: Arc::new(Board::new(&world, tag_count)),
            world,
            groups: Groups::default(),
            faults,
            rng: rng.fork("script"),
            loads: Vec::new(),
            pipelines: None,
            is_upgrade_held: plan.knobs.holds_upgrade,
        }
    }

    /// A client with the random stream `name`.
    pub(super) fn router(&self, name: &str, time_limit: Duration) -> Router {
        Router::new(&self.board, self.rng.fork(name), time_limit)
    }

    pub(super) fn start_pipelines(&mut self) {
        let (writer, observer) = (
            self.router("pipelines", 4 * SECOND),
            self.router("observer", SECOND),
        );
        let task = pipelines::run(writer, observer, self.world.plan.knobs.resp_order);
        self.pipelines = Some(self.world.cluster.spawn_client(task));
    }

    /// The shards of the newest map.
    pub(super) fn shards(&self) -> Vec<GroupId> {
        self.groups.map().map_or(vec![FIRST_SHARD], |map| {
            map.shards.keys().copied().collect()
        })
    }

    /// The members of one of them.
    pub(super) fn members(&self, shard: GroupId) -> Vec<NodeId> {
        match self.groups.map() {
            Some(map) => map.shards[&shard].members.keys().copied().collect(),
            None => self.world.cluster.setup().nodes().collect(),
        }
    }

    pub(super) fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        self.pass_while(time, |_| true)
    }

    pub(super) fn pass_while(
        &mut self,
        time_max: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        let until = self.world.cluster.now() + time_max;
        while self.world.cluster.now() < until && holds(self) {
            self.tick()?;
        }
        Ok(())
    }

    /// Runs for a random time up to `time_max`.
    pub(super) fn pass_up_to(&mut self, time_max: Duration) -> Result<(), Failure> {
        self.pass(self.rng.duration(Duration::ZERO, time_max))
    }

    /// Runs until `find` succeeds. Its last error says what is missing.
    pub(super) fn wait<T>(
        &mut self,
        mut find: impl FnMut(&mut Self) -> Result<Result<T, String>, Failure>,
    ) -> Result<T, Failure> {
        let until = self.world.cluster.now() + WAIT_MAX;
        loop {
            match find(self)? {
                Ok(found) => return Ok(found),
                Err(lack) if self.world.cluster.now() >= until => {
                    return Err(Failure::Demand(format!("after {WAIT_MAX:?}: {lack}")));
                }
                Err(_) => self.tick()?,
            }
        }
    }

    /// Runs until `holds`.
    pub(super) fn until(
        &mut self,
        lack: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        self.wait(|run| Ok(holds(run).then_some(()).ok_or_else(|| lack.to_owned())))
    }

    /// Runs until `task` has ended on the machine of the clients.
    pub(super) fn complete<T: Send + 'static>(
        &mut self,
        name: &str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        self.receive(name, &self.world.cluster.spawn_client(task))
    }

    /// Runs until a task has sent its result.
    pub(super) fn receive<T>(&mut self, name: &str, receiver: &Receiver<T>) -> Result<T, Failure> {
        self.wait(|_| Ok(receiver.try_recv().map_err(|_| format!("no end of {name}"))))
    }

    pub(super) fn report(&self) -> Report {
        let count = |has: fn(&Call) -> bool| {
            self.board
                .history
                .with_calls(|calls| calls.iter().map(|call| u64::from(has(call))).sum())
        };
        let report = self.world.report();
        let mut counters = report.counters;
        counters.extend(self.board.notes().counters.clone());
        counters.insert(
            "splits committed".to_owned(),
            self.shards().len() as u64 - 1,
        );
        counters.insert(
            "splits aborted".to_owned(),
            self.groups.aborted.len() as u64,
        );
        Report {
            nodes: u16::try_from(self.world.cluster.ids().len()).expect("each node has an id"),
            operations: [
                count(|_| true),
                count(|call| call.reply().is_some()),
                count(Call::has_failed),
                count(Call::is_open),
            ],
            faults: self.faults.by_kind.clone(),
            facts: self.faults.by_step.clone(),
            counters,
            ..report
        }
    }

    fn tick(&mut self) -> Result<(), Failure> {
        self.board.notes().nodes = self.world.cluster.ids();
        self.world.tick()?;
        if let Some((node, exit)) = self
            .world
            .cluster
            .ended()
            .iter()
            .find(|(_, exit)| !exit.removed)
        {
            return Err(Failure::Demand(format!(
                "node {node} has exited: {}",
                exit.reason
            )));
        }
        self.groups.check(&self.world.cluster)?;
        let observations = std::mem::take(&mut self.board.notes().observations);
        for observation in observations {
            self.groups.verify(observation)?;
        }
        self.start_new_nodes();
        self.faults.step(&mut self.world.cluster, &self.groups);
        self.inform_loads();
        Ok(())
    }

    /// Starts the nodes that were planned or added, as an operator would.
    fn start_new_nodes(&mut self) {
        let Some(map) = self.groups.map() else {
            return;
        };
        for (shard, node, _) in map.nodes() {
            if self.world.cluster.has(node) || self.world.cluster.departed().contains(&node) {
                continue;
            }
            let parent = map.parent_of(shard);
            // The map also has nodes that got an id, and whose addition then failed.
            let has_added = |status: &RaftStatus| {
                status.members.contains_key(&node) && status.members_since <= status.committed
            };
            if parent.is_some() || self.world.cluster.statuses().values().any(has_added) {
                let mut seeds = [
                    self.members(FIRST_SHARD),
                    self.members(parent.unwrap_or(shard)),
                ]
                .concat();
                seeds.retain(|seed| *seed < node);
                self.world.cluster.join(node, seeds);
            }
        }
    }
}
