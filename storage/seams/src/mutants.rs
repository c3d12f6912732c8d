//! Planted bugs, with which the tests and the simulator prove that they can fail.
//!
//! A mutant is a plausible one-line bug behind [`mutant!`](crate::mutant), which is the constant
//! `false` in normal builds. The simulator's scripts and CI build with `--cfg kelp_mutants`. That
//! build contains all mutants, and `KELP_MUTANT` enables at most one per process. This is not a
//! cargo feature, because feature unification could put a planted bug into a released binary.
//!
//! `cluster-tests/src/sim/mutants` says what each one breaks and which check detects it.

use std::sync::OnceLock;

/// The environment variable that names the mutant to enable.
pub const MUTANT_VARIABLE: &str = "KELP_MUTANT";

/// The names of all mutants, sorted.
pub const MUTANT_NAMES: &[&str] = &[
    "accept_torn_tail",
    "ack_before_fsync",
    "adopt_any_session",
    "apply_nondeterministic",
    "apply_past_suspend",
    "apply_without_rights",
    "ask_no_seeds",
    "backup_without_asking",
    "cancel_oldest_first",
    "cancel_without_slot",
    "claim_without_listing",
    "cleanup_before_commit",
    "clock_for_each_lane",
    "commit_after_abort",
    "commit_before_leader_sync",
    "commit_before_own_sync",
    "commit_older_term",
    "commit_read_point",
    "commit_without_all",
    "confirm_by_parent",
    "conversion_skips_a_member",
    "convert_unflushed",
    "copy_older_table",
    "deliver_resent_messages",
    "drop_tombstone_early",
    "drop_unsent_messages",
    "exec_by_last_command",
    "floor_before_reply",
    "flush_ahead_of_log",
    "flush_while_suspended",
    "follower_serves_stale",
    "forget_last_address",
    "forget_long_pop",
    "forget_uncertain_copy",
    "forget_waiters",
    "gather_without_timer",
    "health_by_last_upload",
    "join_ridden_batch",
    "keep_flushed_row",
    "keep_leader_state",
    "keep_lost_speculation",
    "keep_office",
    "keep_reserve",
    "keep_wrong_address",
    "late_witness",
    "leader_sends_no_count",
    "learner_commits",
    "learner_confirms",
    "leave_joint",
    "list_foreign_keys",
    "lose_dedupe_in_snapshot",
    "lying_peer",
    "moved_before_duplicates",
    "never_hedge",
    "no_evidence_is_past",
    "only_small_node_ids",
    "overwrite_newest_slot",
    "pop_in_doubt",
    "pop_without_new_number",
    "prune_by_count",
    "purge_before_flush",
    "push_passes_data",
    "raise_without_all",
    "read_at_commit_index",
    "read_before_apply",
    "read_without_deadline",
    "read_without_read_index",
    "recover_in_open_epoch",
    "recover_without_log",
    "recover_without_map",
    "renew_nothing",
    "repeat_moved_out_of_order",
    "replay_by_newest_rules",
    "replay_unchecked_part",
    "reply_before_apply",
    "reread_behind_write",
    "resend_broken_relay",
    "resend_late_writes",
    "resend_without_cancel",
    "restore_over_revisions",
    "retry_fsync",
    "retry_unknown_write",
    "reuse_boot",
    "reuse_node_id",
    "scan_without_batch",
    "script_leaves_slot",
    "seed_by_batch",
    "serve_before_asking",
    "serve_while_suspended",
    "serving_node_puts_back",
    "session_command_twice",
    "share_askers_vote",
    "silence_declines",
    "skip_directory_fsync",
    "skip_table_fsync",
    "skip_vote_fsync",
    "slots_before_view",
    "snapshot_without_membership",
    "stale_forgets_write",
    "stale_without_proof",
    "stamp_by_own_clock",
    "standing_of_any_shard",
    "stream_to_the_slowest",
    "sub_batch_twice",
    "sweep_without_looking",
    "truncate_mid_log",
    "trust_asker",
    "trust_hung_disk",
    "trust_old_disk",
    "trust_own_state",
    "wait_without_recheck",
    "watch_only_existence",
    "watch_only_revisions",
    "write_passes_other_lane",
];

/// Whether this planted bug is enabled; the constant `false` without `--cfg kelp_mutants`. A name
/// that is not in [`MUTANT_NAMES`](crate::MUTANT_NAMES) does not compile.
#[macro_export]
macro_rules! mutant {
    ($name:literal) => {{
        const { assert!($crate::is_mutant($name), "the mutant is not listed") };
        cfg!(kelp_mutants) && $crate::chosen_mutant() == Some($name)
    }};
}

/// The mutant of this process; none in a build without mutants, or when none is wanted.
///
/// Exits the process on an unknown name, so that a typo cannot make a run pass.
pub fn chosen_mutant() -> Option<&'static str> {
    static CHOSEN: OnceLock<Option<&'static str>> = OnceLock::new();
    if !cfg!(kelp_mutants) {
        return None;
    }
    *CHOSEN.get_or_init(choose)
}

/// Whether there is a mutant of this name.
pub const fn is_mutant(name: &str) -> bool {
    let mut position = 0;
    while position < MUTANT_NAMES.len() {
        if is_same(MUTANT_NAMES[position], name) {
            return true;
        }
        position += 1;
    }
    false
}

/// `==` on strings is not available in a `const fn`.
const fn is_same(left: &str, right: &str) -> bool {
    let (left, right) = (left.as_bytes(), right.as_bytes());
    let mut same = left.len() == right.len();
    let mut position = 0;
    while same && position < left.len() {
        same = left[position] == right[position];
        position += 1;
    }
    same
}

#[expect(
    clippy::disallowed_methods,
    clippy::print_stderr,
    reason = "a build with planted bugs is a test's, and its caller must see a wrong name"
)]
fn choose() -> Option<&'static str> {
    let wanted = std::env::var(MUTANT_VARIABLE).ok()?;
    if wanted.is_empty() {
        return None;
    }
    let found = MUTANT_NAMES.iter().find(|name| **name == wanted);
    if found.is_none() {
        eprintln!("{MUTANT_VARIABLE}: there is no mutant {wanted}; there are:");
        for name in MUTANT_NAMES {
            eprintln!("  {name}");
        }
        std::process::exit(2);
    }
    found.copied()
}

#[cfg(test)]
mod tests;
