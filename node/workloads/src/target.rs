//! The servers under test: where they are, how clients log in, and which keys they may use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_client::{Login, Tls, Transport};
use kelp_history::{Change, Operation, Outcome, Seen, Step};
use kelp_wire::NodeId;

use crate::tls_transport::TlsTransport;

/// The `host:port` of each node.
pub type Addresses = Arc<dyn Fn(NodeId) -> String + Send + Sync>;

/// The starts of Kelp's errors that faults cause, and that mean "not executed".
const KELP_REFUSALS: [&str; 6] = [
    "CLUSTERDOWN ",
    "ERR this node cannot read its storage",
    "EXECABORT ",
    "LOADING ",
    "OOM ",
    "TRYAGAIN ",
];

/// The further ones of Redis. Its scripts are lost in a restart.
const REDIS_REFUSALS: [&str; 6] = [
    "BUSY ",
    "MASTERDOWN ",
    "MISCONF ",
    "NOREPLICAS ",
    "NOSCRIPT ",
    "READONLY ",
];

/// The servers under test. At least one of the ports is given.
#[derive(Clone, Default)]
pub struct Target {
    /// The ports of the binary protocol. Without them the servers may be any Redis.
    pub client_port: Option<Addresses>,
    /// The Redis ports.
    pub redis_port: Option<Addresses>,
    /// TLS for clients of both protocols; plaintext without.
    pub tls: Option<Tls>,
    /// The user of all clients.
    pub login: Option<Login>,
    /// The start of every key and channel. The history omits it.
    pub prefix: String,
    /// The database of the general workloads.
    pub database: u8,
    /// The database of those that send Redis commands.
    pub redis_database: u8,
    /// Whether the caller reports each node without a process to `Env::record_down`.
    pub reports_down: bool,
    /// Sends reads of the binary protocol as stale ones of this age, and records them as
    /// linearizable. That must fail the checks.
    pub stale_reads: Option<Duration>,
}

impl Target {
    /// `transport`, with TLS in each of its streams if clients are to use it.
    pub fn secure(&self, transport: Arc<dyn Transport>) -> Arc<dyn Transport> {
        match &self.tls {
            Some(tls) => Arc::new(TlsTransport::new(transport, tls)),
            None => transport,
        }
    }

    /// Whether the servers are known to make Kelp's promises, beyond those of Redis.
    pub(crate) fn is_kelp(&self) -> bool {
        self.client_port.is_some()
    }

    /// Whether a fault explains this error of a Redis port, and the command was not executed.
    pub(crate) fn is_refusal(&self, error: &str) -> bool {
        let has = |starts: &[&str]| starts.iter().any(|start| error.starts_with(start));
        has(&KELP_REFUSALS) || !self.is_kelp() && has(&REDIS_REFUSALS)
    }

    /// `key` as the servers know it.
    pub(crate) fn key(&self, key: impl AsRef<[u8]>) -> Bytes {
        [self.prefix.as_bytes(), key.as_ref()].concat().into()
    }

    /// `operation` as it is sent.
    pub(crate) fn placed(&self, operation: &Operation) -> Operation {
        let mut placed = operation.clone();
        for key in keys_of(&mut placed) {
            *key = self.key(&key);
        }
        placed
    }

    /// Removes the prefix from the keys in a reply.
    pub(crate) fn unplace(&self, outcome: &mut Outcome) {
        if let Outcome::Ok(reply) = outcome
            && let Seen::Records { records, .. } = &mut reply.seen
        {
            for record in records {
                if record.key.starts_with(self.prefix.as_bytes()) {
                    record.key = record.key.slice(self.prefix.len()..);
                }
            }
        }
    }
}

fn keys_of(operation: &mut Operation) -> Vec<&mut Bytes> {
    fn key_of(change: &mut Change) -> &mut Bytes {
        let (Change::Put { key, .. } | Change::Delete { key }) = change;
        key
    }
    match operation {
        Operation::Read { key }
        | Operation::StaleRead { key, .. }
        | Operation::Write { key, .. }
        | Operation::Lease { key, .. }
        | Operation::Expire { key, .. }
        | Operation::Delete { key }
        | Operation::CompareAndSwap { key, .. }
        | Operation::Increment { key, .. }
        | Operation::Append { key, .. } => vec![key],
        Operation::ReadMany { keys } => keys.iter_mut().collect(),
        // The scans of workloads have both bounds.
        Operation::Scan(page) => page.end.iter_mut().chain([&mut page.start]).collect(),
        Operation::Batch(changes) => changes.iter_mut().map(key_of).collect(),
        Operation::Transact { conditions, steps } => {
            let steps = steps.iter_mut().map(|step| match step {
                Step::Read { key } => key,
                Step::Change(change) => key_of(change),
            });
            conditions
                .iter_mut()
                .map(|(key, _)| key)
                .chain(steps)
                .collect()
        }
        Operation::Redis { .. } => Vec::new(),
    }
}
