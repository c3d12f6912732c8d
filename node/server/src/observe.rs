//! Metrics and logs.
//!
//! Hot paths increment atomics ([`RequestMetrics`]); other values are read at scrape time
//! (`collect`) and cost nothing otherwise. Each node has its own registry, because tests run
//! several in one process. All names and help texts are in [`metrics`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kelp_admin::status_report::ReportedBackups;
use kelp_raft::{Raft, RaftStatus};
use kelp_seams::{Clock, Monotonic, WallMillis};
use kelp_state::shard::ShardState;
use kelp_state::{AppliedTotals, Estimate, GroupId, LogIndex, NodeId};
use kelp_storage::{Database, StorageMetrics};
use prometheus::{Registry, TextEncoder};

use crate::peer::heartbeat::{Heartbeats, PeerLiveness, RefusedHeartbeat};
use crate::peer::{PeerBook, PeerHealth, RefusalReason};
use crate::replica::backups::Backups;
use crate::replica::disk_space::DiskSpace;
use crate::replica::integrity::{Compared, Comparison};
use crate::replica::quarantine::Alarms;
use crate::security::tls::TlsMaterial;

mod access;
mod activity;
mod certificate;
mod collect;
pub mod history;
mod leader;
mod memory;
pub mod metrics;
mod ports;
mod process;
mod relay;
pub mod reports;
mod requests;
mod resp;
mod samples;
#[cfg(test)]
pub(crate) mod tests;
mod traffic;

pub(crate) use crate::replica::proposer::metrics::OutboxMetrics;
pub(crate) use crate::security::handshake_refusal::HandshakeRefusal;
pub(crate) use access::{AccessMetrics, LoginOutcome, OpenUser, PortKind};
pub(crate) use activity::Activity;
pub(crate) use certificate::watch_certificate;
pub(crate) use leader::log_leaders;
pub(crate) use memory::MemoryMetrics;
pub use ports::ConnectionMetrics;
pub(crate) use relay::RelayMetrics;
pub use requests::RequestMetrics;
pub use resp::RespMetrics;
pub(crate) use resp::{CommandResult, ReadAhead};
pub use traffic::{FAILURES, RequestKind};

/// The metrics of one node. Cheap to clone.
#[derive(Clone)]
pub struct Observer {
    registry: Registry,
    inner: Arc<Inner>,
}

/// What a scrape and the sampler read.
struct Inner {
    sources: Arc<dyn Sources>,
    requests: Arc<RequestMetrics>,
    resp: Arc<RespMetrics>,
    connections: Arc<ConnectionMetrics>,
    /// Times of certificate expiry and of the last backup, in milliseconds; 0 for unknown.
    certificate: Arc<AtomicU64>,
    backup: Arc<AtomicU64>,
}

/// Provides the values that are read at each scrape.
pub(crate) trait Sources: Send + Sync + 'static {
    fn raft(&self) -> RaftStatus;
    /// The first entry of the newest term in the log.
    fn term_start(&self) -> Option<LogIndex>;
    fn storage(&self) -> StorageMetrics;
    fn peers(&self) -> Vec<PeerHealth>;
    fn peer_refusals(&self, reason: RefusalReason) -> u64;
    fn heartbeats(&self) -> HeartbeatCounts;
    /// Members that are known to be quarantined.
    fn quarantined(&self) -> BTreeSet<NodeId>;
    fn outbox(&self) -> &OutboxMetrics;
    /// The cluster's feature version, if the state is readable.
    fn features(&self) -> Option<u32>;
    /// Entries that took long to apply.
    fn slow_applies(&self) -> u64;
    /// The size of the data, and what apply has removed.
    fn data(&self) -> (Estimate, AppliedTotals);
    /// The keys of all databases, if that is known without a walk over the state.
    fn key_count(&self) -> Option<u64>;
    /// Results of the comparison with the other replicas.
    fn compared(&self) -> Compared;
    /// Free bytes on the data disk. Must not block.
    fn disk_free(&self) -> Option<u64>;
    /// Resident bytes of the process. Must not block.
    fn memory(&self) -> Option<u64>;
    /// The memory shares and their use.
    fn memory_use(&self) -> Arc<MemoryMetrics>;
    /// The node's certificates and CAs.
    fn material(&self) -> Option<&TlsMaterial>;
    /// The scheduled backups, and how often their archive broke off.
    fn backups(&self) -> Option<(ReportedBackups, u64)>;
    /// This node's shard, and what it has applied about shards.
    fn shard(&self) -> (GroupId, Option<Arc<ShardState>>);
    /// The current monotonic time.
    fn now(&self) -> Monotonic;
    fn wall(&self) -> WallMillis;
}

/// The exported heartbeat and telemetry values.
#[derive(Clone, Debug)]
pub(crate) struct HeartbeatCounts {
    pub(crate) peers: Vec<PeerLiveness>,
    pub(crate) refused: Vec<(RefusedHeartbeat, u64)>,
    pub(crate) dropped: u64,
    pub(crate) telemetry: Vec<(String, f64)>,
    pub(crate) telemetry_datagrams: u64,
    pub(crate) telemetry_dropped: u64,
}

impl HeartbeatCounts {
    fn of(heartbeats: &Heartbeats) -> Self {
        let refused = RefusedHeartbeat::ALL.into_iter();
        Self {
            peers: heartbeats.peers(),
            refused: refused
                .map(|reason| (reason, heartbeats.refused(reason)))
                .collect(),
            dropped: heartbeats.dropped(),
            telemetry: heartbeats.telemetry(),
            telemetry_datagrams: heartbeats.gauges().datagrams(),
            telemetry_dropped: heartbeats.gauges().dropped(),
        }
    }
}

/// The parts of a running node that are observed.
pub(crate) struct NodeSources {
    pub(crate) raft: Raft,
    pub(crate) database: Database,
    pub(crate) book: Arc<PeerBook>,
    pub(crate) heartbeats: Arc<Heartbeats>,
    pub(crate) alarms: Arc<Alarms>,
    pub(crate) outbox: Arc<OutboxMetrics>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) comparison: Arc<Comparison>,
    pub(crate) memory: Arc<MemoryMetrics>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) material: TlsMaterial,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Sources for NodeSources {
    fn raft(&self) -> RaftStatus {
        self.raft.status()
    }

    fn term_start(&self) -> Option<LogIndex> {
        self.raft.term_start()
    }

    fn storage(&self) -> StorageMetrics {
        let mut metrics = self.database.metrics();
        metrics.disk_full |=
            self.disk_space.is_own_disk_full() || self.disk_space.refusal().is_some();
        metrics
    }

    fn peers(&self) -> Vec<PeerHealth> {
        self.book.health()
    }

    fn peer_refusals(&self, reason: RefusalReason) -> u64 {
        self.book.refusals(reason)
    }

    fn heartbeats(&self) -> HeartbeatCounts {
        HeartbeatCounts::of(&self.heartbeats)
    }

    fn quarantined(&self) -> BTreeSet<NodeId> {
        let raised = self.alarms.raised();
        raised.iter().map(|notice| notice.node).collect()
    }

    fn outbox(&self) -> &OutboxMetrics {
        &self.outbox
    }

    fn features(&self) -> Option<u32> {
        self.raft.state().view().features().ok()
    }

    fn slow_applies(&self) -> u64 {
        self.raft.slow_apply_count()
    }

    fn data(&self) -> (Estimate, AppliedTotals) {
        let counts = self.raft.counts();
        (counts.estimate(self.raft.now()), counts.totals())
    }

    fn key_count(&self) -> Option<u64> {
        self.raft.counts().known_key_count()
    }

    fn compared(&self) -> Compared {
        self.comparison.counts()
    }

    fn material(&self) -> Option<&TlsMaterial> {
        Some(&self.material)
    }

    fn disk_free(&self) -> Option<u64> {
        self.heartbeats.disk_free_bytes()
    }

    fn memory(&self) -> Option<u64> {
        self.heartbeats.memory_bytes()
    }

    fn memory_use(&self) -> Arc<MemoryMetrics> {
        Arc::clone(&self.memory)
    }

    fn backups(&self) -> Option<(ReportedBackups, u64)> {
        let report = self.backups.report(self.clock.wall())?;
        Some((report, self.backups.break_count()))
    }

    fn shard(&self) -> (GroupId, Option<Arc<ShardState>>) {
        (self.raft.group(), self.raft.shard_state())
    }

    fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    fn wall(&self) -> WallMillis {
        self.clock.wall()
    }
}

impl Observer {
    /// Observes a node made of these parts, whose Redis port has these commands.
    pub(crate) fn new(sources: NodeSources, redis_commands: &'static [&'static str]) -> Self {
        let observer = Self::over(Arc::new(sources), redis_commands);
        let process = process::ProcessCollector::new();
        let registered = observer.registry.register(Box::new(process));
        registered.expect("no family of ours begins with process_");
        observer
    }

    /// Observes arbitrary sources, such as those of tests.
    pub(crate) fn over(sources: Arc<dyn Sources>, redis_commands: &'static [&'static str]) -> Self {
        let inner = Arc::new(Inner {
            sources,
            requests: Arc::default(),
            resp: Arc::new(RespMetrics::new(redis_commands)),
            connections: Arc::default(),
            certificate: Arc::default(),
            backup: Arc::default(),
        });
        let registry = Registry::new();
        let collector = collect::NodeCollector::new(Arc::clone(&inner));
        let registered = registry.register(Box::new(collector));
        registered.expect("family names are distinct, as a test asserts");
        Self { registry, inner }
    }

    /// The connection and memory counters of the client ports.
    pub fn connections(&self) -> Arc<ConnectionMetrics> {
        Arc::clone(&self.inner.connections)
    }

    /// The request counters of the client port.
    pub fn requests(&self) -> Arc<RequestMetrics> {
        Arc::clone(&self.inner.requests)
    }

    /// The command counters of the Redis port.
    pub fn resp(&self) -> Arc<RespMetrics> {
        Arc::clone(&self.inner.resp)
    }

    /// Sets the expiry time of the node's certificate, for alerts.
    pub(crate) fn set_certificate_expiry(&self, not_after: WallMillis) {
        let certificate = &self.inner.certificate;
        certificate.store(not_after.get(), Ordering::Relaxed);
    }

    /// The certificate's expiry time, in Unix milliseconds.
    pub(crate) fn certificate_expiry(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.inner.certificate)
    }

    /// The completion time of the last backup, in Unix milliseconds; 0 for never.
    pub(crate) fn backup_taken(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.inner.backup)
    }

    /// All metrics in Prometheus' text format.
    pub fn render(&self) -> String {
        let families = self.registry.gather();
        match TextEncoder::new().encode_to_string(&families) {
            Ok(text) => text,
            Err(error) => {
                tracing::error!(%error, "metrics cannot be rendered");
                String::new()
            }
        }
    }
}
