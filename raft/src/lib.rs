//! Kelp's consensus layer: all code that uses openraft.
//!
//! A [`Raft`] is this node's replica of one group. Entries are submitted with [`Raft::propose`],
//! ordered by openraft, stored in the storage engine's log, and applied to the `state` keyspace by
//! a dedicated job. Readers get a [`ReadPoint`], wait until it is applied and read a [`StateView`](kelp_state::StateView);
//! reads never go through the log.
//!
//! ```text
//!  propose --> openraft core --> log::store --> kelp-storage Log (WAL, fsync)
//!                 |   ^
//!       network --+   +-- server        rpc: bytes to and from peers
//!                 v
//!           state_machine --> applier job --> kelp-state --> `state` keyspace
//!                                  |
//!                     observer, then the proposer's outcome
//! ```
//!
//! The public API uses Kelp's own types. `deny.toml` lets no other crate depend on openraft.
//!
//! Invariants:
//! - Disk and wire formats are defined by `kelp-state` and `rpc::message`, never by openraft
//!   (`docs/formats/entry.md`, `docs/formats/peer.md`). Test: `messages_keep_their_bytes`.
//!   Test: `an_entry_is_stored_as_the_bytes_that_were_proposed`.
//! - A vote is durable before it is granted, an entry before it is acknowledged; both go through
//!   one ordered WAL (`log::store`). Test: `a_vote_is_on_disk_when_it_is_saved`.
//!   Test: `an_append_is_readable_before_it_is_durable_and_its_callback_waits_for_the_sync`.
//! - Only a group of one member may relax this for entries (`log::sync_mode`).
//!   Test: `a_relaxed_mode_and_a_second_member_exclude_each_other`.
//! - A restarted leader never resumes its term: it may have lost entries that it sent.
//!   Test: `a_restarted_leader_that_lost_its_tail_does_not_rewrite_it`.
//! - Reads depend on no lease, and on no disk while the followers answer (`reads`).
//!   Test: `a_leader_that_was_cut_off_gives_no_read_point`.
//!   Test: `reads_continue_while_follower_disks_stall`.
//!   Test: `a_read_does_not_wait_for_an_entry_that_the_followers_have_declined`.
//! - The log is discarded only as far as the state is flushed (`snapshot::retention`). Committed
//!   but unflushed entries are replayed at startup (`replica::recovery`).
//!   Test: `needed_entries_are_never_purged`.
//!   Test: `the_log_is_discarded_behind_the_flushes_and_a_restart_still_knows_all`.
//! - A node whose next entry was discarded installs the flushed state atomically (`snapshot`).
//!   Test: `a_power_cut_at_any_sync_of_an_install_leaves_a_group_that_recovers`.
//! - An append and an apply only queue their work, so that openraft's core does not block.
//!   Test: `an_append_is_readable_before_it_is_durable_and_its_callback_waits_for_the_sync`.
//!   Test: `proposals_are_committed_while_the_applier_stands_still`.
//! - No node id is assigned twice. Test: `no_id_is_given_twice`.

mod applier;
mod base;
pub mod fuzzing;
mod log;
mod network;
mod reads;
mod replica;
mod rpc;
mod snapshot;

#[cfg(test)]
mod testing;

pub use applier::integrity::RangeHash;
pub use applier::observer::{ApplyObserver, ChangeListener, OwnSubBatch};
pub use applier::write_volume::WriteVolume;
pub use base::error::{ProposeError, RaftError, ReadError, StartError};
pub use base::large_copy::copy_step;
pub use base::ticks::Ticks;
pub use base::timing::Timing;
pub use base::yielding::yield_to_sockets;
pub use log::sync_mode::{SyncMode, SyncModeError};
pub use replica::inspection::{
    EntrySource, InspectError, InspectedEntry, InspectedMembership, InspectedPayload,
    InspectedVote, InspectedWork, Inspection,
};
pub use replica::member_change::{MemberChange, MemberChanged, MemberError};
pub use replica::options::{
    APPEND_ENTRIES_MAX, CHANGES_BYTES_MAX, NEAR_TIME_MAX, RaftOptions, RaftParts,
};
pub use replica::restore::{NewCluster, Restoration, RestoreError, restore};
pub use replica::shard::offline::RestoreAs;
pub use replica::survivor::{RecoverError, Survivor, recover, survivor, vote_for_leader};
pub use replica::{
    ArchiveEnd, ArchiveError, ArchivedEntries, DiskEnd, ENTRY_REVISIONS, FormerLeader, PinError,
    PinnedState, Proposal, Raft, RaftStatus, Replay, Role, SnapshotStatus, StopReason, Trial,
    Until, committed_position, owner_of,
};
pub use rpc::bus::{BusError, HandleError, PeerBus, PeerClass, PeerHandler, SendPermit};
pub use rpc::message::{EnvelopeError, NODE_KIND_FIRST, PeerReply, PeerRequest, ReadPoint};
pub use snapshot::retention::LogRetention;
pub use snapshot::{SNAPSHOT_BYTES_PER_SECOND, SnapshotTransfer};
