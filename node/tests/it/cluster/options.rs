//! How the nodes of a test differ from the defaults.

use std::time::Duration;

use kelp_raft::SNAPSHOT_BYTES_PER_SECOND;
use kelp_server::node::{NodeLimits, TelemetryMode, database_options};
use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_state::KnownFeatures;
use kelp_storage::DatabaseOptions;

/// Per-test overrides.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(crate) struct ClusterOptions {
    pub(crate) limits: NodeLimits,
    /// The memory ceiling of each node.
    pub(crate) memory_bytes: Option<u64>,
    /// The client ports speak nothing but TLS.
    pub(crate) tls_only: bool,
    /// The HTTP port follows the rules for an address that other hosts can reach.
    pub(crate) is_http_public: bool,
    /// The client ports also speak TLS, with or without a client certificate.
    pub(crate) logins: bool,
    /// Drops all datagrams from the start.
    pub(crate) udp_blocked: bool,
    pub(crate) telemetry: TelemetryMode,
    /// Flushes early, and reads table blocks from disk every time.
    pub(crate) small_tables: bool,
    /// Overrides the size at which a memtable is flushed.
    pub(crate) memtable_bytes: Option<usize>,
    /// Overrides the interval of the replica consistency check.
    pub(crate) compared_every: Option<Duration>,
    /// The node that advertises an unreachable client address.
    pub(crate) hidden: Option<u16>,
    /// The nodes up to this id have a port for Redis Cluster clients.
    pub(crate) cluster_port_count: u16,
    /// The nodes up to this id have a port for Redis Sentinel clients.
    pub(crate) sentinel_port_count: u16,
    pub(crate) resp_outage: kelp_server::node::RespOutage,
    /// Whether the nodes support only the feature versions of the last release.
    pub(crate) is_last_release: bool,
    /// A snapshot is sent so slowly that its receiver never catches up.
    pub(crate) stalls_snapshots: bool,
    /// Overrides the 10 s in which a client must complete a frame or a login.
    pub(crate) frame_seconds: Option<u64>,
}

impl ClusterOptions {
    pub(super) fn features(&self) -> KnownFeatures {
        let mut features = KNOWN_FEATURES;
        if self.is_last_release {
            features.newest = SERVING_FEATURES;
        }
        features
    }

    /// The defaults, with a change.
    pub(crate) fn with(change: impl FnOnce(&mut Self)) -> Self {
        let mut options = Self::default();
        change(&mut options);
        options
    }

    pub(super) fn snapshot_bytes_per_second(self) -> u64 {
        if self.stalls_snapshots {
            1
        } else {
            SNAPSHOT_BYTES_PER_SECOND
        }
    }

    pub(super) fn database(self) -> DatabaseOptions {
        let mut options = database_options();
        options.memtable_bytes = self.memtable_bytes.unwrap_or(options.memtable_bytes);
        if self.small_tables {
            options.flush_interval = Duration::from_millis(100);
            options.block_cache_bytes = 0;
        }
        if self.compared_every.is_some() {
            options.scrub_interval = self.compared_every;
        }
        options
    }
}
