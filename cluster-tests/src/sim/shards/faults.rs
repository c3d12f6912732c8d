//! Faults at the steps of a split, which nodes announce in their logs, and at random times.
//!
//! A tick can hold several steps. So the disk of a node that is to die at a step stalls within the
//! log call, and the node dies at the end of that tick.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::NodeId;
use kelp_state::shard::{FIRST_SHARD, ShardMap};

use super::groups::Groups;
use crate::sim::cluster::Cluster;
use crate::sim::logs::Listener;
use crate::sim::plan::{FaultKind, Plan};
use crate::sim::{Cut, Death, DiskSpeed, Host, SimDisk, SimRng, lock};

/// The kinds that these runs have.
pub(super) const KINDS: [FaultKind; 5] = [
    FaultKind::Kill,
    FaultKind::PowerCut,
    FaultKind::Isolation,
    FaultKind::Freeze,
    FaultKind::SlowDisk,
];

/// The words of the log lines that begin with "split: ".
const STEPS: [&str; 11] = [
    "planned",
    "suspended",
    "halted",
    "restarted",
    "voted",
    "emptied",
    "written",
    "converted",
    "committed",
    "aborted",
    "cleaned up",
];

/// Faults at steps per split. More would abort most splits.
const AIMED_MAX: u64 = 4;

/// The latest fault after its step. Late ones hit the copy, the decision and the cleanup.
const DELAY_MAX: Duration = Duration::from_millis(600);

const SHORT: [Duration; 2] = [Duration::from_millis(10), Duration::from_secs(2)];
/// These end at about the time when the parent asks for an abort.
const LONG: [Duration; 2] = [Duration::from_secs(8), Duration::from_secs(12)];
const LONG_PERMILLE: u64 = 80;

/// The range of the pause between the faults at random times.
const PAUSE: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];

pub(super) struct Faults {
    kinds: Vec<FaultKind>,
    traps: Arc<Mutex<Traps>>,
    due: Vec<(Monotonic, NodeId, Trap)>,
    /// Each with its end.
    active: Vec<(Monotonic, FaultKind, Vec<NodeId>)>,
    /// `None` until the first split.
    next_random: Option<Monotonic>,
    rng: SimRng,
    pub(super) by_kind: BTreeMap<String, u64>,
    pub(super) by_step: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Traps {
    armed: Vec<Trap>,
    reached: Vec<(NodeId, Trap)>,
    disks: BTreeMap<NodeId, SimDisk>,
}

/// A fault that waits for a step.
struct Trap {
    step: &'static str,
    kind: FaultKind,
    /// `None` for a fault that hits the node of the step at once.
    delay: Option<Duration>,
}

impl Faults {
    pub(super) fn new(plan: &Plan, rng: SimRng) -> Self {
        Self {
            kinds: KINDS
                .into_iter()
                .filter(|kind| plan.faults.contains(kind))
                .collect(),
            traps: Arc::default(),
            due: Vec::new(),
            active: Vec::new(),
            next_random: None,
            rng,
            by_kind: BTreeMap::new(),
            by_step: BTreeMap::new(),
        }
    }

    /// What must receive the log lines of all nodes.
    pub(super) fn listener(&self) -> Listener {
        let traps = Arc::clone(&self.traps);
        Box::new(move |node, line| {
            let Some(step) = line.strip_prefix(" split: ") else {
                return;
            };
            let step = step.trim_start_matches("conversion step=\"");
            let mut traps = lock(&traps);
            let is_reached = |trap: &Trap| step.starts_with(trap.step);
            let Some(place) = traps.armed.iter().position(is_reached) else {
                return;
            };
            let trap = traps.armed.remove(place);
            if let Some(disk) = traps.disks.get(&node) {
                disk.set_stalled(disk.is_stalled() || trap.delay.is_none());
                traps.reached.push((node, trap));
            }
        })
    }

    pub(super) fn are_on(&self) -> bool {
        !self.kinds.is_empty()
    }

    /// Chooses the faults for one more split.
    pub(super) fn aim(&mut self, now: Monotonic) {
        if !self.are_on() {
            return;
        }
        let rng = &self.rng;
        self.next_random
            .get_or_insert(now + rng.duration(Duration::ZERO, PAUSE[1]));
        lock(&self.traps)
            .armed
            .extend((0..rng.within(1, AIMED_MAX)).map(|_| {
                Trap {
                    step: STEPS[rng.index(STEPS.len())],
                    kind: *rng.pick(&self.kinds),
                    delay: rng
                        .chance(400)
                        .then(|| rng.duration(Duration::ZERO, DELAY_MAX)),
                }
            }));
    }

    /// Brings the next fault at a random time forward, to within `time_max`.
    pub(super) fn strike_soon(&mut self, now: Monotonic, time_max: Duration) {
        if self.are_on() {
            self.next_random = Some(now + self.rng.duration(Duration::ZERO, time_max));
        }
    }

    /// Ends all faults with the next step, for good.
    pub(super) fn end(&mut self) {
        self.kinds.clear();
        self.due.clear();
        self.next_random = None;
        lock(&self.traps).armed.clear();
    }

    /// Begins and ends the faults that are due. It must follow each tick.
    pub(super) fn step(&mut self, cluster: &mut Cluster, groups: &Groups) {
        let (now, are_on) = (cluster.now(), self.are_on());
        for (_, kind, nodes) in self
            .active
            .extract_if(.., |(end, ..)| *end <= now || !are_on)
        {
            set(cluster, kind, &nodes, None);
        }
        for (node, trap) in std::mem::take(&mut lock(&self.traps).reached) {
            self.due
                .push((now + trap.delay.unwrap_or_default(), node, trap));
        }
        let due: Vec<_> = self.due.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, node, trap) in due {
            let when = if trap.delay.is_some() { "after" } else { "at" };
            *self
                .by_step
                .entry(format!("fault {when} {}", trap.step))
                .or_default() += 1;
            let mut nodes = self.victims(cluster, groups, node);
            if trap.delay.is_none() && !nodes.contains(&node) {
                nodes.push(node);
            }
            self.begin(cluster, trap.kind, nodes);
            if cluster.has(node) {
                cluster.disk(node).set_stalled(false);
            }
        }
        if self.next_random.is_some_and(|at| at <= now) {
            self.next_random = Some(now + self.rng.duration(PAUSE[0], PAUSE[1]));
            let nodes = self.victims(cluster, groups, *self.rng.pick(&cluster.ids()));
            self.begin(cluster, *self.rng.pick(&self.kinds), nodes);
        }
        let disks = cluster.nodes().map(|node| (node.id(), node.disk().clone()));
        lock(&self.traps).disks = disks.collect();
    }

    /// The node itself, or one or all nodes of its shard, of shard 0 or of the newest pending child.
    fn victims(&self, cluster: &Cluster, groups: &Groups, node: NodeId) -> Vec<NodeId> {
        let mut nodes = cluster.ids();
        match self.rng.below(5) {
            0 => nodes.retain(|other| groups.of(*other) == groups.of(node)),
            1 => nodes.retain(|other| groups.of(*other) == Some(FIRST_SHARD)),
            2 => {
                let splits = groups.map().into_iter().flat_map(ShardMap::splits);
                let last = splits
                    .map(|(_, split)| split)
                    .max_by_key(|split| split.child);
                nodes = last.map_or(vec![node], |split| split.members.keys().copied().collect());
            }
            _ => return vec![node],
        }
        if self.rng.chance(600) {
            self.rng.shuffle(&mut nodes);
            nodes.truncate(1);
        }
        nodes
    }

    fn begin(&mut self, cluster: &mut Cluster, kind: FaultKind, nodes: Vec<NodeId>) {
        let [low, high] = if self.rng.chance(LONG_PERMILLE) {
            LONG
        } else {
            SHORT
        };
        let time = self.rng.duration(low, high);
        tracing::warn!(kind = kind.name(), ?nodes, ?time, "fault");
        *self.by_kind.entry(kind.name().to_owned()).or_default() += 1;
        set(
            cluster,
            kind,
            &nodes,
            Some(*self.rng.pick(&[Cut::Silent, Cut::Reset, Cut::Late])),
        );
        self.active.push((cluster.now() + time, kind, nodes));
    }
}

/// Begins a fault of `nodes`, or ends it if there is no `cut`. Only an isolation uses the value.
pub(super) fn set(cluster: &mut Cluster, kind: FaultKind, nodes: &[NodeId], cut: Option<Cut>) {
    let (inside, outside): (Vec<_>, Vec<_>) = cluster
        .ids()
        .into_iter()
        .partition(|node| nodes.contains(node));
    for node in inside {
        match (kind, cut) {
            (FaultKind::Kill, Some(_)) => cluster.kill(node, Death::Process),
            (FaultKind::PowerCut, Some(_)) => cluster.kill(node, Death::Power),
            (FaultKind::Kill | FaultKind::PowerCut, None) => cluster.start(node),
            (FaultKind::Freeze, _) => cluster.freeze(node, cut.is_some()),
            (FaultKind::SlowDisk, Some(_)) => cluster.disk(node).set_speed(DiskSpeed {
                sync: (Duration::from_millis(20), Duration::from_millis(200)),
                ..DiskSpeed::SLOW
            }),
            (FaultKind::SlowDisk, None) => cluster.reset_disk_speed(node),
            _ => {
                let routes = outside
                    .iter()
                    .flat_map(|other| [[node, *other], [*other, node]]);
                for [from, to] in routes.map(|route| route.map(Host::Node)) {
                    match cut {
                        Some(cut) => cluster.network().cut(from, to, cut),
                        None => cluster.network().heal(from, to),
                    }
                }
            }
        }
    }
}
