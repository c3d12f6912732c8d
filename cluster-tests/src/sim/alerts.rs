//! Injects the fault behind each alert in `deploy/` and records the metrics.
//!
//! Alert windows span minutes, which a simulated cluster passes in seconds. The nodes are scraped
//! every five seconds, and `cargo xtask check deploy alerts` has Prometheus evaluate the rules on the
//! samples. The alert must be silent before the fault and fire after it.

mod disks;
mod nodes;
mod requests;
mod scrape;

use std::time::Duration;

use super::plan::{Phases, Plan};
use super::world::World;
use super::{Failure, NetProfile, Trace};

pub(crate) use scrape::Sampled;
use scrape::Scraper;

/// The seed of every simulated fault.
pub(crate) const SEED: u64 = 1;

/// An alert and its fault.
pub(crate) struct Cause {
    /// The alert.
    pub(crate) alert: &'static str,
    /// A threshold in the alert expression, and the smaller value that replaces it in the test.
    pub(crate) shrunk: Option<(&'static str, &'static str)>,
    /// Adapts the default plan to the fault.
    prepare: fn(&mut Plan),
    /// Injects the fault and runs for as long as the alert needs.
    inject: fn(&mut Watched) -> Result<(), Failure>,
}

impl Cause {
    const fn new(alert: &'static str, inject: fn(&mut Watched) -> Result<(), Failure>) -> Self {
        Self {
            alert,
            shrunk: None,
            prepare: |_| {},
            inject,
        }
    }

    const fn prepared(self, prepare: fn(&mut Plan)) -> Self {
        Self { prepare, ..self }
    }

    const fn shrunk(self, from: &'static str, to: &'static str) -> Self {
        Self {
            shrunk: Some((from, to)),
            ..self
        }
    }

    /// Runs a healthy cluster, injects the fault, and returns the samples.
    ///
    /// # Errors
    /// The failure of the run.
    pub(crate) fn inject_fault(&self) -> Result<Sampled, Failure> {
        let mut plan = Plan::of(SEED);
        plan.faults.clear();
        plan.profile = NetProfile::CALM;
        plan.workloads = vec!["register".to_owned()];
        plan.clients = 6;
        plan.knobs = usual(&plan);
        plan.phases = Phases {
            warm_up: Duration::ZERO,
            chaos: Duration::ZERO,
            core: Duration::ZERO,
            calm: Duration::ZERO,
        };
        (self.prepare)(&mut plan);
        let mut world = World::new(plan, Trace::hashed());
        world.start();
        world.pass(SETTLED_AFTER)?;
        let mut watched = Watched {
            scraper: Scraper::new(&world),
            world,
        };
        watched.pass(HEALTHY_PERIOD)?;
        watched.scraper.mark_fault();
        (self.inject)(&mut watched)?;
        Ok(watched.scraper.into_samples())
    }
}

/// Time for the first election and the first connections.
const SETTLED_AFTER: Duration = Duration::from_secs(15);

/// How long the alert has to be silent.
const HEALTHY_PERIOD: Duration = Duration::from_mins(1);

/// Long enough for a rule with a five-minute window and a five-minute `for` clause.
const LONG: Duration = Duration::from_mins(12);

/// All alerts that the faults of simulated clusters cause.
pub(crate) fn causes() -> impl Iterator<Item = &'static Cause> {
    [nodes::CAUSES, requests::CAUSES, disks::CAUSES]
        .into_iter()
        .flatten()
}

/// Three nodes of usual size.
fn usual(plan: &Plan) -> super::setup::Knobs {
    use kelp_raft::{LogRetention, Timing};
    use kelp_storage::DatabaseOptions;

    super::setup::Knobs {
        nodes: 3,
        tick: Duration::from_millis(4),
        wire: false,
        client_tls: false,
        resp_outage: kelp_server::node::RespOutage::Errors,
        timing: Timing::default(),
        database: DatabaseOptions {
            scrub_interval: None,
            ..kelp_server::node::database_options()
        },
        disk_free_min: 0,
        retention: LogRetention::default(),
        disk_speed: super::disk::DiskSpeed::FAST,
        drift_ppm_max: 0,
        ..plan.knobs.clone()
    }
}

/// A cluster whose metrics are scraped.
struct Watched {
    world: World,
    scraper: Scraper,
}

impl Watched {
    /// Advances time while scraping.
    fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let until = self.world.cluster.now() + time;
        while self.world.cluster.now() < until {
            self.scraper.scrape(&mut self.world)?;
        }
        Ok(())
    }

    /// Advances time until a series of `metric` has been above `threshold` for `hold`.
    ///
    /// Gives up after three times `hold`. The alert is then silent, which fails its check.
    fn pass_until_held_above(
        &mut self,
        metric: &str,
        threshold: f64,
        hold: Duration,
    ) -> Result<(), Failure> {
        let until = self.world.cluster.now() + 3 * hold;
        while self.scraper.sampled().time_above(metric, threshold) <= hold
            && self.world.cluster.now() < until
        {
            self.scraper.scrape(&mut self.world)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
