//! A test group with restarts, partitions and power loss.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{Clock, MachineBoot, Rng, SeededRng};
use kelp_state::testing::{KNOWN_FEATURES, id};
use kelp_state::{
    ChainHash, EntryOutcome, KnownFeatures, LogIndex, Member, NodeId, Operation, SubBatch,
    SubBatchOutcome,
};
use kelp_storage::testing::{FaultFs, MemFs};
use kelp_storage::{Database, DatabaseOptions, Direction, Seams};
use tokio::time::Instant;

use super::pumps::Pumps;
use super::{
    LocalNetwork, Part, Recorder, VirtualClock, attempt, eventually, member, propose, put,
    raft_options, stepping, sub_batch, until, within_timeout,
};
use crate::applier::observer::ApplyObserver;
use crate::base::timing::Timing;
use crate::replica::options::{FixedOptions, RaftOptions, RaftParts};
use crate::replica::{Proposal, Raft, RaftStatus, Role};
use crate::snapshot::retention::LogRetention;

/// How long the tasks of a dead process may take to end, in virtual time.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The id under which the tests' client numbers its sub-batches.
const CLIENT: u16 = 1;

pub(crate) struct ClusterOptions {
    pub(crate) node_count: u16,
    pub(crate) seed: u64,
    pub(crate) fixed: FixedOptions,
    pub(crate) retention: LogRetention,
    pub(crate) database: DatabaseOptions,
    /// The feature versions that each node supports.
    pub(crate) features: KnownFeatures,
}

impl ClusterOptions {
    pub(crate) fn new(node_count: u16) -> Self {
        Self {
            node_count,
            seed: 1,
            fixed: FixedOptions::default(),
            retention: LogRetention::default(),
            database: DatabaseOptions::for_tests(),
            features: KNOWN_FEATURES,
        }
    }
}

/// A running node.
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) clock: Arc<VirtualClock>,
    pub(crate) observer: Arc<Recorder>,
    pub(crate) disk: MemFs,
    /// Makes operations of the disk fail.
    pub(crate) faults: FaultFs,
    pub(crate) database: Database,
}

/// A group of replicas in one process.
pub(crate) struct Cluster {
    pub(crate) network: LocalNetwork,
    nodes: BTreeMap<NodeId, Node>,
    /// The disks of nodes that are down.
    disks: BTreeMap<NodeId, MemFs>,
    options: ClusterOptions,
    start: Instant,
    /// By how much the wall clocks of machines are wrong.
    skews: BTreeMap<NodeId, i64>,
    /// How often each machine has rebooted.
    reboots: BTreeMap<NodeId, u8>,
    rng: SeededRng,
    pumps: Arc<Pumps>,
    /// The number of the next sub-batch of the tests' client.
    batch: u64,
    /// The number of snapshots installed, across restarts.
    installs: Arc<AtomicU64>,
}

impl Cluster {
    /// Starts the nodes and makes all of them voters. Needs tokio's paused clock.
    pub(crate) async fn start(options: ClusterOptions) -> Self {
        let nodes = (1..=options.node_count).map(NodeId::new);
        let disks = nodes.map(|node| (node, MemFs::new())).collect();
        let cluster = Self::resume(options, disks).await;
        let first = cluster.raft(NodeId::new(1));
        first.initialize(cluster.members()).await.unwrap();
        cluster.leader().await;
        cluster
    }

    /// Like `start`; all nodes have applied a first write.
    pub(crate) async fn settled(options: ClusterOptions) -> Self {
        let mut cluster = Self::start(options).await;
        cluster.put("before", "1").await;
        cluster.settle().await;
        cluster
    }

    /// Starts the nodes on disks that they left. Needs tokio's paused clock.
    pub(crate) async fn resume(options: ClusterOptions, disks: BTreeMap<NodeId, MemFs>) -> Self {
        let pumps = Arc::<Pumps>::default();
        tokio::spawn(Arc::clone(&pumps).run());
        let mut cluster = Self {
            network: LocalNetwork::default(),
            nodes: BTreeMap::new(),
            disks,
            start: Instant::now(),
            skews: BTreeMap::new(),
            reboots: BTreeMap::new(),
            rng: SeededRng::new(options.seed),
            options,
            pumps,
            batch: 1,
            installs: Arc::default(),
        };
        for node in cluster.down() {
            cluster.restart(node).await;
        }
        cluster
    }

    pub(crate) fn members(&self) -> BTreeMap<NodeId, Member> {
        (1..=self.options.node_count)
            .map(|number| (NodeId::new(number), member(number)))
            .collect()
    }

    /// Sets the offset of a node's wall clock from the true time.
    pub(crate) fn skew(&mut self, node: NodeId, millis: i64) {
        self.skews.insert(node, millis);
        self.nodes[&node].clock.skew(millis);
    }

    /// Lets the node's next start follow a reboot of its machine.
    pub(crate) fn reboot(&mut self, node: NodeId) {
        *self.reboots.entry(node).or_default() += 1;
    }

    /// Starts a node that is new to the group, on an empty disk.
    pub(crate) async fn join(&mut self, node: NodeId) {
        self.disks.insert(node, MemFs::new());
        self.restart(node).await;
    }

    pub(crate) fn node(&self, node: NodeId) -> &Node {
        &self.nodes[&node]
    }

    pub(crate) fn raft(&self, node: NodeId) -> &Raft {
        &self.nodes[&node].raft
    }

    pub(crate) fn live(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    fn down(&self) -> Vec<NodeId> {
        self.disks.keys().copied().collect()
    }

    /// The running nodes other than `leader`.
    pub(crate) fn followers(&self, leader: NodeId) -> Vec<NodeId> {
        let nodes = self.nodes.keys().copied();
        nodes.filter(|node| *node != leader).collect()
    }

    pub(crate) fn status(&self, node: NodeId) -> RaftStatus {
        self.raft(node).status()
    }

    pub(crate) fn statuses(&self) -> Vec<RaftStatus> {
        self.nodes.values().map(|node| node.raft.status()).collect()
    }

    /// How many snapshots were installed so far.
    pub(crate) fn installs(&self) -> u64 {
        self.installs.load(Ordering::Relaxed)
    }

    /// The disk of a node, up or down.
    pub(crate) fn disk(&self, node: NodeId) -> MemFs {
        let running = self.nodes.get(&node).map(|node| &node.disk);
        running.unwrap_or_else(|| &self.disks[&node]).clone()
    }

    /// Gives a node that is down another disk.
    pub(crate) fn replace_disk(&mut self, node: NodeId, disk: MemFs) {
        self.disks.insert(node, disk).unwrap();
    }

    /// Starts a node that is down on the disk it left.
    pub(crate) async fn restart(&mut self, node: NodeId) {
        let disk = self.disks.remove(&node).unwrap();
        let machine = MachineBoot::new([*self.reboots.entry(node).or_default(); 16]);
        let clock = Arc::new(VirtualClock::new(self.start, machine));
        clock.skew(self.skews.get(&node).copied().unwrap_or_default());
        let executor = |part| self.pumps.add(node, part, clock.clone());
        let (flushing, working) = (executor(Part::Disk), executor(Part::Work));
        let faults = FaultFs::new(Arc::new(disk.clone()));
        let seams = Seams {
            vfs: Arc::new(faults.clone()),
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            rng: Arc::new(SeededRng::new(self.rng.next_u64())),
            executor: flushing,
        };
        let options = self.options.database.clone();
        let database = Database::open(Path::new("/data"), options, seams.clone()).unwrap();
        database.raise_boot().unwrap();
        let observer = Arc::new(Recorder {
            installs: Arc::clone(&self.installs),
            ..Recorder::default()
        });
        let options = RaftOptions {
            retention: self.options.retention,
            features: self.options.features,
            ..raft_options(node.get(), 7)
        };
        let parts = RaftParts {
            database: database.clone(),
            seams: Seams {
                executor: working,
                ..seams
            },
            bus: self.network.bus(node),
            observer: Arc::clone(&observer) as Arc<dyn ApplyObserver>,
        };
        let raft = Raft::start_with(options, parts, self.options.fixed)
            .await
            .unwrap();
        self.network.attach(node, raft.handler());
        let running = Node {
            raft,
            clock,
            observer,
            disk,
            faults,
            database,
        };
        self.nodes.insert(node, running);
    }

    /// Simulates a power loss: some or all unsynced writes are lost.
    pub(crate) fn crash(&mut self, node: NodeId) {
        let dead = self.nodes.remove(&node).unwrap();
        self.disks.insert(node, dead.disk.crash_clone(&self.rng));
        let (raft, database) = (dead.raft, dead.database);
        self.network.detach(node);
        let work = self.pumps.remove(node, Part::Work);
        self.pumps.remove(node, Part::Disk);
        // The dead process's tasks only have to go away; they reach neither disk nor peers. Those that
        // wait for the disk never end.
        tokio::spawn(async move {
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, stepping(&work, raft.shutdown())).await;
            let _held_until_here = database;
        });
    }

    /// Cuts the power of a node, and starts it again.
    pub(crate) async fn power_cycle(&mut self, node: NodeId) {
        self.crash(node);
        self.restart(node).await;
    }

    /// Cuts the power of all running nodes at once, and starts them again.
    pub(crate) async fn restart_all(&mut self) {
        for node in self.live() {
            self.crash(node);
        }
        for node in self.down() {
            self.restart(node).await;
        }
    }

    /// Waits until `node` has installed a snapshot.
    pub(crate) async fn wait_for_install(&self, node: NodeId) {
        until("an install", || self.status(node).snapshots.installed > 0).await;
    }

    /// Stops or resumes a part of a node, as a disk that hangs does.
    pub(crate) fn pause(&self, node: NodeId, part: Part, paused: bool) {
        self.pumps.pause(node, part, paused);
    }

    /// Waits for a leader that a majority has acknowledged, so that it accepts writes.
    pub(crate) async fn leader(&self) -> NodeId {
        self.leader_other_than(None).await
    }

    /// Waits for a leader, and returns it with the first other node.
    pub(crate) async fn leader_and_follower(&self) -> (NodeId, NodeId) {
        let leader = self.leader().await;
        (leader, self.followers(leader)[0])
    }

    /// Waits for a leader that is not `former`.
    pub(crate) async fn leader_other_than(&self, former: Option<NodeId>) -> NodeId {
        eventually("a leader", || {
            let statuses = self.statuses();
            let lease = Timing::default().election_max;
            let leads = |status: &&RaftStatus| {
                status.role == Role::Leader
                    && status.leader_contact.is_some_and(|contact| contact < lease)
            };
            let leader = statuses.iter().filter(leads).find(|leader| {
                let has_vote = |node| leader.members.get(&node).is_some_and(|member| member.voter);
                let voters = leader.members.values().filter(|member| member.voter);
                let follow = |status: &&RaftStatus| {
                    status.leader == Some(leader.node) && has_vote(status.node)
                };
                let followers = statuses.iter().filter(follow).count();
                Some(leader.node) != former && followers > voters.count() / 2
            });
            leader.map(|leader| leader.node)
        })
        .await
    }

    /// The next sub-batch of the test's own client, which counts as a node.
    pub(crate) fn sub_batch(&mut self, operations: &[Operation]) -> SubBatch {
        let id = id(CLIENT, 1, self.batch);
        self.batch += 1;
        sub_batch(id, operations)
    }

    /// Leaves out numbers that the test's client used before.
    pub(crate) fn skip_batches(&mut self, count: usize) {
        self.batch += count as u64;
    }

    /// Writes until it is acknowledged, wherever the leader is.
    pub(crate) async fn put(&mut self, key: &str, value: &str) -> EntryOutcome {
        let sub_batch = self.sub_batch(&[put(key, value)]);
        self.submit(&sub_batch).await
    }

    /// Writes `count` keys, one after the other, and returns them.
    pub(crate) async fn put_many(
        &mut self,
        prefix: &str,
        value: &str,
        count: usize,
    ) -> Vec<String> {
        let keys: Vec<_> = (0..count).map(|at| format!("{prefix}-{at}")).collect();
        for key in &keys {
            self.put(key, value).await;
        }
        keys
    }

    /// Proposes a put on `raft` without waiting for its outcome.
    pub(crate) async fn propose(&mut self, raft: &Raft, key: &str, value: &str) -> Proposal {
        let sub_batch = self.sub_batch(&[put(key, value)]);
        propose(raft, &sub_batch).await.unwrap()
    }

    /// Proposes `sub_batch`, again and again, until it is executed.
    pub(crate) async fn submit(&self, sub_batch: &SubBatch) -> EntryOutcome {
        loop {
            let leader = self.leader().await;
            if let Some(outcome) = attempt(self.raft(leader), sub_batch).await {
                match &outcome.sub_batches[0] {
                    SubBatchOutcome::Executed(_)
                    | SubBatchOutcome::ExecutedEarlier(_)
                    | SubBatchOutcome::ExecutedForgotten => return outcome,
                    other => panic!("sub-batch {:?} was refused: {other:?}", sub_batch.id),
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Reads `key` from the local state of `node`.
    pub(crate) fn read(&self, node: NodeId, key: &str) -> Option<Bytes> {
        let view = self.raft(node).state().view();
        let record = view.get(0, key.as_bytes()).unwrap();
        record.map(|record| record.value)
    }

    /// Waits until all running nodes have applied the leader's log; returns their chain hashes.
    pub(crate) async fn settle(&self) -> Vec<(NodeId, Option<(LogIndex, ChainHash)>)> {
        let leader = self.leader().await;
        let settled = within_timeout(|| {
            let last = self.status(leader).last_log;
            let has_all = |node: &NodeId| self.status(*node).applied == last;
            self.nodes.keys().all(has_all).then_some(())
        })
        .await;
        assert!(settled.is_some(), "never settled: {:#?}", self.statuses());
        let history = |(id, node): (&NodeId, &Node)| {
            let chain = node.raft.state().view().chain_record().unwrap();
            (*id, chain.map(|chain| (chain.index, chain.hash)))
        };
        self.nodes.iter().map(history).collect()
    }

    /// Asserts that all running nodes agree and have `keys`.
    pub(crate) async fn assert_present(&self, keys: &[String]) {
        self.assert_agreement().await;
        for node in self.live() {
            for key in keys {
                assert!(self.read(node, key).is_some(), "node {node} lost {key}");
            }
        }
    }

    /// Asserts that all running nodes have equal chain hashes and data.
    pub(crate) async fn assert_agreement(&self) {
        let histories = self.settle().await;
        let first = histories[0].1;
        assert!(
            histories.iter().all(|(_, history)| *history == first),
            "replicas diverged: {histories:?}"
        );
        let content = |node: &Node| -> Vec<_> {
            let view = node.raft.state().view();
            let range = (Bound::Unbounded, Bound::Unbounded);
            let entries = view.engine().range(range, Direction::Forward);
            entries.map(Result::unwrap).collect()
        };
        let mut contents = self.nodes.iter().map(|(id, node)| (id, content(node)));
        let (_, expected) = contents.next().unwrap();
        for (node, found) in contents {
            assert!(found == expected, "node {node} holds other bytes");
        }
    }
}
