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
pub mod cluster;
pub mod disk;
mod executor;
pub mod facts;
mod failure;
mod host;
pub mod invariants;
mod logs;
mod lying_peer;
mod machine;
pub mod mutants;
pub mod nemesis;
pub mod net;
pub mod node;
mod panics;
pub mod plan;
pub mod program;
mod report;
pub mod scenario;
pub mod setup;
pub mod shards;
mod states;
mod trace;
pub mod workload;
pub mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use disk::{
    Damage, DamageBudget, DamageDone, DamageMode, DamageTarget, DiskCounters, DiskFault,
    DiskFaultKind, DiskSpeed, FileClass, IoBatch, IoTime, Lasts, SimDisk,
};
pub use executor::SimExecutor;
pub use facts::{Fact, Facts};
pub use failure::Failure;
pub use host::Host;
pub use invariants::{CommittedLog, InvariantViolation, Invariants};
pub use kelp_workloads::Random as SimRng;
pub use machine::Machine;
pub use net::{Cut, Death, NetCounters, NetProfile, Network};
pub use report::{Outcome, Report};
pub use trace::Trace;

/// Ignores poison: the run fails with the panic itself, and its report must still be made.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
