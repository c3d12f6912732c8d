//! One simulation run: the cluster, its clients, fault injection and checks.
//!
//! ```text
//! warm-up | chaos: faults at random | core: a majority healed, the rest broken; progress demanded
//!         | calm: all healed, traffic | converge: equal everywhere | last reads | checks
//! ```

mod active_faults;
mod catch_up;
mod deadlines;
mod end;
mod logged;
mod majority;
mod numbers;
mod replicas;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelp_history::{History, KeysReport};
use kelp_seams::Clock;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId};
use tokio::sync::watch;

use super::cluster::Cluster;
use super::facts::{Fact, Finder, Sample};
use super::failure::Failure;
use super::invariants::{CommittedLog, Invariants};
use super::nemesis::Nemesis;
use super::plan::{FaultKind, Plan};
use super::report::Outcome;
use super::workload::{self, Env, EnvParts, Workload};
use super::{Host, SimRng, Trace, certificates, panics};
use active_faults::ActiveFaults;
use deadlines::Deadlines;

/// After healing, a run that lacks acknowledged operations goes on for periods of this length, as
/// long as each brings one per second.
const FLOOR_PERIOD: Duration = Duration::from_mins(1);

/// Minimum number of fault kinds that must take effect, if the run has that many.
const STRIKING_KINDS_MIN: usize = 3;

/// Maximum extra time to reach that number, and the minimum of operations under faults. A disk
/// fault only takes effect when the disk is used.
const STRIKES_DEADLINE: Duration = Duration::from_mins(1);

/// Faults pause after this long with next to no progress: a cluster without a majority tests little.
const STARVED_AFTER: Duration = Duration::from_secs(10);

/// The length of that pause.
const FAULT_BREAK: Duration = Duration::from_secs(3);

/// A running simulation.
pub(crate) struct World {
    pub(super) plan: Plan,
    pub(super) cluster: Cluster,
    /// Those of each shard that has run.
    invariants: BTreeMap<GroupId, Invariants>,
    /// A shard whose log a recovery has ended.
    unchecked: Option<GroupId>,
    finder: Finder,
    /// The number of process exits already inspected.
    ends_seen: usize,
    nemeses: Vec<Nemesis>,
    active_faults: ActiveFaults,
    /// `None` in scenarios, whose situations depend on which requests are sent.
    deadlines: Option<Deadlines>,
    /// How many operations were acknowledged during the time of faults, once it is over.
    under_faults: Option<u64>,
    workloads: Vec<Arc<dyn Workload>>,
    env: Env,
    /// The coverage of the per-key check, once it has run.
    pub(super) keys: KeysReport,
    stop: watch::Sender<bool>,
    rng: SimRng,
}

/// Runs `script` in a world of `plan`, to its end or to the first failure.
pub(crate) fn run(
    plan: Plan,
    trace: &Trace,
    script: impl FnOnce(&mut World) -> Result<(), Failure>,
) -> Outcome {
    let mut world = World::new(plan, trace.clone());
    let failure = script(&mut world).err();
    Outcome {
        report: world.report(),
        failure,
    }
}

impl World {
    /// A world before its first tick.
    pub(crate) fn new(mut plan: Plan, trace: Trace) -> Self {
        panics::watch();
        if plan.faults.contains(&FaultKind::Names) {
            (plan.knobs.wire, plan.knobs.peer_names) = (true, true);
        }
        let rng = SimRng::new(plan.seed);
        let mut cluster = Cluster::new(plan.knobs.clone(), plan.log, &rng.fork("cluster"), trace);
        cluster.allow_damage(plan.budget);
        cluster.network().set_profile(plan.profile);
        let (stop, stopped) = watch::channel(false);
        let network = cluster.network().clone();
        let clock = Arc::new(cluster.clock().clone()) as Arc<dyn Clock>;
        let is_tls = plan.knobs.client_tls;
        let env = Env::new(EnvParts {
            transports: Arc::new(move |host| network.transport(Host::Client(host.0))),
            nodes: cluster.ids(),
            clients: plan.clients,
            nodes_leave: plan.faults.contains(&FaultKind::Members),
            target: workload::target(is_tls.then(|| certificates::client_tls(Arc::clone(&clock)))),
            rng: rng.fork("workload"),
            clock,
            stop: stopped,
        });
        let named = plan.workloads.iter();
        let workloads = named
            .map(|name| workload::named(name).expect("a plan names only known workloads"))
            .collect();
        Self {
            plan,
            finder: Finder::default(),
            unchecked: None,
            ends_seen: 0,
            invariants: [(FIRST_SHARD, Invariants::new(cluster.trace().clone()))].into(),
            cluster,
            nemeses: Vec::new(),
            active_faults: ActiveFaults::default(),
            deadlines: None,
            under_faults: None,
            workloads,
            env,
            keys: KeysReport::default(),
            stop,
            rng: rng.fork("world"),
        }
    }

    /// All entries that some node of shard 0 has shown as committed.
    pub(crate) fn committed(&self) -> &CommittedLog {
        self.committed_in(FIRST_SHARD)
    }

    /// The calls of all clients, and the faults.
    pub(crate) fn history(&self) -> &History {
        self.env.history()
    }

    /// How many operations of this kind were acknowledged so far.
    pub(crate) fn acknowledged_of(&self, kind: &str) -> u64 {
        let counts = self.env.tally().counts();
        counts.by_kind.get(kind).copied().unwrap_or(0)
    }

    /// How many operations of clients that know only this node were acknowledged so far.
    pub(crate) fn acknowledged_at(&self, node: NodeId) -> u64 {
        let counts = self.env.tally().counts();
        counts.by_node.get(&node).copied().unwrap_or(0)
    }

    /// How many operations were refused, or have an unknown outcome, so far.
    pub(crate) fn unacknowledged(&self) -> u64 {
        let counts = self.env.tally().counts();
        counts.failed + counts.unknown
    }

    /// How often the run reached `fact`.
    pub(crate) fn count(&self, fact: Fact) -> u64 {
        self.finder.facts.count(fact)
    }

    /// The machines of all clients so far.
    pub(crate) fn client_hosts(&self) -> Vec<Host> {
        self.env
            .hosts()
            .into_iter()
            .map(|host| Host::Client(host.0))
            .collect()
    }

    /// How many operations were acknowledged so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.env.tally().acknowledged()
    }

    /// Starts all nodes and all clients.
    pub(crate) fn start(&mut self) {
        self.cluster.start_all();
        for workload in &self.workloads {
            for client in workload.clients(&self.env.of(&**workload)) {
                self.cluster.clients().spawn(client);
            }
        }
    }

    /// Runs all phases, with the random faults of the plan.
    pub(super) fn run(&mut self) -> Result<(), Failure> {
        let phases = self.plan.phases;
        self.start();
        self.deadlines = Some(Deadlines::new());
        self.pass(phases.warm_up)?;
        self.note("chaos");
        let now = self.cluster.now();
        let kinds = self.plan.faults.iter();
        if self.plan.faults.contains(&FaultKind::Members) {
            self.cluster.enable_joins();
        }
        self.nemeses = kinds
            .map(|kind| Nemesis::new(*kind, &self.plan, now))
            .collect();
        self.pass_with_faults(phases.chaos)?;
        if self.plan.faults.contains(&FaultKind::Members) {
            self.settle()?;
        }
        self.heal_core()?;
        self.finish()
    }

    /// Heals everything, lets traffic continue for a while, and makes the last checks.
    ///
    /// # Errors
    /// The first failed check.
    pub(crate) fn finish(&mut self) -> Result<(), Failure> {
        self.note("calm");
        self.heal_all();
        self.pass(self.plan.phases.calm)?;
        self.demand_service_of_all()?;
        self.reach_floor()?;
        self.end_clients();
        self.converge()?;
        self.last_reads()?;
        self.check()
    }

    /// Goes on until enough operations are acknowledged, or a period passes with too few of them.
    fn reach_floor(&mut self) -> Result<(), Failure> {
        let is_reached = |world: &Self| {
            world.cluster.may_halt()
                || world.acknowledged() >= workload::ACKNOWLEDGED_PER_MINUTE_MIN
        };
        loop {
            let before = self.acknowledged();
            self.pass_until(FLOOR_PERIOD, is_reached)?;
            if is_reached(self) || self.acknowledged() - before < FLOOR_PERIOD.as_secs() {
                return Ok(());
            }
        }
    }

    /// Runs one tick and all checks.
    pub(super) fn tick(&mut self) -> Result<(), Failure> {
        self.cluster.tick();
        self.mark_faults();
        let panics = panics::take();
        if let Some(first) = panics.into_iter().next() {
            return Err(Failure::Panic(first));
        }
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.check(&self.cluster, &self.env, self.plan.profile)?;
        }
        for node in self.cluster.nodes().filter(|node| !node.is_serving()) {
            self.env.record_down(node.id());
        }
        self.check_invariants()
    }

    fn check_invariants(&mut self) -> Result<(), Failure> {
        for node in self.cluster.take_damaged() {
            for invariants in self.invariants.values_mut() {
                invariants.exempt(node);
            }
            self.env.give_up(node);
        }
        for node in self.cluster.departed() {
            self.env.give_up(*node);
            self.env.record_down(*node);
        }
        self.check_replicas()?;
        // The facts are about a single group.
        if !self.plan.knobs.sharded {
            self.find_facts();
        }
        Ok(())
    }

    fn find_facts(&mut self) {
        let invariants = &self.invariants[&FIRST_SHARD];
        let samples = self.cluster.nodes().filter_map(|node| {
            Some(Sample {
                node: node.id(),
                incarnation: node.starts(),
                replica: *invariants.last_seen(node.id())?,
                work: node.replica()?.inspect_work(),
                torn_writes: node.disk().counters().torn_writes,
            })
        });
        let samples: Vec<_> = samples.collect();
        let network = self.cluster.network();
        self.finder
            .observe(self.cluster.now(), network.is_cut(), &samples);
        self.finder.follow(invariants.committed());
        for (_, exit) in &self.cluster.ended()[self.ends_seen..] {
            self.ends_seen += 1;
            if exit.damaged {
                self.finder.facts.record(Fact::DamageFound);
            }
            if exit.scrubbed {
                self.finder.facts.record(Fact::DamageFoundByScrub);
            }
        }
    }

    /// Allows a node that is rebuilt in its own directory to rejoin with the same id.
    pub(crate) fn renewed(&mut self, node: NodeId) {
        for invariants in self.invariants.values_mut() {
            invariants.renewed(node);
        }
    }

    /// Stops all clients after their current operations.
    pub(crate) fn end_clients(&self) {
        self.stop.send_replace(true);
    }

    /// Runs for `time` without injecting new faults.
    ///
    /// # Errors
    /// A panic or a violated invariant.
    pub(crate) fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let until = self.cluster.now() + time;
        while self.cluster.now() < until {
            self.tick()?;
        }
        Ok(())
    }

    fn pass_with_faults(&mut self, time: Duration) -> Result<(), Failure> {
        let before = self.acknowledged();
        let until = self.cluster.now() + time;
        let mut progress = (before, self.cluster.now());
        let wanted = before + workload::acknowledged_under_faults_min(time);
        let is_void = |world: &Self| world.kinds_missing() > 0 || world.acknowledged() < wanted;
        while self.cluster.now() < until
            || (is_void(self) && self.cluster.now() < until + STRIKES_DEADLINE)
        {
            let now = self.cluster.now();
            let enough = progress.0 + workload::acknowledged_under_faults_min(STARVED_AFTER);
            if self.acknowledged() >= enough {
                progress = (self.acknowledged(), now);
            } else if progress.1 + STARVED_AFTER <= now {
                progress.1 = now;
                self.note("breath");
                self.end_faults();
                self.nemeses
                    .iter_mut()
                    .for_each(|nemesis| nemesis.rest(now + FAULT_BREAK));
            }
            for nemesis in &mut self.nemeses {
                nemesis.step(&mut self.cluster);
            }
            self.tick()?;
        }
        self.under_faults = Some(self.acknowledged() - before);
        Ok(())
    }

    /// How many more fault kinds must take effect for a conclusive run.
    fn kinds_missing(&self) -> usize {
        let struck = self.nemeses.iter().filter(|nemesis| nemesis.count() > 0);
        let wanted = STRIKING_KINDS_MIN.min(self.nemeses.len());
        wanted.saturating_sub(struck.count())
    }

    /// Runs until `done` holds. Returns false if `deadline` passes first.
    ///
    /// # Errors
    /// A panic or a violated invariant.
    pub(crate) fn pass_until(
        &mut self,
        deadline: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Failure> {
        let found = self.pass_until_some(deadline, |world| done(world).then_some(()))?;
        Ok(found.is_some())
    }

    /// Runs until `find` returns something; `None` if `deadline` passes first.
    ///
    /// # Errors
    /// A panic or a violated invariant.
    pub(crate) fn pass_until_some<T>(
        &mut self,
        deadline: Duration,
        mut find: impl FnMut(&Self) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let until = self.cluster.now() + deadline;
        while self.cluster.now() < until {
            self.tick()?;
            if let Some(found) = find(self) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn end_faults(&mut self) {
        for nemesis in &mut self.nemeses {
            nemesis.end(&mut self.cluster);
        }
        self.cluster.network().heal_all();
        self.cluster.network().heal_names();
        self.cluster.network().set_profile(self.plan.profile);
    }

    fn heal_all(&mut self) {
        self.end_faults();
        for node in self.cluster.ids() {
            self.cluster.freeze(node, false);
        }
        self.cluster.start_all();
    }

    /// Notes what the run is about to do.
    pub(crate) fn note(&self, text: &str) {
        self.cluster.note("world", format_args!("{text}"));
    }
}
