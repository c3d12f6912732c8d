//! The planted bugs that the simulator has to find, and what each of them breaks.
//!
//! See `storage/seams/src/mutants.rs` for how to enable a mutant. A test checks that [`MUTANTS`]
//! matches the mutants in the source. Each must be found within [`SEEDS_MAX`] seeds. A mutant that
//! is not found shows a gap in the simulator and must stay on the list.

mod backups;
mod list;
mod reads;
mod redis;
mod relay;
mod sync_notices;

use std::sync::LazyLock;

use super::plan::{FaultKind, Plan};
use super::shards::{self, ShardRun};

/// All planted bugs, sorted by name.
pub(crate) static MUTANTS: LazyLock<Vec<Mutant>> = LazyLock::new(|| {
    let mut all = [
        list::MUTANTS,
        reads::MUTANTS,
        redis::MUTANTS,
        relay::MUTANTS,
        sync_notices::MUTANTS,
        shards::mutants::MUTANTS,
        backups::MUTANTS,
    ]
    .concat();
    all.sort_by_key(|mutant| mutant.name);
    all
});

/// Each mutant must be found within this many seeds.
pub(crate) const SEEDS_MAX: u64 = 200;

/// A planted bug.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mutant {
    /// The value of `KELP_MUTANT` that enables it.
    pub(crate) name: &'static str,
    /// The files where it is planted, from the root of the repository, with spaces between them.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "a test compares it with the code")
    )]
    pub(crate) place: &'static str,
    /// The bug and its consequence.
    pub(crate) bug: &'static str,
    /// What a run needs for it to show.
    pub(crate) needs: Needs,
    /// The check that must detect it.
    #[expect(dead_code, reason = "it is for the reader of the table")]
    pub(crate) finder: &'static str,
}

/// The runs that expose a planted bug.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Needs {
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
    pub(crate) fn is_met_by(self, plan: &Plan) -> bool {
        match self {
            Self::Traffic | Self::Scenario(_) | Self::Shards(_) | Self::Backups => true,
            Self::Faults(kinds) => kinds.iter().any(|kind| plan.faults.contains(kind)),
            Self::Workload(needed) => plan.workloads.iter().any(|name| name == needed),
        }
    }
}

/// The mutant of this name.
pub(crate) fn named(name: &str) -> Option<&'static Mutant> {
    MUTANTS.iter().find(|mutant| mutant.name == name)
}

#[cfg(test)]
mod tests;
