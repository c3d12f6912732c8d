//! Injects faults while clients run, each kind on its own schedule.
//!
//! A fault starts after a pause, lasts for a while, and is then healed. Kinds are independent and
//! may overlap. Some faults only expose bugs with a second part: a restarted process may be killed
//! again at once, and a disk error may be followed by a power cut.

mod clock;
mod disk;
mod members;
mod names;
mod network;
mod process;
mod trigger;

use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use super::cluster::Cluster;
use super::net::{Death, NetProfile};
use super::plan::{FaultKind, Plan};
use super::{Host, SimRng};
use trigger::{TRIGGER_TIMEOUT, Trigger};

/// Probability that a restarted process is killed again.
const AGAIN_PERMILLE: u64 = 300;

/// Maximum delay of that second kill, which may hit during startup.
const AGAIN_AFTER: Duration = Duration::from_millis(300);

/// How often a machine loses its power after its disk failed.
const POWER_AFTER_ERROR_PERMILLE: u64 = 500;

/// Maximum extension of a disk fault that no operation has hit yet.
const UNMET_MAX: Duration = Duration::from_secs(15);

/// Maximum delay before retrying a fault that had no target.
const RETRY_MAX: Duration = Duration::from_secs(1);

/// Minimum pause after a long stall, so that the cluster mostly runs.
const AFTER_LONG_STALL: Duration = Duration::from_secs(5);

/// How a fault ends.
#[derive(Clone, Debug)]
pub(crate) enum Remedy {
    /// Processes are started.
    Start(Vec<NodeId>),
    /// Frozen processes resume.
    Thaw(Vec<NodeId>),
    /// Cut routes are healed.
    Heal(Vec<(Host, Host)>),
    /// The network is as before.
    Calm(NetProfile),
    /// A delayed route returns to normal latency.
    ResetDelay(Host, Host),
    /// The routes of these clients return to normal latency.
    FastClients(Vec<(Host, Host)>),
    /// The name service works, and has the current addresses.
    Names,
    /// Wall clocks are right again.
    Clocks(Vec<NodeId>),
    /// Stalled disks resume.
    Unstall(Vec<NodeId>),
    /// Disks are as fast as before.
    Speed(Vec<NodeId>),
    /// Disk space limits are removed.
    FreeSpace(Vec<NodeId>),
    /// Disks do not fail any more.
    Disks(Vec<NodeId>),
}

/// Faults of one kind.
pub(crate) struct Nemesis {
    kind: FaultKind,
    rng: SimRng,
    pause_max: Duration,
    usual_profile: NetProfile,
    next: Monotonic,
    held: Option<(Monotonic, Vec<Remedy>)>,
    /// The node activity that the next fault waits for, and the deadline.
    awaited: Option<(Trigger, Monotonic)>,
    /// The targets of the next fault; random if `None`.
    target: Option<Vec<NodeId>>,
    /// The disk error count when the current fault began, to detect whether it took effect.
    refused: Option<u64>,
    count: u64,
}

impl Nemesis {
    /// Faults of `kind` as `plan` wants them, from `now` on.
    pub(crate) fn new(kind: FaultKind, plan: &Plan, now: Monotonic) -> Self {
        let rng = SimRng::new(plan.seed).fork(kind.name());
        let first = now + rng.duration(Duration::ZERO, plan.fault_pause);
        Self {
            kind,
            rng,
            pause_max: plan.fault_pause,
            usual_profile: plan.profile,
            next: first,
            held: None,
            awaited: None,
            target: None,
            refused: None,
            count: 0,
        }
    }

    /// Its kind.
    pub(crate) fn kind(&self) -> FaultKind {
        self.kind
    }

    /// The number of faults that took effect. Disk errors are only counted when the fault ends.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Begins or ends a fault when it is time to.
    pub(crate) fn step(&mut self, cluster: &mut Cluster) {
        let now = cluster.now();
        if let Some((until, _)) = &self.held {
            let until = *until;
            if until <= now && (until + UNMET_MAX <= now || !self.is_unmet(cluster)) {
                let remedies = self.end(cluster);
                self.follow_up(cluster, &remedies);
            }
        } else if self.next <= now && self.is_triggered(cluster) {
            if let Some(remedies) = self.inject(cluster) {
                self.hold(cluster, remedies);
            } else {
                self.next = if self.kind == FaultKind::LateReplies {
                    // The state that it needs lasts only a few milliseconds.
                    now
                } else {
                    let pause_max = self.pause_max.min(RETRY_MAX);
                    now + self.rng.duration(Duration::from_millis(50), pause_max)
                };
            }
        }
    }

    /// Postpones the next fault to `until` or later.
    pub(crate) fn rest(&mut self, until: Monotonic) {
        self.next = self.next.max(until);
    }

    /// Whether the current fault is a disk fault that no operation has hit yet.
    fn is_unmet(&self, cluster: &Cluster) -> bool {
        let refused = || disk::refused(cluster, self.kind);
        self.refused.is_some_and(|before| refused() <= Some(before))
    }

    /// Heals the current fault and returns the actions taken.
    pub(crate) fn end(&mut self, cluster: &mut Cluster) -> Vec<Remedy> {
        let Some((_, remedies)) = self.held.take() else {
            return Vec::new();
        };
        let has_waited = self.refused.is_some();
        self.count += u64::from(has_waited && !self.is_unmet(cluster));
        self.refused = None;
        for remedy in &remedies {
            let name = self.kind.name();
            cluster.note("nemesis", format_args!("{name} ends: {remedy:?}"));
            apply(cluster, remedy);
        }
        self.next = cluster.now() + self.rng.duration(Duration::from_millis(50), self.pause_max);
        if self.kind == FaultKind::LongStall {
            self.rest(cluster.now() + AFTER_LONG_STALL);
        }
        remedies
    }

    /// Randomly injects the second part of a fault that has ended.
    fn follow_up(&mut self, cluster: &mut Cluster, remedies: &[Remedy]) {
        match remedies {
            [Remedy::Start(nodes)]
                if self.kind.ends_processes() && self.rng.chance(AGAIN_PERMILLE) =>
            {
                self.next = cluster.now() + self.rng.duration(Duration::ZERO, AGAIN_AFTER);
                self.target = Some(nodes.clone());
            }
            [Remedy::Disks(nodes)] if self.rng.chance(POWER_AFTER_ERROR_PERMILLE) => {
                for node in nodes {
                    if cluster.has(*node) {
                        cluster.kill(*node, Death::Power);
                    }
                }
                let hold = hold_of(FaultKind::PowerCut, &self.rng);
                let remedies = vec![Remedy::Start(nodes.clone())];
                self.held = Some((cluster.now() + hold, remedies));
            }
            _ => {}
        }
    }

    /// Whether the due fault should start now. Sets its target if the awaited activity is seen.
    fn is_triggered(&mut self, cluster: &Cluster) -> bool {
        if !self.kind.uses_triggers() || self.target.is_some() {
            return true;
        }
        let now = cluster.now();
        if self.awaited.is_none() {
            self.awaited = Trigger::draw(&self.rng).map(|trigger| (trigger, now + TRIGGER_TIMEOUT));
        }
        let Some((trigger, until)) = self.awaited else {
            return true;
        };
        self.target = trigger
            .pick_target(cluster, &self.rng)
            .map(|node| vec![node]);
        let is_triggered = self.target.is_some() || until <= now;
        if is_triggered {
            self.awaited = None;
        }
        is_triggered
    }

    /// Injects the fault and returns how to heal it; `None` if it has no target now.
    fn inject(&mut self, cluster: &mut Cluster) -> Option<Vec<Remedy>> {
        let rng = &self.rng;
        let target = self.target.take();
        let target = target.filter(|nodes| nodes.iter().all(|node| cluster.has(*node)));
        let remedies = match self.kind {
            FaultKind::Kill => process::kill(cluster, rng, target, Death::Process)?,
            FaultKind::PowerCut => process::kill(cluster, rng, target, Death::Power)?,
            FaultKind::Blackout => process::kill(cluster, rng, Some(cluster.ids()), Death::Power)?,
            FaultKind::Freeze => process::freeze(cluster, rng)?,
            FaultKind::Restart => process::restart(cluster, rng)?,
            FaultKind::Isolation => network::isolate(cluster, rng, target)?,
            FaultKind::Halves => network::halve(cluster, rng)?,
            FaultKind::Partial => network::cut_some(cluster, rng)?,
            FaultKind::Flapping => network::flap(cluster, rng)?,
            FaultKind::Storm => network::storm(cluster, rng, self.usual_profile),
            FaultKind::Clock => clock::jump(cluster, rng)?,
            FaultKind::Stall => disk::stall(cluster, rng)?,
            FaultKind::SlowDisk => disk::slow_down(cluster, rng)?,
            FaultKind::FullDisk => disk::fill(cluster, rng)?,
            FaultKind::DiskError => disk::fail(cluster, rng)?,
            FaultKind::Damage => disk::damage(cluster, rng)?,
            FaultKind::Transfer => process::transfer(cluster, rng)?,
            FaultKind::Members => members::change(cluster, rng)?,
            FaultKind::LateReplies => network::delay_replies(cluster, rng)?,
            FaultKind::Names => names::disturb(cluster, rng),
            FaultKind::LongStall => process::stall(cluster, rng)?,
            FaultKind::SlowClients => network::slow_down_clients(cluster, rng)?,
        };
        Some(remedies)
    }

    fn hold(&mut self, cluster: &Cluster, remedies: Vec<Remedy>) {
        let name = self.kind.name();
        cluster.note("nemesis", format_args!("{name} begins: {remedies:?}"));
        self.refused = disk::refused(cluster, self.kind);
        self.count += u64::from(self.refused.is_none());
        let hold = hold_of(self.kind, &self.rng);
        self.held = Some((cluster.now() + hold, remedies));
    }
}

/// How long a fault of a kind lasts.
fn hold_of(kind: FaultKind, rng: &SimRng) -> Duration {
    let (low, high) = match kind {
        FaultKind::Restart | FaultKind::Transfer | FaultKind::Members => (500, 4_000),
        FaultKind::LongStall => (2_000, 10_000),
        FaultKind::Flapping => (50, 200),
        FaultKind::LateReplies => (1_000, 3_000),
        FaultKind::Kill | FaultKind::PowerCut | FaultKind::Blackout => (0, 5_000),
        _ => (100, 8_000),
    };
    Duration::from_millis(rng.within(low, high))
}

fn apply(cluster: &mut Cluster, remedy: &Remedy) {
    let mut each = |nodes: &[NodeId], heal: fn(&mut Cluster, NodeId)| {
        for node in nodes {
            // It may have been removed since.
            if cluster.has(*node) {
                heal(cluster, *node);
            }
        }
    };
    match remedy {
        Remedy::Start(nodes) => each(nodes, Cluster::start),
        Remedy::Thaw(nodes) => each(nodes, |cluster, node| cluster.freeze(node, false)),
        Remedy::Clocks(nodes) => each(nodes, |cluster, node| cluster.node_mut(node).skew(0)),
        Remedy::Unstall(nodes) => each(nodes, |cluster, id| cluster.disk(id).set_stalled(false)),
        Remedy::Speed(nodes) => each(nodes, |cluster, node| cluster.reset_disk_speed(node)),
        Remedy::FreeSpace(nodes) => each(nodes, |cluster, id| cluster.disk(id).set_capacity(None)),
        Remedy::Disks(nodes) => each(nodes, |cluster, node| cluster.disk(node).heal()),
        Remedy::Heal(routes) => {
            for (from, to) in routes {
                cluster.network().heal(*from, *to);
            }
        }
        Remedy::Calm(profile) => cluster.network().set_profile(*profile),
        Remedy::ResetDelay(from, to) => cluster.network().set_profile_between(*from, *to, None),
        Remedy::FastClients(routes) => {
            for (from, to) in routes {
                cluster.network().set_profile_between(*from, *to, None);
            }
        }
        Remedy::Names => cluster.network().heal_names(),
    }
}

/// Returns `nodes` if any of them is running.
fn hit(cluster: &Cluster, nodes: Vec<NodeId>) -> Option<Vec<NodeId>> {
    let is_hit = nodes.iter().any(|node| cluster.node(*node).is_up());
    is_hit.then_some(nodes)
}

/// One node, the leader half of the time.
fn one(cluster: &Cluster, rng: &SimRng) -> NodeId {
    let leader = cluster.leader();
    match leader {
        Some(leader) if rng.chance(500) => leader,
        _ => *rng.pick(&cluster.ids()),
    }
}

/// Some nodes: mostly one, else a minority, seldom more.
fn some(cluster: &Cluster, rng: &SimRng) -> Vec<NodeId> {
    let mut ids = cluster.ids();
    if rng.chance(600) {
        return vec![one(cluster, rng)];
    }
    rng.shuffle(&mut ids);
    let minority = (ids.len() - 1) / 2;
    let count = if rng.chance(800) { minority } else { ids.len() };
    ids.truncate(count.max(1));
    ids.sort_unstable();
    ids
}
