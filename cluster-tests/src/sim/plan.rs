//! The parameters derived from a seed: sizes, timeouts, faults and workloads.

use std::collections::BTreeSet;
use std::num::{NonZeroU64, NonZeroUsize};
use std::time::Duration;

use kelp_raft::{LogRetention, Timing};
use kelp_server::node::{EntryLimits, RespOrder, RespOutage};
use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_storage::DatabaseOptions;

use super::SimRng;
use super::disk::{DamageMode, DiskSpeed};
use super::net::NetProfile;
use super::setup::Knobs;

/// Cluster sizes, repeated by weight. Large clusters are rare because they are slow to simulate.
const NODES: [u16; 16] = [1, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 7];

/// Tick lengths. At 1 ms the checks take much of the run time. This mix finds all planted bugs.
const TICKS_MILLIS: [u64; 4] = [1, 2, 2, 4];

/// The smallest tables for `uploads` on slow disks. In smaller ones each value gets a table, with a
/// sync in each compaction. Writes then take longer than their deadline even without faults.
const UPLOAD_TABLE_BYTES_MIN: u64 = 16 << 10;

/// The share of runs in which users change. In the others, apply skips the check of rights.
const USERS_PERMILLE: u64 = 500;

/// The share of runs with a workload of the Redis port: each of the five is in every tenth run.
const REDIS_PERMILLE: u64 = 500;

/// Kinds that come on top of the drawn ones, so that those are no rarer, with their share of runs.
/// The share of names is that among the runs with TLS between the nodes, since only those dial.
const ADDED_FAULTS: [(FaultKind, u64); 3] = [
    (FaultKind::Names, 667),
    (FaultKind::LongStall, 300),
    (FaultKind::SlowClients, 200),
];

/// A kind of fault that a run may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum FaultKind {
    /// Processes are killed.
    Kill,
    /// Machines lose their power.
    PowerCut,
    /// All machines lose their power at once.
    Blackout,
    /// Processes are frozen for a while.
    Freeze,
    /// Processes are asked to end, as in a rolling restart.
    Restart,
    /// One node is cut off, in one direction or both.
    Isolation,
    /// The nodes are cut into two halves.
    Halves,
    /// Random routes are cut, so that nodes see different parts of the cluster.
    Partial,
    /// The link between two nodes flaps.
    Flapping,
    /// Packets are slow, lost, repeated and out of order.
    Storm,
    /// Wall clocks jump.
    Clock,
    /// A disk stalls.
    Stall,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full.
    FullDisk,
    /// Operations of a disk fail.
    DiskError,
    /// Bytes on a disk are silently corrupted.
    Damage,
    /// Leadership is transferred.
    Transfer,
    /// Nodes are added and removed.
    Members,
    /// A follower's acknowledgements reach the leader only after it was replaced.
    LateReplies,
    /// Nodes change their addresses before their names do, or the name service is slow or fails.
    Names,
    /// The followers, the leader or one node stall for 2 to 10 s, or their disks do.
    LongStall,
    /// Clients send and receive slowly.
    SlowClients,
}

impl FaultKind {
    /// All kinds.
    pub(crate) const ALL: [Self; 22] = [
        Self::Kill,
        Self::PowerCut,
        Self::Blackout,
        Self::Freeze,
        Self::Restart,
        Self::Isolation,
        Self::Halves,
        Self::Partial,
        Self::Flapping,
        Self::Storm,
        Self::Clock,
        Self::Stall,
        Self::SlowDisk,
        Self::FullDisk,
        Self::DiskError,
        Self::Damage,
        Self::Transfer,
        Self::Members,
        Self::LateReplies,
        Self::Names,
        Self::LongStall,
        Self::SlowClients,
    ];

    /// Its name in options and reports.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::PowerCut => "power-cut",
            Self::Blackout => "blackout",
            Self::Freeze => "freeze",
            Self::Restart => "restart",
            Self::Isolation => "isolation",
            Self::Halves => "halves",
            Self::Partial => "partial",
            Self::Flapping => "flapping",
            Self::Storm => "storm",
            Self::Clock => "clock",
            Self::Stall => "stall",
            Self::SlowDisk => "slow-disk",
            Self::FullDisk => "full-disk",
            Self::DiskError => "disk-error",
            Self::Damage => "damage",
            Self::Transfer => "transfer",
            Self::Members => "members",
            Self::LateReplies => "late-replies",
            Self::Names => "names",
            Self::LongStall => "long-stall",
            Self::SlowClients => "slow-clients",
        }
    }

    /// Whether it ends processes at once.
    pub(crate) const fn ends_processes(self) -> bool {
        matches!(self, Self::Kill | Self::PowerCut | Self::Blackout)
    }

    /// Whether it may wait for a trigger, such as a write in flight.
    pub(crate) const fn uses_triggers(self) -> bool {
        self.ends_processes() || matches!(self, Self::Isolation)
    }

    /// Whether it applies to this cluster size: a cut needs two nodes, and damage two intact ones.
    pub(crate) const fn suits(self, nodes: u16) -> bool {
        match self {
            Self::Isolation
            | Self::Halves
            | Self::Partial
            | Self::Flapping
            | Self::Transfer
            | Self::Names => nodes > 1,
            Self::Damage | Self::LateReplies => nodes > 2,
            _ => true,
        }
    }

    /// The kind of this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// How long each part of a run takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Phases {
    /// Without faults.
    pub(crate) warm_up: Duration,
    /// With faults.
    pub(crate) chaos: Duration,
    /// Only a majority is healed, and it must make progress.
    pub(crate) core: Duration,
    /// All is healed and traffic continues.
    pub(crate) calm: Duration,
}

/// Everything that a seed decides before the run starts.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The seed.
    pub(crate) seed: u64,
    /// Sizes and times of the nodes.
    pub(crate) knobs: Knobs,
    /// The network between faults.
    pub(crate) profile: NetProfile,
    /// Which faults there are.
    pub(crate) faults: BTreeSet<FaultKind>,
    /// How much of the cluster may be damaged.
    pub(crate) budget: DamageMode,
    /// The pause between two faults of a kind, at most.
    pub(crate) fault_pause: Duration,
    /// How long each part takes.
    pub(crate) phases: Phases,
    /// The traffic, by the names of workloads.
    pub(crate) workloads: Vec<String>,
    /// Clients of each workload.
    pub(crate) clients: u8,
    /// Which log lines of nodes are printed; changes nothing else.
    pub(crate) log: Option<tracing::Level>,
}

impl Plan {
    /// The plan of `seed`.
    pub(crate) fn of(seed: u64) -> Self {
        let mut plan = Self::general(seed);
        plan.knobs.resp_outage = *SimRng::new(seed)
            .fork("outage")
            .pick(&[RespOutage::Errors, RespOutage::Reconnect]);
        if SimRng::new(seed)
            .fork("has redis workload")
            .chance(REDIS_PERMILLE)
        {
            plan.add_redis_workload();
        }
        if SimRng::new(seed).fork("has users").chance(USERS_PERMILLE) {
            plan.workloads.push(super::workload::USERS.to_owned());
        }
        plan
    }

    /// Adds one of the workloads of the Redis port. It has clients of its own.
    pub(super) fn add_redis_workload(&mut self) {
        let rng = SimRng::new(self.seed).fork("redis workload");
        self.workloads.push(
            rng.pick(&super::workload::of_redis_port())
                .name()
                .to_owned(),
        );
    }

    /// The plan of `seed` without a workload of the Redis port.
    pub(super) fn general(seed: u64) -> Self {
        let rng = SimRng::new(seed);
        let pace = rng.fork("pace");
        let workloads = workloads(&rng.fork("workloads"));
        let mut knobs = knobs(&rng.fork("knobs"));
        if knobs.disk_speed == DiskSpeed::SLOW && workloads.iter().any(|name| name == "uploads") {
            knobs.database.table_bytes = knobs.database.table_bytes.max(UPLOAD_TABLE_BYTES_MIN);
        }
        let faults = faults(&rng.fork("faults"), &knobs);
        // Workloads share the clients: enough load under any conditions, but short runs.
        let clients = (6 + pace.index(4)).div_ceil(workloads.len());
        Self {
            seed,
            knobs: Knobs {
                client_tls: knobs.wire && rng.fork("client tls").chance(500),
                ..knobs
            },
            profile: profile(&rng.fork("weather")),
            faults,
            budget: DamageMode::Recover,
            fault_pause: Duration::from_millis(pace.within(1_000, 12_000)),
            phases: Phases {
                warm_up: Duration::from_secs(4),
                chaos: Duration::from_secs(40),
                core: Duration::from_secs(10),
                calm: Duration::from_secs(8),
            },
            clients: u8::try_from(clients).expect("a few"),
            workloads,
            log: None,
        }
    }
}

/// A random subset of the fault kinds that apply to this cluster size.
fn faults(rng: &SimRng, knobs: &Knobs) -> BTreeSet<FaultKind> {
    let nodes = knobs.nodes;
    let mut kinds = FaultKind::ALL.to_vec();
    kinds.retain(|kind| ADDED_FAULTS.iter().all(|(added, _)| added != kind));
    rng.shuffle(&mut kinds);
    let count = 3 + rng.index(5);
    let suitable = kinds.into_iter().filter(|kind| kind.suits(nodes));
    let mut drawn: BTreeSet<FaultKind> = suitable.take(count).collect();
    if drawn.contains(&FaultKind::Members) {
        // A membership change could turn a damaged minority into a majority.
        drawn.remove(&FaultKind::Damage);
    }
    for (kind, permille) in ADDED_FAULTS {
        let suits = kind.suits(nodes) && (knobs.wire || kind != FaultKind::Names);
        if suits && rng.fork(kind.name()).chance(permille) {
            drawn.insert(kind);
        }
    }
    drawn
}

fn knobs(rng: &SimRng) -> Knobs {
    let heartbeat = *rng.pick(&[30_u64, 50, 100, 100, 200]);
    let election_min = heartbeat * rng.within(2, 4) + 20;
    let election_max = election_min + heartbeat * rng.within(1, 4);
    let kibibytes = |choices: &[u64]| *rng.pick(choices) << 10;
    let size = |bytes: u64| usize::try_from(bytes).expect("sizes are small here");
    let scrub = rng.fork("scrub");
    Knobs {
        tick: Duration::from_millis(*rng.fork("tick").pick(&TICKS_MILLIS)),
        nodes: *rng.pick(&NODES),
        first_node: 1,
        cluster: super::certificates::CLUSTER,
        wire: rng.chance(250),
        peer_names: false,
        client_tls: false,
        sharded: false,
        timing: Timing {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(election_min),
            election_max: Duration::from_millis(election_max),
        },
        database: DatabaseOptions {
            wal_file_bytes: kibibytes(&[16, 32, 64, 256, 1_024]),
            wal_mapped: false,
            // No keyspace of a node is in the write-ahead log.
            wal_bytes_max: 512 << 20,
            hot_tail_bytes: size(kibibytes(&[1, 8, 64, 1_024])),
            memtable_bytes: size(kibibytes(&[4, 8, 16, 64, 1_024])),
            memtables_max: size(rng.within(2, 6)),
            flush_interval: Duration::from_secs(rng.within(1, 60)),
            block_cache_bytes: kibibytes(&[16, 256, 8_192]),
            open_tables_max: 16,
            table_bytes: kibibytes(&[4, 16, 256]),
            // A tree of several levels needs little more than ten times this.
            level_base_bytes: kibibytes(&[1, 2, 4, 16, 1_024]),
            level_0_compaction_tables: size(rng.within(2, 5)),
            level_0_stop_tables: size(rng.within(8, 20)),
            compaction_bytes_per_second: None,
            manifest_bytes: kibibytes(&[4, 16, 1_024]),
            scrub_interval: scrub
                .chance(667)
                .then(|| Duration::from_secs(scrub.within(5, 20))),
            // A node holds only a few hundred kilobytes.
            scrub_bytes_per_second: *scrub.pick(&[32 << 10, 256 << 10, 1 << 20]),
        },
        // With 0, disks fill up completely, which nodes must also survive.
        disk_free_min: *rng.fork("disk free").pick(&[0, 64 << 10, 256 << 10]),
        retention: LogRetention {
            kept_bytes: kibibytes(&[0, 1, 4, 16, 256, 4_096]),
            held_bytes_max: kibibytes(&[16, 256, 16_384]),
            held_per_shipped: 0,
            flush_bytes: kibibytes(&[4, 16, 64, 1_024]),
        },
        features: KNOWN_FEATURES,
        serves_from: SERVING_FEATURES,
        holds_upgrade: false,
        resp_order: RespOrder::default(),
        // Scripts demand each reply within a fixed time.
        resp_outage: RespOutage::Errors,
        entries: entries(rng),
        disk_speed: *rng.pick(&[DiskSpeed::FAST, DiskSpeed::FAST, DiskSpeed::SLOW]),
        drift_ppm_max: *rng.pick(&[0, 100, 500, 10_000]),
    }
}

/// Small limits expose states that batching hides: replies and crashes between entries.
fn entries(rng: &SimRng) -> EntryLimits {
    let usual = EntryLimits::default();
    let per_append = [1, 2, 16, usual.per_append_max.get()].map(NonZeroU64::new);
    let in_flight = [1, 2, usual.in_flight_max.get()].map(NonZeroUsize::new);
    EntryLimits {
        per_append_max: rng
            .fork("entries per append")
            .pick(&per_append)
            .expect("none is 0"),
        in_flight_max: rng
            .fork("entries in flight")
            .pick(&in_flight)
            .expect("none is 0"),
        // A simulated round trip takes some ticks, so each seed chooses whether followers are far.
        near_time_max: *rng
            .fork("near time")
            .pick(&[Duration::ZERO, Duration::from_millis(50)]),
    }
}

fn profile(rng: &SimRng) -> NetProfile {
    if rng.chance(500) {
        return NetProfile::CALM;
    }
    NetProfile {
        delay_min: Duration::from_micros(rng.within(100, 1_000)),
        delay_max: Duration::from_micros(rng.within(1_000, 8_000)),
        loss_permille: *rng.pick(&[0, 0, 1, 5]),
        duplicate_permille: *rng.pick(&[0, 0, 5, 20]),
        reorder_permille: *rng.pick(&[0, 0, 10, 50]),
    }
}

/// One to three of the general workloads.
fn workloads(rng: &SimRng) -> Vec<String> {
    let mut names: Vec<&str> = super::workload::general()
        .iter()
        .map(|all| all.name())
        .collect();
    rng.shuffle(&mut names);
    let count = 1 + rng.index(3);
    names.into_iter().take(count).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::shards::ShardRun;

    #[test]
    fn the_first_seeds_have_both_outage_modes_also_with_shards() {
        for plan in [Plan::of, |seed| ShardRun::Split.plan(seed)] {
            let modes: Vec<_> = (1..=20).map(|seed| plan(seed).knobs.resp_outage).collect();
            assert!(modes.contains(&RespOutage::Errors));
            assert!(modes.contains(&RespOutage::Reconnect));
        }
    }
}
