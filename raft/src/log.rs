//! A replica's log and vote, and what must be known before either changes.

pub(crate) mod awaited_leader;
pub(crate) mod backlog;
pub(crate) mod conflict;
pub(crate) mod leader_cache;
mod marker;
pub(crate) mod store;
pub(crate) mod submitted_vote;
pub(crate) mod sync_mode;
pub(crate) mod unread;
pub(crate) mod vote_record;
