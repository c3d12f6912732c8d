//! Runs of a cluster that splits into shards. They add their own clients, faults and checks to a
//! [`World`](super::world::World), which advances the nodes and checks the invariants of each shard.
//!
//! ```text
//! script -> operator: split, cancel, add, remove, through the client port
//!        -> Sharded: after each tick -> Faults: aimed at the steps that nodes log
//!                                    -> Groups: the newest state of each shard, and its invariants
//!                                    <- Board <- clients, which follow MOVED or use the relay
//!        -> end: calm, power cut of all nodes, last reads, the history against each log
//!        -> relay, rejoin: a scripted fault in the cluster at rest
//! ```

mod backups;
mod board;
pub(super) mod certificates;
mod end;
mod faults;
mod groups;
mod listings;
mod loads;
mod log_check;
pub(super) mod mutants;
mod operator;
mod pipelines;
mod rejoin;
mod relay;
mod repeats;
mod router;
mod scripts;
mod sharded;
mod suspension;
mod tables;
mod throughput;
mod traffic;
mod upgrade;

use std::time::Duration;

use kelp_raft::{LogRetention, Timing};
use kelp_server::node::{EntryLimits, RespOrder, RespOutage};

use super::backups::Schedule;
use super::plan::Plan;
use super::{DiskSpeed, NetProfile, Outcome, SimRng, Trace};
use sharded::Sharded;

/// The share of the runs of [`ShardRun::Split`] that have faults.
const FAULTS_PERMILLE: u64 = 800;

/// The share of the runs of `Split` and `Relay` that begin with a held upgrade.
const HELD_PERMILLE: u64 = 200;

/// A kind of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ShardRun {
    /// One to three splits, with faults at their steps, cancels and changes of members.
    Split,
    /// A split that a paused new node holds in its suspension.
    Suspension,
    /// One shard grows to 33 under faults.
    Growth,
    /// Eight shards must write seven times as much as one, on disks of limited throughput.
    Throughput,
    /// Splits of a cluster that takes backups. Each shard is restored, and pods ask the wrong shards.
    Backups,
    /// Single faults of the relay, after which each reply is known.
    Relay,
    /// Two shards below the feature version from which nodes serve start with one member and one shard down.
    OldCluster,
}

impl ShardRun {
    /// The plan of `seed` for this kind of run.
    pub(crate) fn plan(self, seed: u64) -> Plan {
        let mut plan = Plan::general(seed);
        let has_faults = match self {
            Self::Split | Self::Backups => {
                SimRng::new(seed).fork("has faults").chance(FAULTS_PERMILLE)
            }
            Self::Growth => true,
            Self::Suspension | Self::Throughput | Self::Relay | Self::OldCluster => false,
        };
        plan.faults = faults::KINDS.into_iter().filter(|_| has_faults).collect();
        plan.workloads.clear();
        let knobs = &mut plan.knobs;
        (knobs.nodes, knobs.sharded, knobs.client_tls) = (3, true, false);
        knobs.tick = Duration::from_millis(4);
        // With less, steady writes outdate each snapshot, and the copy never ends.
        knobs.retention.held_bytes_max = LogRetention::default().held_bytes_max;
        knobs.retention.kept_bytes = knobs.retention.kept_bytes.max(4 << 10);
        knobs.database.memtable_bytes = knobs.database.memtable_bytes.max(16 << 10);
        if !has_faults || self == Self::Growth {
            plan.profile = NetProfile::CALM;
            (knobs.timing, knobs.entries) = (Timing::default(), EntryLimits::default());
            knobs.disk_speed = DiskSpeed::FAST;
        }
        match self {
            Self::Growth => knobs.wire = false,
            Self::Throughput => throughput::prepare(knobs),
            Self::Split | Self::Relay => {
                let rng = SimRng::new(seed).fork("relay");
                knobs.resp_order = *rng.pick(&[RespOrder::Connection, RespOrder::Slot]);
                knobs.holds_upgrade = rng.chance(HELD_PERMILLE);
                // These seeds end without a script.
                if self == Self::Split && seed % 10 >= 6 {
                    knobs.resp_outage = RespOutage::Reconnect;
                }
            }
            Self::Suspension => knobs.holds_upgrade = seed.is_multiple_of(2),
            Self::OldCluster => upgrade::prepare_old_cluster(knobs),
            Self::Backups => {}
        }
        plan
    }

    /// Runs `plan` to its end or to the first failure. A process can do that once.
    pub(super) fn run(self, plan: &Plan, trace: &Trace) -> Outcome {
        // Enough tags for some in each shard.
        let (script, tag_count): (fn(&mut Sharded) -> _, _) = match self {
            Self::Split => (scripts::split_with_relay, 16),
            Self::Relay => (relay::all, 8),
            Self::OldCluster => (upgrade::old_cluster, 8),
            Self::Backups => (backups::split, 16),
            Self::Suspension => (suspension::hold, 8),
            Self::Growth => (scripts::growth, 64),
            Self::Throughput => (throughput::compare, throughput::WRITERS),
        };
        let schedule = (self == Self::Backups)
            .then(|| Schedule::draw(&SimRng::new(plan.seed).fork("schedule")));
        let mut run = Sharded::new(plan, trace, tag_count, schedule);
        let failure = script(&mut run).err();
        let report = run.report();
        Outcome { report, failure }
    }
}
