//! The clients that keep the slot rule, but that a split would slow down. A check lists them.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};

use kelp_admin::lock::lock;
use serde::{Deserialize, Serialize};

/// Enough to find the applications.
const CLIENT_COUNT_MAX: usize = 32;

/// What one node has seen on its Redis port during a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AffectedClients {
    /// The pipelines that would wait at a change of shard.
    pub waiting_pipelines: u64,
    /// The addresses of the first connections that were seen with CLIENT TRACKING on.
    pub caching_clients: Vec<String>,
}

/// The id of the newest check, and what it has seen.
#[derive(Default)]
pub(crate) struct Affected(Mutex<(u64, AffectedClients)>);

impl Affected {
    pub(crate) fn add_pipeline(&self, check: u64) {
        self.since(check).1.waiting_pipelines += 1;
    }

    pub(crate) fn add_caching_client(&self, check: u64, address: SocketAddr) {
        let address = address.to_string();
        let known = &mut self.since(check).1.caching_clients;
        if known.len() < CLIENT_COUNT_MAX && !known.contains(&address) {
            known.push(address);
        }
    }

    pub(crate) fn report(&self, check: u64) -> AffectedClients {
        self.since(check).1.clone()
    }

    fn since(&self, check: u64) -> MutexGuard<'_, (u64, AffectedClients)> {
        let mut seen = lock(&self.0);
        if seen.0 < check {
            *seen = (check, AffectedClients::default());
        }
        seen
    }
}
