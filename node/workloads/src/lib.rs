//! Client workloads and their checks, for the simulator and for `kelp verify`.
//!
//! A [`Workload`] is a set of clients and a check. Each client runs a loop of request, reply and
//! pause. An [`Env`] gives them the network, the [`Target`], randomness, time and the history.
//! General checkers verify the history; the workload checks its own rules, such as that no element
//! appears in a list twice. A check needs the history alone, so it also serves a saved one.
//!
//! ```text
//! load and faults              stop        all healed          end
//! clients ────────────────────▶ │ ── last_reads ────────────▶ check
//! ```
//!
//! A run proves nothing unless enough was acknowledged: see [`Tally`].
//!
//! Most modules are one workload each. Those that send Redis commands are in `redis_port`. What
//! only a client can see goes into the history as a note. The history omits the prefix of the keys.

mod any_client;
mod append;
mod bank;
mod batches;
mod bulk;
mod chains;
mod counter;
mod env;
mod factory;
mod final_reads;
mod keyed;
mod keys;
mod leases;
mod lists;
mod mirror;
mod monotonic;
mod pace;
mod pipeline;
mod process;
mod random;
mod range;
mod rate;
mod raw;
mod redis;
mod redis_port;
mod register;
mod retries;
mod scans;
mod set;
mod steady;
mod tally;
mod target;
mod tls_transport;
mod uploads;
mod watch_loss;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::BoxFuture;
use kelp_history::{Call, Finding};

pub use bulk::{Bulk, BulkOptions};
pub use env::{ClientHost, Env, EnvParts, ReachedNodes, Transports};
pub use factory::ClientFactory;
pub use random::Random;
pub use raw::put_or_get;
pub use redis::{RedisClient, RedisConnection, RedisError};
pub use redis_port::{JOBS, ListResult, ListStep, all as of_redis_port, large_jobs};
pub use steady::NAME as STEADY;
pub use tally::{Counts, Tally};
pub use target::{Addresses, Target};
pub use watch_loss::{WatchLoss, WatchLosses};

/// A kind of traffic, and what must be true of it.
pub trait Workload: Send + Sync {
    /// Its name, in options and reports. Its keys begin with it, unless it sends Redis commands.
    fn name(&self) -> &'static str;

    /// The client tasks. After the stop signal, each ends when its current operation does.
    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>>;

    /// Records final reads through each node. Run it after faults are healed and clients stopped.
    ///
    /// # Errors
    /// A node did not serve the reads in time.
    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>>;

    /// Checks the workload's own rules against all calls of a run. By default there are none.
    ///
    /// # Errors
    /// The first anomaly found.
    fn check(&self, _calls: &[Call]) -> Result<(), Finding> {
        Ok(())
    }
}

/// A violation of a workload's rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{workload}: {text}")]
pub struct Violation {
    /// The workload that found it.
    pub workload: &'static str,
    /// The description.
    pub text: String,
}

/// All workloads that suit the simulator, in an order that does not change with their number.
pub fn all() -> Vec<Arc<dyn Workload>> {
    let others = vec![Arc::new(steady::workload()), redis_port::fresh()];
    [general(), of_redis_port(), others].concat()
}

/// The workloads with varied traffic whose calls the general checkers understand.
pub fn general() -> Vec<Arc<dyn Workload>> {
    vec![
        Arc::new(register::workload()),
        Arc::new(set::Set::default()),
        Arc::new(counter::workload()),
        Arc::new(append::workload()),
        Arc::new(monotonic::Monotonic::default()),
        Arc::new(scans::workload()),
        Arc::new(batches::workload()),
        Arc::new(retries::Retries::new()),
        Arc::new(pipeline::workload()),
        Arc::new(leases::workload()),
        Arc::new(mirror::Mirror::new()),
        Arc::new(bank::workload()),
        Arc::new(chains::workload()),
        Arc::new(uploads::workload()),
    ]
}

/// The workload of this name: one of [`all`], [`JOBS`], `ttl`, `expiry` or `mutex`. The last three need
/// TTLs that count elapsed time, which is not promised if all machines reboot, as they do in the simulator.
pub fn named(name: &str) -> Option<Arc<dyn Workload>> {
    all()
        .into_iter()
        .chain(redis_port::timed())
        .chain([redis_port::jobs(), redis_port::holds()])
        .find(|workload| workload.name() == name)
}

/// Ignores poison: the run fails with the panic itself, and its report must still be made.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
