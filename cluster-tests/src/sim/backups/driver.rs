//! Advances the clusters and their targets tick by tick.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_seams::{Clock, WallMillis};

use super::oracle::Record;
use super::site::{Branch, Sample, Site};
use super::{Bucket, Schedule};
use crate::sim::plan::Plan;
use crate::sim::setup::Knobs;
use crate::sim::{Failure, Report, SimRng, Trace, lock, panics};

/// The limit of each wait: the lease of a pruning, two plans, and the longest pause after a failure.
const WAIT_MAX: Duration = Duration::from_mins(4);

/// How often a condition is checked, in ticks.
const POLL_TICKS: u32 = 5;

pub(super) struct Driver {
    pub(super) plan: Plan,
    pub(super) site: Site,
    /// A second cluster, during one step.
    pub(super) other: Option<Site>,
    /// The histories that have ended.
    pub(super) branches: Vec<Branch>,
    pub(super) samples: Vec<Sample>,
    /// What is known of the site's target.
    pub(super) record: Record,
    pub(super) rng: SimRng,
    pub(super) steps: BTreeMap<String, u64>,
    counters: BTreeMap<String, u64>,
    trace: Trace,
}

impl Driver {
    pub(super) fn new(plan: &Plan, trace: &Trace) -> Self {
        panics::watch();
        let rng = SimRng::new(plan.seed).fork("steps");
        let world = (Duration::ZERO, rng.fork("first site"), trace);
        Self {
            site: Site::new(plan, plan.knobs.clone(), Schedule::draw(&rng), world),
            plan: plan.clone(),
            other: None,
            branches: Vec::new(),
            samples: Vec::new(),
            record: Record::default(),
            rng,
            steps: BTreeMap::new(),
            counters: BTreeMap::new(),
            trace: trace.clone(),
        }
    }

    /// A random stream that no earlier call has returned.
    pub(super) fn new_rng(&self) -> SimRng {
        SimRng::new(self.rng.below(u64::MAX))
    }

    /// A cluster on empty disks with the site's schedule, whose nodes are off.
    pub(super) fn new_site(&self, knobs: Knobs) -> Site {
        let now = Duration::from_nanos(self.site.cluster.now().as_nanos());
        Site::new(
            &self.plan,
            knobs,
            self.site.schedule.clone(),
            (now, self.new_rng(), &self.trace),
        )
    }

    /// Gives the site an empty target, from the next start of its nodes on.
    pub(super) fn change_target(&mut self) {
        self.site.schedule.bucket = Bucket::new(self.new_rng());
        self.record = Record::default();
    }

    /// The site's nodes are off, and may return with another history.
    pub(super) fn end_branch(&mut self) {
        self.branches.push(std::mem::take(&mut self.site.branch));
        lock(&self.site.acknowledged).clear();
    }

    pub(super) fn wall(&self) -> WallMillis {
        self.site.cluster.clock().wall()
    }

    pub(super) fn count(&mut self, name: &str) {
        *self.counters.entry(name.to_owned()).or_default() += 1;
    }

    pub(super) fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let until = self.site.cluster.now() + time;
        while self.site.cluster.now() < until {
            self.tick()?;
        }
        Ok(())
    }

    /// Runs for a random number of seconds.
    pub(super) fn pass_within(&mut self, low: u64, high: u64) -> Result<(), Failure> {
        self.pass(
            self.rng
                .duration(Duration::from_secs(low), Duration::from_secs(high)),
        )
    }

    /// Runs until `find` succeeds. Its last error says what is missing.
    pub(super) fn wait<T>(
        &mut self,
        mut find: impl FnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, Failure> {
        let until = self.site.cluster.now() + WAIT_MAX;
        loop {
            match find(self) {
                Ok(found) => return Ok(found),
                Err(lack) if self.site.cluster.now() >= until => {
                    return Err(Failure::Demand(format!("after {WAIT_MAX:?}: {lack}")));
                }
                Err(_) => self.pass(self.plan.knobs.tick * POLL_TICKS)?,
            }
        }
    }

    pub(super) fn until(
        &mut self,
        lack: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        self.wait(|driver| holds(driver).then_some(()).ok_or_else(|| lack.to_owned()))
    }

    /// Runs until `task` has ended on the machine of the site's clients.
    pub(super) fn complete<T: Send + 'static>(
        &mut self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        let receiver = self.site.cluster.spawn_client(task);
        self.wait(|_| {
            receiver
                .try_recv()
                .map_err(|_| "a command does not end".to_owned())
        })
    }

    pub(super) fn report(&self, seed: u64) -> Report {
        let branches = self.branches.iter().chain([&self.site.branch]);
        let written = branches
            .map(|own| own.writes.len() as u64)
            .max()
            .unwrap_or(0);
        Report {
            virtual_ms: self.site.cluster.now().as_nanos() / 1_000_000,
            nodes: self.plan.knobs.nodes,
            operations: [written, written, 0, 0],
            faults: self.steps.clone(),
            counters: self.counters.clone(),
            ..Report::none(seed, &self.trace)
        }
    }

    pub(super) fn tick(&mut self) -> Result<(), Failure> {
        for site in [&mut self.site].into_iter().chain(&mut self.other) {
            site.cluster.tick();
            self.samples.extend(site.observe());
        }
        self.site.schedule.bucket.advance(self.plan.knobs.tick);
        if let Some(first) = panics::take().into_iter().next() {
            return Err(Failure::Panic(first));
        }
        match self
            .site
            .cluster
            .ended()
            .iter()
            .find(|(_, exit)| exit.reason != "stopped")
        {
            Some((node, exit)) => Err(Failure::Demand(format!(
                "node {node} has exited: {}",
                exit.reason
            ))),
            None => Ok(()),
        }
    }
}
