//! The planted bugs of backups, restores and pods.

use super::Mutant;
use super::Needs::{Backups, Shards};
use crate::sim::shards::ShardRun;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "claim_without_listing",
        place: "node/backup/src/owner.rs",
        bug: "A cluster takes an empty target although another one has claimed it.",
        needs: Backups,
        finder: "two clusters take one target",
    },
    Mutant {
        name: "health_by_last_upload",
        place: "node/server/src/replica/backups/health.rs",
        bug: "The leader takes all that it has uploaded for restorable.",
        needs: Backups,
        finder: "a healthy target cannot be restored",
    },
    Mutant {
        name: "no_evidence_is_past",
        place: "raft/state/src/lineage.rs",
        bug: "A state that shares nothing with a backup continues it.",
        needs: Backups,
        finder: "a position of another history is called the past",
    },
    Mutant {
        name: "only_small_node_ids",
        place: "raft/state/src/state/view.rs",
        bug: "A position has only the directories of the nodes 1 to 9.",
        needs: Backups,
        finder: "the own past is called another history",
    },
    Mutant {
        name: "prune_by_count",
        place: "node/backup/src/retention.rs",
        bug: "Requested generations displace the promised time.",
        needs: Backups,
        finder: "a promised state is gone",
    },
    Mutant {
        name: "recover_in_open_epoch",
        place: "raft/src/replica/restore.rs",
        bug: "After a recovery, the last epoch also covers the writes that were lost.",
        needs: Backups,
        finder: "a position of another history is called the past",
    },
    Mutant {
        name: "replay_unchecked_part",
        place: "node/backup/src/restore/replay.rs",
        bug: "A restore that ends within a segment compares no hash.",
        needs: Backups,
        finder: "a restore gives a state that never existed",
    },
    Mutant {
        name: "serve_before_asking",
        place: "node/server/src/replica/restored.rs",
        bug: "A restored node serves before it has asked the others.",
        needs: Backups,
        finder: "two restored nodes serve",
    },
    Mutant {
        name: "standing_of_any_shard",
        place: "node/server/src/ports/services/administration/request.rs",
        bug: "A pod gives up its data on the word of another shard.",
        needs: Shards(ShardRun::Backups),
        finder: "a member counts as removed",
    },
];
