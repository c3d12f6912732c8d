//! The workloads of a simulated cluster: those of `kelp-workloads`, and two that need a simulator.

pub(super) mod probe;
mod users;

use std::sync::Arc;
use std::time::Duration;

use kelp_client::Tls;
use kelp_workloads::{Addresses, Target};
pub(crate) use kelp_workloads::{Env, EnvParts, Violation, Workload};
pub(super) use kelp_workloads::{general, of_redis_port};
pub(crate) use probe::Unanswered;
pub(super) use users::NAME as USERS;

use super::setup::{CLIENT_PORT, RESP_PORT, address};

/// Minimum acknowledged operations per virtual minute for a conclusive run.
pub(crate) const ACKNOWLEDGED_PER_MINUTE_MIN: u64 = 500;

/// Minimum acknowledged operations in a fault phase; low, since a majority may mostly be down.
pub(crate) fn acknowledged_under_faults_min(time: Duration) -> u64 {
    time.as_secs() * 5 / 4
}

/// The simulated nodes, as clients see them.
pub(super) fn target(tls: Option<Tls>) -> Target {
    let addresses = |port| -> Addresses { Arc::new(move |node| address(node, port).to_string()) };
    Target {
        client_port: Some(addresses(CLIENT_PORT)),
        redis_port: Some(addresses(RESP_PORT)),
        tls,
        // The reference model covers database 0, and no collections.
        redis_database: 1,
        reports_down: true,
        ..Target::default()
    }
}

/// All workloads, in an order that does not change with their number.
pub(crate) fn all() -> Vec<Arc<dyn Workload>> {
    [kelp_workloads::all(), vec![Arc::new(users::Users)]].concat()
}

/// The workload of this name: one of [`all`], or that of the scenario `held-writes`.
pub(crate) fn named(name: &str) -> Option<Arc<dyn Workload>> {
    all()
        .into_iter()
        .chain(kelp_workloads::named("redis-holds"))
        .find(|workload| workload.name() == name)
}

#[cfg(test)]
mod tests;
