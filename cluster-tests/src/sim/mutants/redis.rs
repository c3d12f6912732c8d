//! The planted bugs that need a Redis workload.

use super::Mutant;
use super::Needs::{Scenario, Workload};

/// Sorted by name.
pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "deliver_resent_messages",
        place: "node/server/src/ports/redis_port/publish.rs",
        bug: "A node delivers published messages again when their sender repeats the batch.",
        needs: Workload("redis-pubsub"),
        finder: "a subscriber gets a message twice",
    },
    Mutant {
        name: "drop_unsent_messages",
        place: "node/server/src/ports/redis_port/publish.rs",
        bug: "Published messages are dropped when the call to another node fails.",
        needs: Scenario("messages-over-breaks"),
        finder: "a connected subscriber misses a message",
    },
    Mutant {
        name: "exec_by_last_command",
        place: "node/server/src/ports/redis_port/state/transaction.rs",
        bug: "A transaction that ends with a read runs on a read view, which drops its writes.",
        needs: Workload("redis-lists"),
        finder: "an acknowledged append is lost",
    },
    Mutant {
        name: "pop_in_doubt",
        place: "node/server/src/replica/proposer.rs",
        bug: "A pop that was sent is answered INDOUBT at its deadline, and commits later.",
        needs: Workload("redis-queues"),
        finder: "a popped element is lost",
    },
    Mutant {
        name: "scan_without_batch",
        place: "raft/state/src/apply/execute/pending.rs",
        bug: "A scan in apply misses the elements that earlier sub-batches have not stored yet.",
        needs: Workload("redis-lists"),
        finder: "a transaction misses elements of a list",
    },
    Mutant {
        name: "seed_by_batch",
        place: "raft/state/src/apply/execute/redis.rs",
        bug: "Random numbers depend on how many entries a replica applies together.",
        needs: Workload("redis-scripts"),
        finder: "replicas differ in what they executed",
    },
    Mutant {
        name: "wait_without_recheck",
        place: "node/server/src/ports/redis_port/blocking/queues.rs node/server/src/ports/redis_port/execute.rs",
        bug: "A blocking pop misses a push between its read and the start of its wait.",
        needs: Workload("redis-queues"),
        finder: "a client still waits after a push",
    },
    Mutant {
        name: "watch_only_existence",
        place: "raft/redis/src/context.rs",
        bug: "Apply compares whether a watched key exists, and not its revision.",
        needs: Workload("redis-watch"),
        finder: "EXEC runs after its watched key was overwritten",
    },
    Mutant {
        name: "watch_only_revisions",
        place: "node/server/src/ports/redis_port/state/watched_keys.rs",
        bug: "EXEC does not check whether an absent key was created and removed again.",
        needs: Workload("redis-watch"),
        finder: "EXEC runs after its watched key was created and removed",
    },
];
