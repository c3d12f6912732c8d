//! The options of a group, and their mapping to an openraft configuration.
//!
//! Timing and the retention of the log are tunable. Everything else is fixed here because a
//! different value is unsafe or breaks an assumption elsewhere in the crate; each such line says
//! which.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use kelp_state::{ClusterId, GroupId, KnownFeatures, NodeId};
use kelp_storage::{Database, Seams};
use openraft::{Config, SnapshotPolicy};

use crate::applier::observer::ApplyObserver;
use crate::base::error::StartError;
use crate::base::timing::Timing;
use crate::log::backlog::UNAPPLIED_MAX;
use crate::rpc::bus::PeerBus;
use crate::snapshot::retention::LogRetention;

/// The default [`RaftOptions::append_entries_max`]. The byte limit usually applies first.
pub const APPEND_ENTRIES_MAX: NonZeroU64 = NonZeroU64::new(4096).expect("it is not 0");

/// The default [`RaftOptions::near_time_max`]: above a round trip on one machine or switch, and below
/// one between two zones.
pub const NEAR_TIME_MAX: Duration = Duration::from_micros(400);

/// The default [`RaftOptions::changes_bytes_max`]: seconds of changes at full load, or hours in a
/// cluster that stores configuration.
pub const CHANGES_BYTES_MAX: usize = 32 << 20;

/// Messages waiting for the Raft core. The proposer admits by bytes long before; this only bounds
/// the memory of a core that is stuck.
const CORE_QUEUE_MAX: u64 = 8192;

/// Capacity of the state machine's command queue. It must never fill up, or the core blocks; see
/// [`backlog`](crate::log::backlog). A command takes a few hundred bytes; its entries stay in the log.
const APPLY_QUEUE_MAX: u64 = 8 * UNAPPLIED_MAX;

/// Delays between attempts to reach a peer. Short ones first, so that a restarted peer rejoins
/// within a heartbeat or two; the last repeats for ever.
const RECONNECT_BACKOFF: &str = "25ms 50ms 100ms 200ms ..500ms";

/// The identity and configuration of a replica.
#[derive(Debug, Clone)]
pub struct RaftOptions {
    /// Identity of this node within the cluster, never reused.
    pub node: NodeId,
    /// Identity of the cluster.
    pub cluster: ClusterId,
    /// The Raft group; a node has one replica of it.
    pub group: GroupId,
    /// Election and heartbeat timing.
    pub timing: Timing,
    /// How much of the log is kept.
    pub retention: LogRetention,
    /// Memory for the newest changes, which watchers read; usually [`CHANGES_BYTES_MAX`].
    pub changes_bytes_max: usize,
    /// Log entries per append request, at most; usually [`APPEND_ENTRIES_MAX`]. Fewer make a follower
    /// that lags catch up more slowly, since each request costs it a sync.
    pub append_entries_max: NonZeroU64,
    /// A follower whose round trips to the leader all take this long commits by itself, for the price of
    /// a further message; usually [`NEAR_TIME_MAX`].
    pub near_time_max: Duration,
    /// The feature versions that this binary supports.
    pub features: KnownFeatures,
    /// Reads wait until the state has this feature version; see [`Raft::serves`](crate::Raft::serves).
    pub serves_from: u32,
    /// Bytes of snapshots that this node sends per second, to all receivers together; usually
    /// [`SNAPSHOT_BYTES_PER_SECOND`](crate::SNAPSHOT_BYTES_PER_SECOND).
    pub snapshot_bytes_per_second: u64,
}

/// The dependencies of a replica.
#[derive(Clone)]
pub struct RaftParts {
    /// Holds the log and the state; already recovered.
    pub database: Database,
    /// Clock and executor; the same that the database runs on.
    pub seams: Seams,
    /// Carries messages to the other members.
    pub bus: Arc<dyn PeerBus>,
    /// Notified of each applied entry that contains sub-batches of this node.
    pub observer: Arc<dyn ApplyObserver>,
}

/// Options that [`RaftOptions`] lacks. Only tests change the first two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FixedOptions {
    /// Entries in the log of a follower that may wait to be applied.
    pub(crate) unapplied_max: u64,
    /// Commands that may wait for the state machine.
    pub(crate) apply_queue_max: u64,
    /// Whether the log is kept for an archive from the start.
    pub(crate) is_archived: bool,
}

impl Default for FixedOptions {
    fn default() -> Self {
        Self {
            unapplied_max: UNAPPLIED_MAX,
            apply_queue_max: APPLY_QUEUE_MAX,
            is_archived: false,
        }
    }
}

/// Builds the openraft configuration of a replica.
pub(crate) fn raft_config(
    options: &RaftOptions,
    fixed: &FixedOptions,
) -> Result<Arc<Config>, StartError> {
    let timing = options.timing;
    let election_max = milliseconds(timing.election_max)?;
    let config = Config {
        cluster_name: options.cluster.to_string(),
        heartbeat_interval: milliseconds(timing.heartbeat)?,
        election_timeout_min: milliseconds(timing.election_min)?,
        election_timeout_max: election_max,
        // `network::heartbeat` starts them.
        enable_heartbeat: false,
        // Heartbeats are never suppressed by replication: their replies carry the peers' clocks.
        heartbeat_min_interval: Some(0),
        // A node that cannot win must not raise the term of those who follow a healthy leader.
        enable_pre_vote: Some(true),
        // With it, a restarted leader campaigns without a pre-vote, and deposes its successor.
        enable_leader_restore: Some(false),
        // A voter whose log shrank has lost acknowledged data; it must be replaced, not refilled.
        allow_log_reversion: Some(false),
        // An isolated leader must let a connected majority elect another one.
        quorum_loss_probe_interval: Some(election_max.saturating_mul(2)),
        max_payload_entries: options.append_entries_max.get(),
        // `retention` decides, by bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        api_channel_size: Some(CORE_QUEUE_MAX),
        state_machine_channel_size: Some(fixed.apply_queue_max),
        // The state machine reports each command here, also while the core waits for the disk.
        notification_channel_size: Some(fixed.apply_queue_max.saturating_mul(2)),
        backoff: Some(RECONNECT_BACKOFF.to_owned()),
        ..Config::default()
    };
    let config = config
        .validate()
        .map_err(|error| StartError::Timing(error.to_string()))?;
    assert_eq!(config.enable_pre_vote, Some(true), "pre-vote must be on");
    Ok(Arc::new(config))
}

fn milliseconds(duration: Duration) -> Result<u64, StartError> {
    u64::try_from(duration.as_millis())
        .map_err(|_| StartError::Timing(format!("{duration:?} is too long")))
}
