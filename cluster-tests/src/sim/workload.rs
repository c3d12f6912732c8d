//! Client workloads for a simulated cluster, and their checks.
//!
//! A [`Workload`] is a set of clients and a check. The clients run on one simulated machine, each
//! in a loop of request, reply and pause. An [`Env`] gives them the network, nodes, randomness,
//! time and the history. General checkers verify the history; the workload checks its own rules,
//! such as that no element appears in a list twice.
//!
//! ```text
//! warm-up, chaos, liveness     stop        all healed          end
//! clients ────────────────────▶ │ ── last_reads ────────────▶ check
//! ```
//!
//! A run proves nothing unless enough was acknowledged: see [`Tally`].

mod any_client;
mod append;
mod bank;
mod batches;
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
pub(super) mod probe;
mod process;
mod range;
mod raw;
mod redis;
mod redis_port;
mod register;
mod retries;
mod scans;
mod set;
mod tally;
mod tls_transport;
mod uploads;
mod users;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

pub use any_client::{AnyClient, InvalidReply};
pub use env::{Env, EnvParts, Transports};
pub use factory::ClientFactory;
pub use keys::KeyRing;
pub use probe::Unanswered;
pub use process::Process;
pub use raw::RawClient;
pub use redis::{RedisClient, RedisError, RespValue};
pub(super) use redis_port::all as of_redis_port;
pub use tally::{Counts, Tally};
pub(super) use users::NAME as USERS;

/// Minimum acknowledged operations per virtual minute for a conclusive run.
pub const ACKNOWLEDGED_PER_MINUTE_MIN: u64 = 500;

/// Minimum acknowledged operations in a fault phase; low, since a majority may mostly be down.
pub fn acknowledged_under_faults_min(time: Duration) -> u64 {
    time.as_secs() * 5 / 4
}

/// A kind of traffic, and what must be true of it.
pub trait Workload: Send + Sync {
    /// Its name, in the options of the simulator and in reports.
    fn name(&self) -> &'static str;

    /// The client tasks. After the stop signal, each ends when its current operation does.
    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>>;

    /// Records final reads through each node. Run it after faults are healed and clients stopped.
    ///
    /// # Errors
    /// A node did not serve the reads in time.
    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>>;

    /// Checks the workload's own rules against the history. By default there are none, and only
    /// an invalid reply that a client has recorded is a violation.
    ///
    /// # Errors
    /// The violation found.
    fn check(&self, env: &Env) -> Result<(), Violation> {
        env.verify(self.name(), |_| Ok(()))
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

/// All workloads, in an order that does not change with their number.
pub fn all() -> Vec<Arc<dyn Workload>> {
    [general(), of_redis_port(), vec![Arc::new(users::Users)]].concat()
}

/// The workloads whose calls are in the history.
pub(super) fn general() -> Vec<Arc<dyn Workload>> {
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

/// The workload of this name.
pub fn named(name: &str) -> Option<Arc<dyn Workload>> {
    all().into_iter().find(|workload| workload.name() == name)
}

#[cfg(test)]
mod tests;
