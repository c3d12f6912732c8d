//! The planted bugs of the relay.

use super::Mutant;
use super::Needs::Shards;
use crate::sim::shards::ShardRun::Relay;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "cancel_oldest_first",
        place: "node/server/src/ports/relay/numbers.rs",
        bug: "A late write can be executed between two cancels, behind one that was cancelled.",
        needs: Shards(Relay),
        finder: "the order of the cancels in the log",
    },
    Mutant {
        name: "cancel_without_slot",
        place: "node/server/src/ports/relay/numbers.rs",
        bug: "A cancel lacks the slot of its write, and so counts as a command for shard 0.",
        needs: Shards(Relay),
        finder: "each write gets its reply when one serving node fails",
    },
    Mutant {
        name: "clock_for_each_lane",
        place: "node/server/src/ports/relay/outbound.rs",
        bug: "Each pipeline waits again for a shard that is known to be down.",
        needs: Shards(Relay),
        finder: "a pipeline over a dead and a living shard",
    },
    Mutant {
        name: "floor_before_reply",
        place: "node/server/src/ports/relay/numbers.rs",
        bug: "A cancel raises the floor, so the replies of earlier writes are forgotten.",
        needs: Shards(Relay),
        finder: "each write gets its reply when one serving node fails",
    },
    Mutant {
        name: "forget_long_pop",
        place: "raft/state/src/apply/execute/numbered.rs",
        bug: "The reply to a pop of over 64 KiB is not kept.",
        needs: Shards(Relay),
        finder: "a large job when one serving node fails",
    },
    Mutant {
        name: "leader_sends_no_count",
        place: "node/server/src/ports/redis_port/publish/count.rs node/server/src/ports/redis_port/publish/gaps.rs",
        bug: "A new leader does not reveal the messages that the old one has not sent.",
        needs: Shards(Relay),
        finder: "a subscriber has each message or is closed",
    },
    Mutant {
        name: "pop_without_new_number",
        place: "node/server/src/ports/redis_port/blocking/permits.rs",
        bug: "A serving node pops for a waiter without asking its relaying node.",
        needs: Shards(Relay),
        finder: "the waiters of a frozen node take no job",
    },
    Mutant {
        name: "push_passes_data",
        place: "node/server/src/ports/redis_port/run/relay/parallel_shards.rs",
        bug: "With lanes, a push does not wait for earlier writes in other shards.",
        needs: Shards(Relay),
        finder: "a push behind a late write",
    },
    Mutant {
        name: "reread_behind_write",
        place: "node/server/src/ports/redis_port/relay.rs",
        bug: "A read is sent again after a later write of its pipeline was executed.",
        needs: Shards(Relay),
        finder: "reads between increments when one serving node fails",
    },
    Mutant {
        name: "resend_without_cancel",
        place: "node/server/src/ports/redis_port/relay/pending.rs",
        bug: "An unanswered write is sent again under a new number, without a cancel.",
        needs: Shards(Relay),
        finder: "each write runs once when one serving node fails",
    },
    Mutant {
        name: "serving_node_puts_back",
        place: "node/server/src/ports/redis_port/pops/sent.rs",
        bug: "Both nodes put back the element of a numbered pop.",
        needs: Shards(Relay),
        finder: "workers that leave; pops when one serving node fails",
    },
    Mutant {
        name: "write_passes_other_lane",
        place: "node/server/src/ports/redis_port/run/relay.rs",
        bug: "Lanes run side by side also in the default order.",
        needs: Shards(Relay),
        finder: "a SET behind a late write",
    },
];
