//! The planted bugs that the simulator has to find, and what each of them breaks.
//!
//! See `storage/seams/src/mutants.rs` for how to enable a mutant. A test checks that [`MUTANTS`]
//! matches the mutants in the source. Each must be found within [`SEEDS_MAX`] seeds. A mutant that
//! is not found shows a gap in the simulator and must stay on the list.

mod backups;
mod list;
mod redis;
mod relay;

use std::sync::LazyLock;

use super::plan::{FaultKind, Plan};
use super::shards::{self, ShardRun};

/// All planted bugs, sorted by name.
pub static MUTANTS: LazyLock<Vec<Mutant>> = LazyLock::new(|| {
    let mut all = [
        list::MUTANTS,
        redis::MUTANTS,
        relay::MUTANTS,
        shards::mutants::MUTANTS,
        backups::MUTANTS,
    ]
    .concat();
    all.sort_by_key(|mutant| mutant.name);
    all
});

/// Each mutant must be found within this many seeds.
pub const SEEDS_MAX: u64 = 200;

/// A planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The value of `KELP_MUTANT` that enables it.
    pub name: &'static str,
    /// The files where it is planted, from the root of the repository, with spaces between them.
    pub place: &'static str,
    /// The bug and its consequence.
    pub bug: &'static str,
    /// What a run needs for it to show.
    pub needs: Needs,
    /// The check that must detect it.
    pub finder: &'static str,
}

/// The runs that expose a planted bug.
#[derive(Clone, Copy, Debug)]
pub enum Needs {
    /// Any run.
    Traffic,
    /// A run with any of these faults.
    Faults(&'static [FaultKind]),
    /// A run with this workload, because no other reaches the code.
    Workload(&'static str),
    /// This [`scenario`](super::scenario), because random faults rarely expose the bug.
    Scenario(&'static str),
    /// This run of a cluster that splits.
    Shards(ShardRun),
    /// A run of a cluster that takes backups.
    Backups,
}

impl Needs {
    /// Whether a run of `plan` is worth trying. The plan of a scenario always is.
    pub fn is_met_by(self, plan: &Plan) -> bool {
        match self {
            Self::Traffic | Self::Scenario(_) | Self::Shards(_) | Self::Backups => true,
            Self::Faults(kinds) => kinds.iter().any(|kind| plan.faults.contains(kind)),
            Self::Workload(needed) => plan.workloads.iter().any(|name| name == needed),
        }
    }
}

/// The mutant of this name.
pub fn named(name: &str) -> Option<&'static Mutant> {
    MUTANTS.iter().find(|mutant| mutant.name == name)
}

#[cfg(test)]
mod tests;
