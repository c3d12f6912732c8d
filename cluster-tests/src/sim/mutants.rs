//! The planted bugs that the simulator has to find, and what each of them breaks.
//!
//! See `storage/seams/src/mutants.rs` for how to enable a mutant. A test checks that [`MUTANTS`]
//! matches the mutants in the source. Each must be found within [`SEEDS_MAX`] seeds. A mutant that
//! is not found shows a gap in the simulator and must stay on the list.

mod list;

use super::plan::FaultKind;

pub use list::MUTANTS;

/// Each mutant must be found within this many seeds.
pub const SEEDS_MAX: u64 = 200;

/// A planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The value of `KELP_MUTANT` that enables it.
    pub name: &'static str,
    /// The file where it is planted, from the root of the repository.
    pub place: &'static str,
    /// The bug and its consequence.
    pub bug: &'static str,
    /// The faults under which it shows, any of them; none when traffic alone is enough.
    pub shows_under: &'static [FaultKind],
    /// The check that must detect it.
    pub finder: &'static str,
}

/// Mutants that random faults rarely expose, each with the [`scenario`](super::scenario) that does.
const SCRIPTED: &[(&str, &str)] = &[
    ("accept_torn_tail", "power-cut-and-partition"),
    ("ask_no_seeds", "moved-cluster"),
    ("backup_without_asking", "backup-of-a-straggler"),
    ("keep_office", "transfer-then-read"),
    ("keep_reserve", "kept-room"),
    ("late_witness", "damaged-last-entry"),
    ("raise_without_all", "rolling-upgrade"),
    ("read_alone_after_growth", "sole-voter"),
    ("read_by_append_replies", "late-replies"),
    ("recover_without_log", "lost-majority"),
    ("renew_nothing", "replica-differs"),
    ("resend_late_writes", "slow-commits"),
    ("restore_over_revisions", "backup-of-a-straggler"),
    ("stream_to_the_slowest", "slow-link"),
    ("truncate_mid_log", "damage-like-a-torn-end"),
    ("trust_hung_disk", "stalled-leader"),
    ("trust_old_disk", "rolled-back-disk"),
    ("trust_own_state", "replica-differs"),
];

/// Mutants in code that only one workload reaches.
const BY_WORKLOAD: &[(&str, &str)] = &[
    ("apply_without_rights", "users"),
    ("deliver_resent_messages", "redis-pubsub"),
    ("drop_unsent_messages", "redis-pubsub"),
    ("exec_by_last_command", "redis-lists"),
    ("pop_in_doubt", "redis-queues"),
    ("scan_without_batch", "redis-lists"),
    ("seed_by_batch", "redis-scripts"),
    ("wait_without_recheck", "redis-queues"),
    ("watch_only_existence", "redis-watch"),
    ("watch_only_revisions", "redis-watch"),
];

impl Mutant {
    /// The workload that exposes it, if it needs a certain one.
    pub fn workload(&self) -> Option<&'static str> {
        let found = BY_WORKLOAD.iter().find(|(name, _)| *name == self.name);
        found.map(|(_, workload)| *workload)
    }

    /// The scenario that exposes it, if it needs one.
    pub fn scenario(&self) -> Option<&'static str> {
        let mut scripted = SCRIPTED.iter();
        let found = scripted.find(|(name, _)| *name == self.name);
        found.map(|(_, scenario)| *scenario)
    }
}

/// The mutant of this name.
pub fn named(name: &str) -> Option<&'static Mutant> {
    MUTANTS.iter().find(|mutant| mutant.name == name)
}

#[cfg(test)]
mod tests;
