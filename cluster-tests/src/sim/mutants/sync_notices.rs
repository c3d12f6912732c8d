//! The planted bugs of followers that commit by themselves.

use super::Mutant;
use super::Needs::Scenario;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "commit_before_leader_sync",
        place: "raft/src/network/sync_notice.rs",
        bug: "A leader announces its last entry as synced, so a follower commits what only it \
              has on disk.",
        needs: Scenario("far-follower"),
        finder: "the scenario `far-follower`",
    },
    Mutant {
        name: "commit_before_own_sync",
        place: "raft/src/reads/commits.rs",
        bug: "A follower commits an entry as soon as its leader has synced it.",
        needs: Scenario("far-follower"),
        finder: "the scenario `far-follower`",
    },
    Mutant {
        name: "commit_older_term",
        place: "raft/src/reads/commits.rs",
        bug: "A follower takes the sync notice of an earlier leader for the entry that a later \
              one has written at that index.",
        needs: Scenario("late-sync-notice"),
        finder: "the scenario `late-sync-notice`",
    },
    Mutant {
        name: "learner_commits",
        place: "raft/src/network/sync_notice.rs raft/src/reads/read_index.rs",
        bug: "A leader sends sync notices to a node that is no majority with it.",
        needs: Scenario("far-learner"),
        finder: "the scenario `far-learner`",
    },
    Mutant {
        name: "read_at_commit_index",
        place: "raft/src/log/leader_cache.rs",
        bug: "A leader serves reads at its own commit index, and so misses a write that a \
              follower has committed and answered.",
        needs: Scenario("far-follower"),
        finder: "the scenario `far-follower`",
    },
    Mutant {
        name: "silence_declines",
        place: "raft/src/network/sync_notice.rs",
        bug: "A leader takes a sync notice without a reply for declined, although the follower \
              has committed the entry.",
        needs: Scenario("far-follower"),
        finder: "the scenario `far-follower`",
    },
];
