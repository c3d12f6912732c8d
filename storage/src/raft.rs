//! What a replica of a consensus protocol needs besides keyspaces. Other programs need none of it.
//!
//! - A [`Log`] holds numbered entries and a vote, in the database's write-ahead log.
//! - An [unlogged keyspace](crate::Database::unlogged_keyspace) holds the applied state.
//! - A [`PinnedVersion`] is such a state to send to another replica, which receives it through a
//!   [`Staging`].
//! - A [`Renewal`] empties the directory of a damaged replica.

pub use crate::database::Renewal;
pub use crate::disk::identity::OWNER_BYTES_MAX;
pub use crate::disk::reserve::Reserve;
pub use crate::log::hard_state::Boot;
pub use crate::log::{
    ENTRY_BYTES_MAX, EntryTerm, Log, LogEntry, LogIndex, LogMarks, LogNumber, LogPosition,
};
pub use crate::tables::pinned::PinnedVersion;
pub use crate::tables::staged::StagedVersion;
pub use crate::upkeep::staging::Staging;
