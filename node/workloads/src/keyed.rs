//! The common form of the workloads whose only state is one ring of keys.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::env::Env;
use crate::keys::KeyRing;
use crate::{Violation, Workload, final_reads};
use kelp_history::{Call, Finding, Operation};

/// A workload whose clients take their keys, or the names of groups of keys, from one ring.
pub(crate) struct Keyed {
    name: &'static str,
    keys: KeyRing,
    clients: Clients,
    last_read: fn(Bytes) -> Operation,
    verify: fn(&[Call]) -> Result<(), Finding>,
}

/// Creates the client tasks.
type Clients = fn(&Env, &KeyRing) -> Vec<BoxFuture<'static, ()>>;

impl Keyed {
    /// A workload that reads each key in the end, and that only the history checkers verify.
    pub(crate) fn new(name: &'static str, keys: KeyRing, clients: Clients) -> Self {
        Self {
            name,
            keys,
            clients,
            last_read: |key| Operation::Read { key },
            verify: |_| Ok(()),
        }
    }

    /// Sets the operation that reads an entry of the ring in the end.
    pub(crate) fn read_by(self, last_read: fn(Bytes) -> Operation) -> Self {
        Self { last_read, ..self }
    }

    /// Sets the workload's own rules.
    pub(crate) fn verified_by(self, verify: fn(&[Call]) -> Result<(), Finding>) -> Self {
        Self { verify, ..self }
    }
}

impl Workload for Keyed {
    fn name(&self) -> &'static str {
        self.name
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        (self.clients)(&env.fork(self.name), &self.keys)
    }

    fn last_reads(&self, env: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        let reads = self.keys.all().into_iter().map(self.last_read);
        final_reads::ask_all_nodes(self.name, env, reads.collect())
    }

    fn check(&self, calls: &[Call]) -> Result<(), Finding> {
        (self.verify)(calls)
    }
}
