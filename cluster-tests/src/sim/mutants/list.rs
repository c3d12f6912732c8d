//! The planted bugs that need neither a split nor a Redis workload.

use super::Mutant;
use super::Needs::{Faults, Scenario, Traffic, Workload};
use crate::sim::plan::FaultKind::{
    Blackout, Clock, DiskError, Flapping, Freeze, Halves, Isolation, Kill, Members, Names, Partial,
    PowerCut, Restart, Stall, Storm,
};

/// Sorted by name.
pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "accept_torn_tail",
        place: "storage/src/log/wal/format.rs",
        bug: "Records are believed whatever their checksums say. A torn tail comes back as \
              entries with their right places and wrong bytes, and counts as what the leader had \
              sent.",
        needs: Scenario("power-cut-and-partition"),
        finder: "log matching; equal chain hash at equal applied index; a node that cannot read \
              its entries",
    },
    Mutant {
        name: "ack_before_fsync",
        place: "storage/src/log/wal/queue/take.rs",
        bug: "Entries are acknowledged once they are written; the sync is left to the next vote \
              or full file. A power cut takes entries back that counted for a majority.",
        needs: Faults(&[Blackout, PowerCut]),
        finder: "committed entries stay on a majority; log order: an acknowledged write is gone",
    },
    Mutant {
        name: "apply_nondeterministic",
        place: "raft/state/src/apply/execute.rs",
        bug: "What a command reads is looked for in memory only, and taken for absent where the \
              disk would have to be asked. What is in memory differs from node to node.",
        needs: Traffic,
        finder: "equal chain hash at equal applied index; log order of conditions, sums and \
              lengths",
    },
    Mutant {
        name: "apply_without_rights",
        place: "raft/state/src/apply/execute/access.rs",
        bug: "Only the port checks the rights of a write, on a table that may lag.",
        needs: Workload("users"),
        finder: "a write with a right that was taken",
    },
    Mutant {
        name: "ask_no_seeds",
        place: "node/server/src/node/core.rs",
        bug: "A node that hears of no leader asks only where the others were before.",
        needs: Scenario("moved-cluster"),
        finder: "the scenario `moved-cluster`",
    },
    Mutant {
        name: "backup_without_asking",
        place: "raft/src/replica/backup.rs",
        bug: "A node gives what it has as a backup, without asking whether something was \
              acknowledged that it lacks.",
        needs: Scenario("backup-of-a-straggler"),
        finder: "the scenario `backup-of-a-straggler`",
    },
    Mutant {
        name: "conversion_skips_a_member",
        place: "raft/redis/src/collection/paging.rs",
        bug: "A step that moves rows into pages ends one member behind the last that it has moved.",
        needs: Scenario("conversion-to-pages"),
        finder: "a hash or a set lacks a member of the sorted set",
    },
    Mutant {
        name: "drop_tombstone_early",
        place: "storage/src/upkeep/compaction/retention.rs",
        bug: "A compaction drops tombstones although an older table still holds their keys. \
              Deleted keys come back.",
        needs: Traffic,
        finder: "log order of reads after deletes; last reads",
    },
    Mutant {
        name: "flush_ahead_of_log",
        place: "storage/src/upkeep/flush/job.rs",
        bug: "The state is flushed without waiting until the log before it is durable. After a \
              power cut the state is ahead of the log, which its owner has to throw away.",
        needs: Faults(&[Stall]),
        finder: "flushed never beyond what the log has durable, but for a snapshot",
    },
    Mutant {
        name: "forget_last_address",
        place: "node/server/src/peer/addresses.rs",
        bug: "Each dial looks up the name again. Without a name service, a new leader gets no \
              links.",
        needs: Faults(&[Names]),
        finder: "a write and a read through each healthy node",
    },
    Mutant {
        name: "forget_uncertain_copy",
        place: "node/server/src/replica/proposer/sender.rs",
        bug: "A sub-batch whose forwarding broke off counts as never sent. Once there is no \
              leader its writes are refused as surely not executed, and the copy executes later.",
        needs: Faults(&[Kill, Isolation, Halves, Partial, Storm, Freeze]),
        finder: "log order: a write that was refused is in the log",
    },
    Mutant {
        name: "forget_waiters",
        place: "raft/src/network/server.rs",
        bug: "A follower does not tell the leader that it has watches. It learns late of commits.",
        needs: Scenario("watched-follower"),
        finder: "the scenario `watched-follower`",
    },
    Mutant {
        name: "gather_without_timer",
        place: "node/server/src/replica/proposer/gather.rs",
        bug: "A batch waits for the clients of the last commit, also after one of them has left.",
        needs: Scenario("writers-leave"),
        finder: "the scenario `writers-leave`",
    },
    Mutant {
        name: "never_hedge",
        place: "raft/src/network/thrift.rs",
        bug: "A follower that commits did not need gets no more entries, also when the other stalls.",
        needs: Scenario("spare-follower"),
        finder: "the scenario `spare-follower`",
    },
    Mutant {
        name: "join_ridden_batch",
        place: "node/server/src/ports/connections/lane.rs",
        bug: "A write joins the sub-batch that an earlier read of its key waits for, so the read \
              sees it.",
        needs: Traffic,
        finder: "a connection's own order (workload pipeline)",
    },
    Mutant {
        name: "keep_flushed_row",
        place: "storage/src/tables/row_cache.rs",
        bug: "A flush does not update the row cache. A key that leaves the memtables has its old \
              value again.",
        needs: Traffic,
        finder: "chain hashes; log order of reads",
    },
    Mutant {
        name: "keep_lost_speculation",
        place: "raft/src/applier/job.rs",
        bug: "A deposed leader stores the result of an entry that it has executed early, in the \
              place of the entry that was committed instead.",
        needs: Faults(&[Halves, Isolation, Partial]),
        finder: "chain hashes",
    },
    Mutant {
        name: "keep_office",
        place: "raft/src/replica.rs",
        bug: "A leader reports a leadership transfer, and keeps leading.",
        needs: Scenario("transfer-then-read"),
        finder: "the scenario `transfer-then-read`",
    },
    Mutant {
        name: "keep_reserve",
        place: "storage/src/disk/reserve.rs",
        bug: "A node does not release its reserve when its disk is full.",
        needs: Scenario("kept-room"),
        finder: "the scenario `kept-room`",
    },
    Mutant {
        name: "keep_wrong_address",
        place: "node/server/src/peer/addresses.rs",
        bug: "A node that has once found a peer never returns to its name.",
        needs: Faults(&[Names]),
        finder: "a write and a read through each healthy node",
    },
    Mutant {
        name: "late_witness",
        place: "storage/src/log/wal/flusher/active_file.rs",
        bug: "The proof that the last entries were durable is written once the log is idle. \
              Before that, damage to them passes for a torn write, and they are cut off.",
        needs: Scenario("damaged-last-entry"),
        finder: "the scenario `damaged-last-entry`",
    },
    Mutant {
        name: "leave_joint",
        place: "raft/src/replica/members/upkeep.rs",
        bug: "A change of the voters whose leader was lost between its two halves is left as it \
              is: majorities of both the old and the new voters are needed from then on.",
        needs: Faults(&[Members]),
        finder: "at the end no change of the members is in flight",
    },
    Mutant {
        name: "lose_dedupe_in_snapshot",
        place: "raft/state/src/apply.rs",
        bug: "A state that is loaded, at a start or out of a snapshot, has forgotten which \
              sub-batches were executed. This node refuses what the others execute.",
        needs: Faults(&[Kill, PowerCut, Blackout, Restart]),
        finder: "equal chain hash at equal applied index",
    },
    Mutant {
        name: "lying_peer",
        place: "cluster-tests/src/sim/lying_peer.rs",
        bug: "One node acknowledges entries that it does not have, so entries are committed that \
              are on a minority.",
        needs: Traffic,
        finder: "committed entries stay on a majority; a panic of the core",
    },
    Mutant {
        name: "overwrite_newest_slot",
        place: "storage/src/log/hard_state.rs",
        bug: "HARDSTATE is written over its newest slot instead of the older one. A power cut in \
              the middle leaves the slot of the first start: votes and the count of starts are \
              gone.",
        needs: Faults(&[PowerCut, Blackout]),
        finder: "a node's vote never goes back; a boot number that was used before",
    },
    Mutant {
        name: "purge_before_flush",
        place: "raft/src/snapshot/image.rs",
        bug: "A snapshot claims to hold all that is applied, while its files hold what is \
              flushed. The log is discarded before the state is durable, and shipped snapshots \
              lack entries.",
        needs: Faults(&[Kill, PowerCut, Blackout]),
        finder: "applied never below what was flushed; a node that cannot start",
    },
    Mutant {
        name: "replay_by_newest_rules",
        place: "raft/state/src/apply.rs",
        bug: "A node that starts executes the rest of its log by the newest rules. Other replicas \
              have executed those entries by the rules of their time.",
        needs: Scenario("conversion-to-pages"),
        finder: "the chain hashes of the replicas",
    },
    Mutant {
        name: "raise_without_all",
        place: "node/server/src/replica/features/raise.rs",
        bug: "A leader takes a member that does not answer for one that knows all. It comes back \
              with an older program, and is refused.",
        needs: Scenario("rolling-upgrade"),
        finder: "the scenario `rolling-upgrade`",
    },
    Mutant {
        name: "read_without_deadline",
        place: "node/server/src/ports/connections/lane/giving_up.rs",
        bug: "A read in a failed round joins the next one, whatever its deadline.",
        needs: Traffic,
        finder: "an answer to each call within its deadline",
    },
    Mutant {
        name: "recover_without_log",
        place: "raft/src/replica/survivor.rs",
        bug: "The survivor of a lost majority continues with what is flushed, and forgets the log \
              behind it.",
        needs: Scenario("lost-majority"),
        finder: "the scenario `lost-majority`",
    },
    Mutant {
        name: "renew_nothing",
        place: "storage/src/database/renewal.rs",
        bug: "A node that is rebuilt keeps its damaged data.",
        needs: Scenario("replica-differs"),
        finder: "the scenario `replica-differs`",
    },
    Mutant {
        name: "reply_before_apply",
        place: "node/server/src/replica/proposer/packer.rs",
        bug: "Writes are answered as done when their entry is proposed, before a majority has it \
              and before it is applied.",
        needs: Faults(&[Kill, Isolation, Halves, PowerCut]),
        finder: "log order: wrong replies, an acknowledged write is gone",
    },
    Mutant {
        name: "resend_late_writes",
        place: "node/server/src/replica/proposer.rs",
        bug: "A late answer to a forwarded write counts as a lost one. All that has none is sent \
              again, a fixed amount at a time, and only the leader says what became of it. When \
              that much takes longer to commit than the answer may, nothing is acknowledged any \
              more.",
        needs: Scenario("slow-commits"),
        finder: "the scenario `slow-commits`",
    },
    Mutant {
        name: "restore_over_revisions",
        place: "raft/src/replica/restore.rs",
        bug: "A restored cluster continues with the revisions of the backup. What a client \
              remembers of the old cluster then stands for other changes.",
        needs: Scenario("backup-of-a-straggler"),
        finder: "the scenario `backup-of-a-straggler`",
    },
    Mutant {
        name: "retry_fsync",
        place: "storage/src/log/wal/flusher.rs",
        bug: "A failed sync of the log is tried again. The second one succeeds for nothing, since \
              the system has given up the pages of the first, and a power cut shows it.",
        needs: Faults(&[DiskError]),
        finder: "committed entries stay on a majority; a log that is damaged in the middle",
    },
    Mutant {
        name: "retry_unknown_write",
        place: "client/src/client/attempts.rs",
        bug: "The client sends a write again whose connection broke, although it may have been \
              executed.",
        needs: Faults(&[Kill, PowerCut, Blackout, Freeze]),
        finder: "log order of the counter and append workloads: executed twice for one call",
    },
    Mutant {
        name: "reuse_boot",
        place: "storage/src/log/hard_state.rs",
        bug: "The count of starts is raised in memory only. The next process would number its \
              sub-batches like the one before it, so it stops when it finds them.",
        needs: Faults(&[Kill, PowerCut, Blackout, Restart]),
        finder: "nodes quarantine themselves although no disk was damaged",
    },
    Mutant {
        name: "reuse_node_id",
        place: "raft/state/src/apply.rs",
        bug: "Which id was given last is not kept, so a new node gets that of a removed one. What \
              the old one promised counts as the new one's word.",
        needs: Faults(&[Members]),
        finder: "no id is given twice",
    },
    Mutant {
        name: "session_command_twice",
        place: "raft/state/src/apply/execute/once.rs",
        bug: "A write that a client sends again, under the number that it had, is executed again.",
        needs: Faults(&[Kill, PowerCut, Blackout, Freeze]),
        finder: "log order: the model executes each command of a session once; lists of the \
              workload of retries",
    },
    Mutant {
        name: "skip_directory_fsync",
        place: "storage/src/log/wal/files.rs",
        bug: "The name of a new log file is not made durable. A power cut takes the file, and all \
              acknowledged entries in it.",
        needs: Faults(&[PowerCut, Blackout]),
        finder: "committed entries stay on a majority; a log file that is missing",
    },
    Mutant {
        name: "skip_table_fsync",
        place: "storage/src/tables/sstable/writer/output.rs",
        bug: "A table joins the state before its content is durable, and the log before it is \
              discarded.",
        needs: Faults(&[PowerCut, Blackout]),
        finder: "a table that is damaged although nothing damaged it",
    },
    Mutant {
        name: "skip_vote_fsync",
        place: "storage/src/log/wal/flusher.rs",
        bug: "A vote is answered before it is durable, in the log and in HARDSTATE. After a power \
              cut the node votes again, for another candidate of the same or an older term.",
        needs: Faults(&[Blackout, PowerCut]),
        finder: "a node's vote never goes back; one leader per term",
    },
    Mutant {
        name: "snapshot_without_membership",
        place: "raft/state/src/apply.rs",
        bug: "The membership is not a part of the state. After a start, or out of a snapshot, a \
              node knows no members: it neither votes nor leads.",
        needs: Faults(&[Kill, Restart, PowerCut, Blackout]),
        finder: "a healthy majority makes no progress; equal membership at equal applied index",
    },
    Mutant {
        name: "stamp_by_own_clock",
        place: "raft/src/reads/clocks.rs",
        bug: "A leader stamps entries with what most wall clocks show. When those are set, keys \
              die that had time left, or live for hours.",
        needs: Faults(&[Clock]),
        finder: "the replicated clock shows as much time as has passed",
    },
    Mutant {
        name: "stream_to_the_slowest",
        place: "raft/src/snapshot/followers.rs",
        bug: "A leader keeps sending entries to a follower that is slower than the load. What is \
              still to be sent is not discarded, so its log grows until the disk is full.",
        needs: Scenario("slow-link"),
        finder: "the scenario `slow-link`",
    },
    Mutant {
        name: "sub_batch_twice",
        place: "raft/state/src/apply/deduplicate.rs",
        bug: "The last sub-batch of a node is executed again when it comes again.",
        needs: Faults(&[Kill, Isolation, Halves, Storm, Flapping]),
        finder: "log order: the model executes each sub-batch once; counter and append workloads",
    },
    Mutant {
        name: "sweep_without_looking",
        place: "raft/state/src/apply/execute/expiry.rs",
        bug: "The sweep removes each key whose deadline has passed once, also when the key was \
              written again or given more time since.",
        needs: Traffic,
        finder: "log order of reads and writes of the workload of leases",
    },
    Mutant {
        name: "truncate_mid_log",
        place: "storage/src/log/wal/recover.rs",
        bug: "A bad checksum in the middle of the newest log file is taken for a torn tail, \
              although frames behind it prove that it was durable. The node comes back without \
              entries that counted for a majority.",
        needs: Scenario("damage-like-a-torn-end"),
        finder: "the node ends and says that its data is damaged",
    },
    Mutant {
        name: "trust_hung_disk",
        place: "node/server/src/node/watchdog.rs",
        bug: "The disk is not probed. A leader whose disk hangs keeps leading until its memory is \
              full.",
        needs: Scenario("stalled-leader"),
        finder: "another node leads soon",
    },
    Mutant {
        name: "trust_old_disk",
        place: "node/server/src/replica/rollback/exchange.rs",
        bug: "A node takes part although others know that its disk was further. A majority \
              forgets with it what was acknowledged.",
        needs: Scenario("rolled-back-disk"),
        finder: "the scenario `rolled-back-disk`",
    },
    Mutant {
        name: "trust_own_state",
        place: "node/server/src/replica/integrity/compare.rs",
        bug: "A replica that finds a majority with another state than its own keeps its own.",
        needs: Scenario("replica-differs"),
        finder: "the scenario `replica-differs`",
    },
];
