//! One simulated node across restarts: its disk, its process and its exit status.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Chain;
use kelp_admin::status_report::ReportedBackups;
use kelp_raft::Raft;
use kelp_seams::Clock;
use kelp_server::node::{
    Node, NodeNetwork, NodeOptions, RedisListener, ReplicaWatcher, StartError,
};
use kelp_server::replica::Replica;
use kelp_server::replica::features::SERVING_FEATURES;
use kelp_server::security::tls::PortTls;
use kelp_state::{KnownFeatures, NodeId};
use kelp_storage::{Database, OpenError, Seams};
use tokio::sync::{oneshot, watch};

use super::clock::WorldClock;
use super::disk::SimDisk;
use super::executor::SimExecutor;
use super::invariants::ShownClock;
use super::machine::Machine;
use super::net::{Death, Network};
use super::setup::{CLUSTER_PORT, Setup, address};
use super::{Host, SimRng, lock, lying_peer};

/// The name of the span in which the machine of a node runs.
pub(super) const SPAN: &str = "sim";

/// The internals of a running node that tests may inspect.
#[derive(Clone)]
pub(crate) struct Inside {
    /// The replica.
    pub(crate) raft: Raft,
    /// Its write path.
    pub(crate) replica: Arc<Replica>,
    /// The engine.
    pub(crate) database: Database,
    /// What it knows of the scheduled backups.
    pub(crate) backups: Arc<dyn Fn() -> Option<ReportedBackups> + Send + Sync>,
    /// Whether its start is counted.
    counted: watch::Receiver<bool>,
}

/// How a process ended by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exit {
    /// The exit message.
    pub(crate) reason: String,
    /// Whether its data is damaged, so that a restart would fail too.
    pub(crate) damaged: bool,
    /// Whether the scrub found the damage.
    pub(crate) scrubbed: bool,
    /// Whether it was removed from the cluster.
    pub(crate) removed: bool,
}

/// The state of a node's process.
#[derive(Clone)]
pub(crate) enum Phase {
    /// Its process was started and does not serve yet.
    Starting,
    /// It serves.
    Running(Inside),
    /// It has stopped in order to start again at once, as a node does that changes its shard.
    Restarting,
    /// Its process ended by itself.
    Ended(Exit),
}

struct Incarnation {
    machine: Machine,
    phase: Arc<Mutex<Phase>>,
    replica: Arc<Mutex<Option<Raft>>>,
    /// Asks for a graceful end within the given time.
    stop: Option<oneshot::Sender<Duration>>,
}

/// A node and its machine.
pub(crate) struct SimNode {
    id: NodeId,
    setup: Arc<Setup>,
    rng: SimRng,
    disk: SimDisk,
    incarnation: Option<Incarnation>,
    starts: u64,
    /// The feature versions that the installed binary supports.
    features: KnownFeatures,
    /// The one from which it serves.
    serves_from: u32,
    frozen: Option<Duration>,
    /// The wall clock offset, which survives restarts.
    skew_millis: i64,
    /// The number of machine reboots.
    machine_starts: u64,
    /// The nodes of its `--join`. Without any, it has the addresses of the first members.
    seeds: Vec<NodeId>,
}

impl SimNode {
    /// A node that was never started, with an empty disk.
    pub(crate) fn new(id: NodeId, setup: Arc<Setup>, disk: SimDisk, rng: SimRng) -> Self {
        Self {
            id,
            features: setup.knobs.features,
            serves_from: setup.knobs.serves_from,
            setup,
            rng,
            disk,
            incarnation: None,
            starts: 0,
            frozen: None,
            skew_millis: 0,
            machine_starts: 0,
            seeds: Vec::new(),
        }
    }

    /// Makes it start as with `--join` and the addresses of `seeds`.
    #[must_use]
    pub(crate) fn joining(self, seeds: Vec<NodeId>) -> Self {
        Self { seeds, ..self }
    }

    /// Its identity.
    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    /// The disk as it is now.
    pub(crate) fn disk(&self) -> &SimDisk {
        &self.disk
    }

    /// How often its process was started.
    pub(crate) fn starts(&self) -> u64 {
        self.starts
    }

    /// Whether it has a process.
    pub(crate) fn is_up(&self) -> bool {
        self.incarnation.is_some()
    }

    /// Whether its process has started, and has neither ended nor been asked to.
    pub(crate) fn is_serving(&self) -> bool {
        let is_running = |process: &Incarnation| {
            process.stop.is_some() && matches!(*lock(&process.phase), Phase::Running(_))
        };
        self.incarnation.as_ref().is_some_and(is_running)
    }

    /// Whether its process is frozen.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    /// The state of its process, if it has one.
    pub(crate) fn phase(&self) -> Option<Phase> {
        self.incarnation
            .as_ref()
            .map(|incarnation| lock(&incarnation.phase).clone())
    }

    /// The offset of its wall clock, which may be negative.
    pub(crate) fn skew_millis(&self) -> i64 {
        self.skew_millis
    }

    /// Sets the offset of its wall clock, for this and later processes.
    pub(crate) fn skew(&mut self, millis: i64) {
        self.skew_millis = millis;
        if let Some(incarnation) = &self.incarnation {
            incarnation.machine.clock().skew(millis);
        }
    }

    /// A reading of its replicated clock; `None` without a replica.
    pub(crate) fn shown_clock(&self) -> Option<ShownClock> {
        Some(ShownClock {
            node: self.id,
            incarnation: self.starts,
            machine: self.incarnation.as_ref()?.machine.clock().machine_boot(),
            clock: self.replica()?.known_stamp(),
        })
    }

    /// Its internals; `None` unless it serves.
    pub(crate) fn inside(&self) -> Option<Inside> {
        let phase = lock(&self.incarnation.as_ref()?.phase);
        match &*phase {
            Phase::Running(inside) => Some(inside.clone()),
            _ => None,
        }
    }

    /// Its boot number; `None` until it serves and has counted this boot.
    pub(crate) fn boot(&self) -> Option<u64> {
        let phase = lock(&self.incarnation.as_ref()?.phase);
        match &*phase {
            Phase::Running(inside) if *inside.counted.borrow() => {
                Some(inside.database.boot().get())
            }
            _ => None,
        }
    }

    /// Its replica, once created. The replica runs before the node serves.
    pub(crate) fn replica(&self) -> Option<Raft> {
        lock(&self.incarnation.as_ref()?.replica).clone()
    }

    /// Inspects the node from within its runtime; `None` unless it serves.
    pub(crate) fn observe<T>(&self, observe: impl FnOnce(&Inside) -> T) -> Option<T> {
        let incarnation = self.incarnation.as_ref()?;
        let phase = lock(&incarnation.phase);
        let Phase::Running(inside) = &*phase else {
            return None;
        };
        Some(incarnation.machine.inside(|| observe(inside)))
    }

    /// Spawns a task with the node's internals. Nothing happens unless it serves.
    pub(crate) fn spawn_inside<F>(&self, task: impl FnOnce(Inside) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let (Some(incarnation), Some(inside)) = (&self.incarnation, self.inside()) {
            incarnation.machine.spawn(task(inside));
        }
    }

    /// Asks the node to hand its leadership to `to`, without waiting. It may refuse.
    pub(crate) fn transfer_leader(&self, to: NodeId) {
        self.spawn_inside(|inside| async move { drop(inside.raft.transfer_leader(to).await) });
    }

    /// Starts its process; nothing happens while there is one.
    pub(crate) fn start(&mut self, world: &WorldClock, network: &Network) {
        if self.incarnation.is_some() {
            return;
        }
        self.starts += 1;
        self.frozen = None;
        let rng = self.rng.fork(&format!("life {}", self.starts));
        let machine = Machine::new(world, self.setup.drift_ppm(self.id));
        let clock = Arc::clone(machine.clock());
        clock.skew(self.skew_millis);
        clock.set_machine_start(self.machine_starts);
        let executor = SimExecutor::new(
            machine.handle().clone(),
            Arc::clone(&clock),
            self.disk.clone(),
            rng.fork("executor"),
        );
        let seams = Seams {
            vfs: Arc::new(self.disk.clone()),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            rng: Arc::new(rng.fork("node")),
            executor: Arc::new(executor),
        };
        let replica = Arc::new(Mutex::new(None));
        let shown = Arc::clone(&replica);
        let watcher: ReplicaWatcher =
            Arc::new(move |raft: &Raft| *lock(&shown) = Some(raft.clone()));
        let host = Host::Node(self.id);
        let network = NodeNetwork {
            transport: network.transport(host),
            mesh: (!self.setup.knobs.wire)
                .then(|| lying_peer::wrap(network.mesh(self.id), self.id, &clock)),
            watcher: Some(watcher),
        };
        let mut options = NodeOptions {
            features: self.features,
            serves_from: self.serves_from,
            ..self.setup.options(self.id, clock)
        };
        if !self.seeds.is_empty() {
            let peer = |seed: &NodeId| self.setup.peer_address(*seed).to_string();
            // The mesh cannot ask who is at an address, so there the node gets the ids too.
            let known = self.seeds.iter().filter(|_| !self.setup.knobs.wire);
            options.members = known
                .map(|seed| (*seed, self.setup.learner(*seed)))
                .collect();
            options.seeds = self.seeds.iter().map(peer).collect();
            options.advertised = Some(self.setup.learner(self.id));
        }
        let phase = Arc::new(Mutex::new(Phase::Starting));
        let (stop, stopped) = oneshot::channel();
        let schedule = lock(&self.setup.backups).clone();
        options.backups = schedule.map(|own| own.of_node(options.cluster, self.id, &seams));
        machine.spawn(run_node(
            options,
            seams,
            network,
            self.setup.knobs.sharded,
            Arc::clone(&phase),
            stopped,
        ));
        self.incarnation = Some(Incarnation {
            machine,
            phase,
            replica,
            stop: Some(stop),
        });
    }

    /// Ends its process as `death` does, at once.
    pub(crate) fn kill(&mut self, network: &Network, death: Death) {
        let Some(incarnation) = self.incarnation.take() else {
            return;
        };
        let disk = match death {
            Death::Process => self.disk.killed(),
            Death::Power => {
                self.machine_starts += 1;
                self.disk.power_cut()
            }
        };
        network.unplug(Host::Node(self.id), death);
        *lock(&incarnation.phase) = Phase::Starting;
        *lock(&incarnation.replica) = None;
        drop(incarnation);
        self.disk = disk;
        self.frozen = None;
    }

    /// Takes the power from a machine without a process.
    pub(crate) fn cut_power(&mut self) {
        if self.incarnation.is_none() {
            self.machine_starts += 1;
            self.disk = self.disk.power_cut();
        }
    }

    /// Simulates installing another binary, which takes effect at the next start.
    pub(crate) fn install(&mut self, known: KnownFeatures) {
        self.features = known;
        self.serves_from = SERVING_FEATURES;
    }

    /// Puts another disk into a machine without a process.
    pub(crate) fn replace_disk(&mut self, disk: SimDisk) {
        if self.incarnation.is_none() {
            self.disk = disk;
        }
    }

    /// Asks its process to end gracefully within `grace`.
    pub(crate) fn stop(&mut self, grace: Duration) {
        let stop = self
            .incarnation
            .as_mut()
            .and_then(|incarnation| incarnation.stop.take());
        if let Some(stop) = stop {
            // A process that has ended needs no request.
            let _ = stop.send(grace);
        }
    }

    /// Freezes or resumes its process. Timers fire late after a freeze.
    pub(crate) fn freeze(&mut self, frozen: bool) {
        if frozen {
            if self.incarnation.is_some() {
                self.frozen.get_or_insert_default();
            }
        } else if let (Some(gap), Some(incarnation)) = (self.frozen.take(), &mut self.incarnation) {
            incarnation.machine.leap(gap);
        }
    }

    /// Runs the node for one tick.
    pub(crate) fn advance(&mut self, tick: Duration) {
        let Some(incarnation) = &mut self.incarnation else {
            return;
        };
        if let Some(gap) = &mut self.frozen {
            *gap += tick;
            return;
        }
        let id = self.id.get();
        let machine = &mut incarnation.machine;
        tracing::error_span!(SPAN, node = u64::from(id)).in_scope(|| machine.advance(tick));
    }

    /// Whether it has stopped in order to start again at once.
    pub(crate) fn is_restarting(&self) -> bool {
        let asks = |process: &Incarnation| matches!(*lock(&process.phase), Phase::Restarting);
        self.incarnation.as_ref().is_some_and(asks)
    }

    /// If its process has exited, cleans it up and returns the exit status.
    pub(crate) fn take_exit(&mut self, network: &Network) -> Option<Exit> {
        let phase = lock(&self.incarnation.as_ref()?.phase);
        let Phase::Ended(exit) = &*phase else {
            return None;
        };
        let exit = exit.clone();
        drop(phase);
        self.kill(network, Death::Process);
        Some(exit)
    }
}

/// The main task of a node process.
async fn run_node(
    mut options: NodeOptions,
    seams: Seams,
    network: NodeNetwork,
    has_cluster_port: bool,
    phase: Arc<Mutex<Phase>>,
    stopped: oneshot::Receiver<Duration>,
) {
    if has_cluster_port {
        let listener = network
            .transport
            .listen(address(options.node, CLUSTER_PORT))
            .await;
        let port =
            listener.and_then(|port| RedisListener::cluster_mode(port, PortTls::plaintext()));
        options.resp_cluster = Some(port.expect("the ports of a new process are free"));
    }
    let node = match Node::start(options, seams, network).await {
        Ok(node) => node,
        Err(error) => {
            *lock(&phase) = Phase::Ended(exit_of(&error));
            return;
        }
    };
    *lock(&phase) = Phase::Running(Inside {
        raft: node.raft().clone(),
        replica: node.replica(),
        database: node.database().clone(),
        backups: node.backup_reports(),
        counted: node.takes_part(),
    });
    let ended = tokio::select! {
        biased;
        end = node.ended() => Err(end),
        grace = stopped => Ok(grace),
    };
    let damaged = node.damage().is_some();
    let removed = node.refusal().is_some();
    let scrubbed = node.database().metrics().scrub_damages > 0;
    let reason = match ended {
        Err(end) if end.is_restart => {
            node.stop(Duration::ZERO).await;
            *lock(&phase) = Phase::Restarting;
            return;
        }
        Err(end) => end.reason,
        Ok(Err(_)) => return,
        Ok(Ok(grace)) => {
            node.stop(grace).await;
            "stopped".to_owned()
        }
    };
    *lock(&phase) = Phase::Ended(Exit {
        reason,
        damaged,
        scrubbed,
        removed,
    });
}

fn exit_of(error: &StartError) -> Exit {
    let causes: Vec<String> = Chain::new(error).map(ToString::to_string).collect();
    let damaged = matches!(
        error,
        StartError::Directory(OpenError::Corruption(_) | OpenError::Quarantined { .. })
    );
    Exit {
        reason: causes.join(": "),
        damaged,
        scrubbed: false,
        removed: false,
    }
}
