//! A deterministic simulator: whole nodes in one process, on one thread, under a seed.
//!
//! The nodes run production code: listeners, write path, Raft and the engine. Time, randomness,
//! disks and networks are simulated behind the seams. The same seed gives the same run, bit for
//! bit, in any process that intercepts OS randomness and clocks, as the `sim` binary does.
//!
//! ```text
//! Plan (of a seed) -> World: ticks, phases, checks
//!                       |-> Cluster: SimNode (Machine, SimDisk, Node), Network, WorldClock
//!                       |-> Nemesis: injects faults, one per kind
//!                       '-> Workload: clients on a machine of their own
//! ```

pub mod alerts;
mod backups;
pub mod certificates;
pub mod clock;
pub(crate) mod cluster;
pub(crate) mod disk;
mod executor;
pub(crate) mod facts;
mod failure;
mod host;
pub(crate) mod invariants;
mod logs;
mod lying_peer;
mod machine;
pub(crate) mod mutants;
pub(crate) mod nemesis;
pub(crate) mod net;
pub mod node;
mod panics;
pub(crate) mod plan;
pub mod program;
mod report;
pub(crate) mod scenario;
pub(crate) mod setup;
pub(crate) mod shards;
mod states;
mod trace;
pub(crate) mod workload;
pub(crate) mod world;

use kelp_admin::lock::lock;

pub use disk::{Damage, DamageMode, DiskSpeed};
pub(crate) use disk::{DamageTarget, DiskFault, DiskFaultKind, FileClass, SimDisk};
pub(crate) use executor::SimExecutor;
pub use facts::Fact;
pub use failure::Failure;
pub(crate) use host::Host;
pub use invariants::{CommittedLog, InvariantViolation};
pub use kelp_workloads::Random as SimRng;
pub use net::NetProfile;
pub(crate) use net::{Cut, Death};
pub use report::{Outcome, Report};
pub use trace::Trace;
