//! One simulated cluster with its writer, and the writes that its nodes have applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::status_report::ReportedBackups;
use kelp_client::Client;
use kelp_raft::ENTRY_REVISIONS;
use kelp_seams::Clock;
use kelp_state::{NodeId, Position, Revision, ScanRange, StateView};

use super::Schedule;
use crate::sim::cluster::Cluster;
use crate::sim::net::Death;
use crate::sim::plan::Plan;
use crate::sim::setup::{self, Knobs};
use crate::sim::{Host, SimRng, Trace, lock};

/// The keys of a state, by their revisions.
pub(super) type Writes = BTreeMap<Revision, Bytes>;

/// One history: the life of a cluster from its start, a rollback or a recovery, up to the next.
#[derive(Default)]
pub(super) struct Branch {
    pub(super) writes: Writes,
    /// When each was first seen, in Unix milliseconds.
    pub(super) seen_ms: BTreeMap<Revision, u64>,
    pub(super) end: Revision,
}

/// The position of a state whose last entry has this write.
pub(super) struct Sample {
    pub(super) position: Position,
    pub(super) write: (Revision, Bytes),
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// Those that run between the faults.
    pub(super) nodes: Vec<NodeId>,
    pub(super) schedule: Schedule,
    pub(super) branch: Branch,
    pub(super) is_writing: Arc<AtomicBool>,
    pub(super) acknowledged: Arc<Mutex<BTreeSet<Bytes>>>,
}

impl Site {
    /// A cluster whose nodes are off, at the time `now` of the world.
    pub(super) fn new(
        plan: &Plan,
        knobs: Knobs,
        schedule: Schedule,
        (now, rng, trace): (Duration, SimRng, &Trace),
    ) -> Self {
        let cluster = Cluster::new(knobs, plan.log, &rng.fork("cluster"), trace.clone());
        cluster.clock().advance(now);
        cluster.clock().set_os_clock();
        let site = Self {
            nodes: cluster.ids(),
            cluster,
            schedule,
            branch: Branch::default(),
            is_writing: Arc::new(AtomicBool::new(true)),
            acknowledged: Arc::default(),
        };
        let (is_writing, acknowledged) =
            (Arc::clone(&site.is_writing), Arc::clone(&site.acknowledged));
        let client = site.client(&site.nodes, &rng.fork("client"));
        site.cluster.clients().spawn(async move {
            static WRITTEN: AtomicU64 = AtomicU64::new(0);
            loop {
                tokio::time::sleep(
                    rng.duration(Duration::from_millis(100), Duration::from_millis(1_500)),
                )
                .await;
                let key = Bytes::from(format!(
                    "key {:06}",
                    WRITTEN.fetch_add(1, Ordering::Relaxed)
                ));
                if is_writing.load(Ordering::Relaxed)
                    && client.put(key.clone(), "value").await.is_ok()
                {
                    lock(&acknowledged).insert(key);
                }
            }
        });
        site
    }

    pub(super) fn client(&self, nodes: &[NodeId], rng: &SimRng) -> Client {
        let transport = self.cluster.network().transport(Host::Client(0));
        let client = || setup::client(nodes, transport, rng);
        self.cluster.clients().inside(client)
    }

    /// Starts the nodes that are off, with or without backups.
    pub(super) fn start(&mut self, has_schedule: bool) {
        *lock(&self.cluster.setup().backups) = has_schedule.then(|| self.schedule.clone());
        for node in &self.nodes {
            self.cluster.start(*node);
        }
    }

    pub(super) fn kill(&mut self, death: Death) {
        self.cluster.kill_all(&self.nodes, death);
    }

    /// The state of the node that is furthest.
    pub(super) fn newest_view(&self) -> Option<StateView> {
        let views = self
            .cluster
            .nodes()
            .filter_map(|node| Some(node.replica()?.state().view()));
        views.max_by_key(|view| view.revision().ok())
    }

    /// The report of the leader about its own backups.
    pub(super) fn report(&self) -> Option<ReportedBackups> {
        let leader = self.cluster.leader()?;
        self.report_of(leader)
            .filter(|report| report.node == Some(leader.get()))
    }

    pub(super) fn report_of(&self, node: NodeId) -> Option<ReportedBackups> {
        self.cluster
            .node(node)
            .observe(|inside| (inside.backups)())?
    }

    pub(super) fn features(&self) -> u32 {
        let replicas = self
            .cluster
            .nodes()
            .filter_map(crate::sim::node::SimNode::replica);
        replicas.map(|raft| raft.features()).max().unwrap_or(0)
    }

    /// Adds the writes that were applied in the last tick to the branch.
    pub(super) fn observe(&mut self) -> Option<Sample> {
        let view = self.newest_view()?;
        let end = view.revision().ok().filter(|end| *end > self.branch.end)?;
        let now_ms = self.cluster.clock().wall().get();
        (self.branch.end, self.branch.writes) = (end, writes_of(&view));
        for revision in self.branch.writes.keys() {
            self.branch.seen_ms.entry(*revision).or_insert(now_ms);
        }
        let (revision, key) = self.branch.writes.last_key_value()?;
        let position = Position::of(self.cluster.setup().knobs.cluster, &view).ok()?;
        let is_last = end.get() - revision.get() < ENTRY_REVISIONS;
        is_last.then(|| Sample {
            position,
            write: (*revision, key.clone()),
        })
    }
}

pub(super) fn writes_of(view: &StateView) -> Writes {
    let records = view.scan(ScanRange::all(0)).keys_only();
    let records = records.map(|read| read.expect("the disks of these runs do not fail"));
    records
        .map(|(key, record)| (record.revision, key))
        .collect()
}
