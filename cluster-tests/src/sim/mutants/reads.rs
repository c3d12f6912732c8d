//! The planted bugs of reads.

use super::Mutant;
use super::Needs::{Faults, Scenario};
use crate::sim::plan::FaultKind::{
    Freeze, Halves, Isolation, Kill, Partial, SlowDisk, Stall, Storm, Transfer,
};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "follower_serves_stale",
        place: "raft/src/reads/read_index.rs",
        bug: "A follower answers reads from its own state without asking the leader for a \
              position.",
        needs: Faults(&[Storm, Stall, Isolation, SlowDisk, Freeze]),
        finder: "log order of reads through followers",
    },
    Mutant {
        name: "read_before_apply",
        place: "raft/src/replica.rs",
        bug: "A read finds out which entry it must see and does not wait until that is applied.",
        needs: Faults(&[Transfer, Kill, Stall, SlowDisk]),
        finder: "log order of reads through followers and new leaders",
    },
    Mutant {
        name: "read_without_read_index",
        place: "raft/src/reads/read_index.rs",
        bug: "A leader answers reads from its own state without asking a majority whether it \
              still leads. Cut off and replaced, it keeps serving what others have overwritten.",
        needs: Faults(&[Isolation, Halves, Partial, Freeze]),
        finder: "log order of register and monotonic reads",
    },
    Mutant {
        name: "stale_without_proof",
        place: "raft/src/replica.rs",
        bug: "A read that may be a little stale is served whatever the age of what the node \
              knows. Cut off for long, it returns what was true long ago.",
        needs: Faults(&[Isolation, Halves, Partial, Stall, Freeze]),
        finder: "log order of reads that may be stale, by the age that they allow",
    },
    Mutant {
        name: "stale_forgets_write",
        place: "node/server/src/ports/redis_port/state/stale_reads.rs",
        bug: "After KELP.READS STALE, a read misses a write of its connection that the leader has \
              answered and the node has not applied.",
        needs: Scenario("stale-own-writes"),
        finder: "the scenario `stale-own-writes`",
    },
    Mutant {
        name: "commit_read_point",
        place: "raft/src/reads/read_index.rs",
        bug: "The reply to a read names its position as committed. For a new leader that is its \
              last entry, which no majority may have.",
        needs: Scenario("read-before-first-commit"),
        finder: "the scenario `read-before-first-commit`",
    },
    Mutant {
        name: "keep_leader_state",
        place: "raft/src/log/store.rs",
        bug: "A leader keeps its cached voters after a change of members. If it was the only \
              voter, it still reads without a round, and misses what another leader commits.",
        needs: Scenario("sole-voter"),
        finder: "the scenario `sole-voter`",
    },
    Mutant {
        name: "learner_confirms",
        place: "raft/src/reads/confirmation.rs",
        bug: "The vote in a learner's request counts for a majority. Cut off with a replaced \
              leader, the learner serves stale reads.",
        needs: Scenario("learner-reads"),
        finder: "the scenario `learner-reads`",
    },
    Mutant {
        name: "share_askers_vote",
        place: "raft/src/reads/read_index.rs",
        bug: "The vote in a follower's request also confirms the reads that wait at the leader, \
              although they began after that vote was read.",
        needs: Scenario("late-read-request"),
        finder: "the scenario `late-read-request`",
    },
    Mutant {
        name: "trust_asker",
        place: "raft/src/reads/read_index.rs",
        bug: "A leader answers each request for a read index at once, whatever its vote is and \
              however many voters there are.",
        needs: Scenario("learner-reads"),
        finder: "the scenario `learner-reads`",
    },
];
