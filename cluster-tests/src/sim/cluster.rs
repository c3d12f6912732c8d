//! A simulated cluster: machines, network, time, and a supervisor that restarts exited nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kelp_raft::{MemberChange, RaftStatus, Role};
use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;

use tracing::Level;

use super::clock::WorldClock;
use super::disk::{
    Damage, DamageBudget, DamageMode, DamageTarget, FileClass, SimDisk, VolumeSnapshot,
};
use super::machine::Machine;
use super::net::{Death, Network};
use super::node::{Exit, SimNode};
use super::setup::{Knobs, Setup};
use super::{SimRng, Trace};

/// Range of the delay before the supervisor restarts an exited node.
const RESTART_PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));

/// Interval of the check for new members without a machine; a multiple of every tick length.
const MEMBER_POLL_NANOS: u64 = 20_000_000;

/// The machines of a simulation.
pub(crate) struct Cluster {
    clock: WorldClock,
    network: Network,
    setup: Arc<Setup>,
    nodes: BTreeMap<NodeId, SimNode>,
    clients: Machine,
    /// Nodes that were removed and have ended.
    departed: BTreeSet<NodeId>,
    /// Whether new members are started automatically.
    joins_enabled: bool,
    /// Scheduled restarts.
    restarts: BTreeMap<NodeId, Monotonic>,
    ended: Vec<(NodeId, Exit)>,
    budget: DamageBudget,
    /// Nodes whose disks were damaged since the last `take_damaged`.
    newly_damaged: Vec<NodeId>,
    /// Each pending membership change holds a clone.
    changes: Arc<()>,
    rng: SimRng,
    trace: Trace,
}

impl Cluster {
    /// The machines, all of them off, with empty disks. Nodes print log lines of at least `log`.
    pub(crate) fn new(knobs: Knobs, log: Option<Level>, rng: &SimRng, trace: Trace) -> Self {
        let clock = WorldClock::new();
        clock.set_os_clock();
        if log.is_some() {
            // A second cluster in the process reuses the subscriber of the first.
            let _ = super::logs::subscribe(log, None, clock.clone());
        }
        let network = Network::new(rng.fork("network"), trace.clone());
        let setup = Arc::new(Setup::new(knobs, &rng.fork("setup")));
        let node = |id: NodeId| {
            let rng = rng.fork(&format!("node {id}"));
            (id, new_node(id, &setup, &clock, &trace, rng))
        };
        Self {
            nodes: setup.nodes().map(node).collect(),
            clients: Machine::new(&clock, 0),
            clock,
            network,
            departed: BTreeSet::new(),
            joins_enabled: false,
            restarts: BTreeMap::new(),
            ended: Vec::new(),
            budget: DamageBudget::new(DamageMode::Recover, setup.nodes()),
            newly_damaged: Vec::new(),
            changes: Arc::default(),
            setup,
            rng: rng.fork("supervisor"),
            trace,
        }
    }

    /// The time of the world.
    pub(crate) fn clock(&self) -> &WorldClock {
        &self.clock
    }

    /// Now, in the time of the world.
    pub(crate) fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    /// The network between all machines.
    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    /// The configuration shared by all nodes.
    pub(crate) fn setup(&self) -> &Setup {
        &self.setup
    }

    /// The trace of the simulation.
    pub(crate) fn trace(&self) -> &Trace {
        &self.trace
    }

    /// The machine of all clients.
    pub(crate) fn clients(&self) -> &Machine {
        &self.clients
    }

    /// Starts `task` on the machine of all clients. The receiver gets its result in a later tick.
    pub(crate) fn spawn_client<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> mpsc::Receiver<T> {
        let (sender, receiver) = mpsc::channel();
        self.clients
            .spawn(async move { drop(sender.send(task.await)) });
        receiver
    }

    /// All nodes, by id.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &SimNode> {
        self.nodes.values()
    }

    /// The ids of all nodes.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Whether there is such a node: one that was removed is gone once it has ended.
    pub(crate) fn has(&self, id: NodeId) -> bool {
        self.nodes.contains_key(&id)
    }

    /// The nodes that were removed and have ended.
    pub(crate) fn departed(&self) -> &BTreeSet<NodeId> {
        &self.departed
    }

    /// From now on, starts every newly added member, as an operator would.
    pub(crate) fn enable_joins(&mut self) {
        self.joins_enabled = true;
    }

    /// Requests a membership change from `leader` and ignores the result.
    pub(crate) fn change_members(&self, leader: NodeId, change: MemberChange, deadline: Duration) {
        let asked = Arc::clone(&self.changes);
        self.node(leader).spawn_inside(|inside| async move {
            drop(inside.raft.change_members(change, None, deadline).await);
            drop(asked);
        });
    }

    /// Whether the nodes are exactly the members, all are voters, and no change is pending.
    pub(crate) fn is_settled(&self) -> bool {
        if Arc::strong_count(&self.changes) > 1 {
            return false;
        }
        let statuses = self.statuses();
        let Some(status) = self.leader().and_then(|leader| statuses.get(&leader)) else {
            return false;
        };
        // The last entry of an abandoned change may be in a single log and affect only that node.
        let mut all = statuses.values();
        let agree =
            all.all(|own| !own.members_are_changing && own.members_since == status.members_since);
        let voters = status.members.iter().filter(|(_, member)| member.voter);
        agree
            && statuses.len() == self.nodes.len()
            && status.members_since <= status.committed
            && voters.map(|(node, _)| *node).eq(self.ids())
            && status.members.len() == self.nodes.len()
    }

    /// Creates and starts a node for each committed member that has none.
    fn start_new_members(&mut self) {
        let statuses = self.statuses();
        let Some(status) = self.leader().and_then(|leader| statuses.get(&leader)) else {
            return;
        };
        if status.members_since > status.committed {
            return;
        }
        let members = status.members.keys().copied();
        let is_new = |id: &NodeId| !self.has(*id) && !self.departed.contains(id);
        for id in members.filter(is_new).collect::<Vec<_>>() {
            self.join(id, Vec::new());
        }
    }

    /// Creates and starts a node, with the addresses of `seeds` or else of the first members.
    pub(crate) fn join(&mut self, id: NodeId, seeds: Vec<NodeId>) {
        let rng = self.rng.fork(&format!("recruit {id}"));
        let node = new_node(id, &self.setup, &self.clock, &self.trace, rng);
        self.nodes.insert(id, node.joining(seeds));
        self.start(id);
    }

    /// One node.
    ///
    /// # Panics
    /// When the cluster has none of this id.
    pub(crate) fn node(&self, id: NodeId) -> &SimNode {
        &self.nodes[&id]
    }

    /// Mutable access to one node.
    ///
    /// # Panics
    /// When the cluster has none of this id.
    pub(crate) fn node_mut(&mut self, id: NodeId) -> &mut SimNode {
        self.nodes.get_mut(&id).expect("only ids of nodes are used")
    }

    /// The disk of a node.
    pub(crate) fn disk(&self, id: NodeId) -> &SimDisk {
        self.node(id).disk()
    }

    /// Makes the disk of a node as fast as it is between faults.
    pub(crate) fn reset_disk_speed(&self, id: NodeId) {
        self.disk(id).set_speed(self.setup.knobs.disk_speed);
    }

    /// The ids of all nodes except `but`.
    pub(crate) fn others(&self, but: NodeId) -> Vec<NodeId> {
        self.nodes.keys().copied().filter(|id| *id != but).collect()
    }

    /// The highest id that a node has or had.
    pub(crate) fn newest_id(&self) -> Option<NodeId> {
        self.nodes.keys().chain(&self.departed).max().copied()
    }

    /// Writes to the trace what happens now in `part`.
    pub(crate) fn note(&self, part: &'static str, text: std::fmt::Arguments<'_>) {
        self.trace.note(self.now(), part, text);
    }

    /// The exits of the processes that ended by themselves so far.
    pub(crate) fn ended(&self) -> &[(NodeId, Exit)] {
        &self.ended
    }

    /// Those of one node.
    pub(crate) fn exits(&self, id: NodeId) -> impl Iterator<Item = &Exit> {
        let own = self.ended.iter().filter(move |(node, _)| *node == id);
        own.map(|(_, exit)| exit)
    }

    /// Starts the process of a node, unless there is one.
    pub(crate) fn start(&mut self, id: NodeId) {
        self.restarts.remove(&id);
        let node = self.nodes.get_mut(&id).expect("only ids of nodes are used");
        if !node.is_up() {
            node.start(&self.clock, &self.network);
            let starts = node.starts();
            self.note("node", format_args!("n{id} starts, boot {starts}"));
        }
    }

    /// Starts all nodes that have no process.
    pub(crate) fn start_all(&mut self) {
        for id in self.ids() {
            self.start(id);
        }
    }

    /// Kills a node's process or cuts its power. The node stays down until it is started.
    pub(crate) fn kill(&mut self, id: NodeId, death: Death) {
        self.restarts.remove(&id);
        self.note("node", format_args!("n{id} dies: {death:?}"));
        let network = self.network.clone();
        let node = self.node_mut(id);
        if node.is_up() {
            node.kill(&network, death);
        } else if death == Death::Power {
            node.cut_power();
        }
    }

    /// Ends a node's process as `death` does, and starts another in the same tick.
    pub(crate) fn restart(&mut self, id: NodeId, death: Death) {
        self.kill(id, death);
        self.start(id);
    }

    /// Kills the processes of these nodes or cuts their power, in this order.
    pub(crate) fn kill_all(&mut self, ids: &[NodeId], death: Death) {
        for id in ids {
            self.kill(*id, death);
        }
    }

    /// Removes the machine of a node that is off, for good.
    pub(crate) fn destroy(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.departed.insert(id);
    }

    /// Freezes or resumes the process of a node.
    pub(crate) fn freeze(&mut self, id: NodeId, frozen: bool) {
        self.note("node", format_args!("n{id} frozen: {frozen}"));
        self.node_mut(id).freeze(frozen);
    }

    /// Asks a node to end gracefully; the supervisor starts it again.
    pub(crate) fn stop(&mut self, id: NodeId, grace: Duration) {
        self.note("node", format_args!("n{id} is asked to stop"));
        self.node_mut(id).stop(grace);
    }

    /// Runs one tick: delivers messages, runs the machines, then the supervisor.
    pub(crate) fn tick(&mut self) {
        let tick = self.setup.knobs.tick;
        self.clock.advance(tick);
        self.clock.set_os_clock();
        let now = self.clock.monotonic();
        self.network.advance(now);
        self.clients.advance(tick);
        for node in self.nodes.values_mut() {
            node.advance(tick);
        }
        self.record_exits(now);
        self.nodes.retain(|id, _| !self.departed.contains(id));
        if self.joins_enabled && now.as_nanos().is_multiple_of(MEMBER_POLL_NANOS) {
            self.start_new_members();
        }
        let due = self.restarts.iter().filter(|(_, at)| **at <= now);
        let due: Vec<NodeId> = due.map(|(id, _)| *id).collect();
        for id in due {
            self.start(id);
        }
    }

    /// Records exited processes and schedules their restarts.
    fn record_exits(&mut self, now: Monotonic) {
        for (id, node) in &mut self.nodes {
            if node.is_restarting() {
                node.kill(&self.network, Death::Process);
                self.restarts.insert(*id, now);
            }
            let Some(exit) = node.take_exit(&self.network) else {
                continue;
            };
            self.trace
                .note(now, "node", format_args!("n{id} ended: {exit:?}"));
            if exit.removed {
                self.departed.insert(*id);
            } else if !exit.damaged {
                let pause = self.rng.duration(RESTART_PAUSE.0, RESTART_PAUSE.1);
                self.restarts.insert(*id, now + pause);
            }
            self.ended.push((*id, exit));
        }
    }

    /// Sets the damage limit. Call it before any damage is done.
    pub(crate) fn allow_damage(&mut self, mode: DamageMode) {
        self.budget = DamageBudget::new(mode, self.setup.nodes());
    }

    /// Whether the damage allows the cluster to halt. Its replies must still be correct.
    pub(crate) fn may_halt(&self) -> bool {
        self.budget.may_halt()
    }

    /// Corrupts a node's disk if the damage limit allows it. Returns whether it did.
    pub(crate) fn damage(&mut self, id: NodeId, damage: Damage, class: FileClass) -> bool {
        let (disk, target) = (self.node(id).disk(), DamageTarget::Class(class));
        let is_done = self.budget.allows(id) && disk.damage(damage, target).is_some();
        if is_done {
            self.lose(id);
        }
        is_done
    }

    /// Puts an empty disk into a node that is off.
    pub(crate) fn wipe(&mut self, id: NodeId) {
        let rng = self.rng.fork(&format!("empty disk of {id}"));
        let clock = Arc::new(self.clock.clone());
        let disk = SimDisk::new(id, rng, self.trace.clone(), clock);
        disk.set_speed(self.setup.knobs.disk_speed);
        self.node_mut(id).replace_disk(disk);
        self.lose(id);
    }

    /// Puts the disk of a node that is off back to what it held at a snapshot.
    pub(crate) fn roll_back(&mut self, id: NodeId, snapshot: &VolumeSnapshot) {
        let disk = self.node(id).disk().rolled_back(snapshot);
        self.node_mut(id).replace_disk(disk);
        self.lose(id);
    }

    /// Records that a node has lost data, so that it may stay down permanently.
    pub(crate) fn lose(&mut self, id: NodeId) {
        self.budget.record(id);
        self.newly_damaged.push(id);
    }

    /// The nodes whose disks were damaged since the last call.
    pub(crate) fn take_damaged(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.newly_damaged)
    }

    /// Whether a node's disk was damaged.
    pub(crate) fn is_damaged(&self, id: NodeId) -> bool {
        self.budget.is_damaged(id)
    }

    /// The Raft status of each serving node.
    pub(crate) fn statuses(&self) -> BTreeMap<NodeId, RaftStatus> {
        let status = |node: &SimNode| {
            let status = node.observe(|inside| inside.raft.status())?;
            Some((node.id(), status))
        };
        self.nodes.values().filter_map(status).collect()
    }

    /// Of the nodes that claim leadership, the one with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let statuses = self.statuses();
        let leaders = statuses
            .iter()
            .filter(|(_, status)| status.role == Role::Leader);
        leaders
            .max_by_key(|(_, status)| status.term)
            .map(|(id, _)| *id)
    }
}

/// A machine that was never started, with an empty disk.
fn new_node(
    id: NodeId,
    setup: &Arc<Setup>,
    clock: &WorldClock,
    trace: &Trace,
    rng: SimRng,
) -> SimNode {
    let disk_clock = Arc::new(clock.clone()) as Arc<dyn Clock>;
    let disk = SimDisk::new(id, rng.fork("disk"), trace.clone(), disk_clock);
    disk.set_speed(setup.knobs.disk_speed);
    SimNode::new(id, Arc::clone(setup), disk, rng)
}
