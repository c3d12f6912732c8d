//! The planted bugs of splits.

use super::ShardRun::{Split, Suspension};
use crate::sim::mutants::Mutant;
use crate::sim::mutants::Needs::Shards;

pub(in crate::sim) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "adopt_any_session",
        place: "raft/state/src/apply/execute/adoption.rs",
        bug: "A shard takes a session that it or its parent has forgotten, and repeats its write.",
        needs: Shards(Suspension),
        finder: "a late duplicate in the child",
    },
    Mutant {
        name: "apply_past_suspend",
        place: "raft/src/applier/job.rs raft/state/src/shard/state.rs",
        bug: "A new node applies entries after `suspend`, and converts from wherever it stops.",
        needs: Shards(Split),
        finder: "a child begins with the entry `suspend` and its chain hash",
    },
    Mutant {
        name: "cleanup_before_commit",
        place: "raft/state/src/apply/execute/shard.rs raft/state/src/shard/state.rs",
        bug: "The parent deletes the child's keys from `suspend` on. An abort loses them.",
        needs: Shards(Suspension),
        finder: "the requests during the suspension; a lost write",
    },
    Mutant {
        name: "commit_after_abort",
        place: "raft/state/src/shard/map.rs",
        bug: "An abort leaves the split pending, so that the child can still commit it.",
        needs: Shards(Suspension),
        finder: "a cancelled split adds a shard; a split is not decided",
    },
    Mutant {
        name: "commit_without_all",
        place: "node/server/src/replica/shard/upkeep.rs",
        bug: "The child asks for the commit once a majority has its first entry.",
        needs: Shards(Suspension),
        finder: "a commit needs the child's first entry on all its disks",
    },
    Mutant {
        name: "confirm_by_parent",
        place: "node/server/src/replica/shard/tables.rs",
        bug: "The parent confirms a change of a shared table for its suspended slots too.",
        needs: Shards(Suspension),
        finder: "a change is acknowledged before all slots are served with it",
    },
    Mutant {
        name: "convert_unflushed",
        place: "raft/src/replica/shard/convert.rs",
        bug: "A conversion does not flush the state. After a crash it is behind the emptied log.",
        needs: Shards(Split),
        finder: "a node does not start, or is in the parent again",
    },
    Mutant {
        name: "copy_older_table",
        place: "raft/state/src/apply/execute/shard.rs",
        bug: "A shard takes a late copy of a shared table over a newer one.",
        needs: Shards(Suspension),
        finder: "versions of shared tables only rise",
    },
    Mutant {
        name: "flush_while_suspended",
        place: "raft/redis/src/shard/served.rs",
        bug: "FLUSHDB runs during the suspension. A commit brings the keys back.",
        needs: Shards(Suspension),
        finder: "the requests during the suspension",
    },
    Mutant {
        name: "list_foreign_keys",
        place: "node/server/src/ports/redis_port/node/cluster/topology.rs \
                node/server/src/ports/redis_port/node/cluster/division.rs",
        bug: "A node lists the keys of all slots, also those that wait for the cleanup.",
        needs: Shards(Suspension),
        finder: "a node lists only what its shard has",
    },
    Mutant {
        name: "moved_before_duplicates",
        place: "raft/state/src/apply.rs",
        bug: "A duplicate of an executed sub-batch is told that its slot has moved.",
        needs: Shards(Suspension),
        finder: "a late duplicate during the suspension",
    },
    Mutant {
        name: "recover_without_map",
        place: "raft/state/src/shard/state.rs",
        bug: "A recovered parent serves at once, also the slots of a child that it has not heard of.",
        needs: Shards(Suspension),
        finder: "a survivor from before `suspend` serves no slot",
    },
    Mutant {
        name: "repeat_moved_out_of_order",
        place: "node/server/src/ports/redis_port/run/relay.rs",
        bug: "A pipeline goes on while one of its commands follows its slot.",
        needs: Shards(Suspension),
        finder: "a pipeline during the suspension",
    },
    Mutant {
        name: "resend_broken_relay",
        place: "node/server/src/ports/relay/exchange.rs",
        bug: "A write whose relay breaks counts as not executed, and is sent again.",
        needs: Shards(Suspension),
        finder: "an increment for a shard that pauses",
    },
    Mutant {
        name: "script_leaves_slot",
        place: "raft/redis/src/shard/execution.rs",
        bug: "The calls of a script are not checked, so it writes keys of other shards.",
        needs: Shards(Split),
        finder: "a script that writes to a second slot",
    },
    Mutant {
        name: "serve_while_suspended",
        place: "raft/state/src/shard/state.rs",
        bug: "The parent serves the child's slots until the commit. The child lacks these writes.",
        needs: Shards(Suspension),
        finder: "the requests during the suspension; at most one shard serves a slot",
    },
    Mutant {
        name: "slots_before_view",
        place: "node/server/src/ports/connections/read_check.rs",
        bug: "A read is checked only when it arrives, by a node that may not know of `suspend`.",
        needs: Shards(Suspension),
        finder: "a node executes only what its shard serves",
    },
];
