//! Connection handling for both client protocols: request order, buffers, timeouts and limits.

mod backlog;
mod budget;
pub(crate) mod caller;
pub(crate) mod change_reader;
pub(crate) mod client_timeouts;
pub(crate) mod connection;
pub(crate) mod connection_slots;
mod context;
pub mod disk_read;
mod disk_read_queue;
mod input_share;
pub(crate) mod lane;
pub(crate) mod mailbox;
pub(crate) mod memory_use;
pub(crate) mod output;
mod read_check;
pub(crate) mod reclaim;
pub(crate) mod scan;
mod slow_log;
mod visible_keys;

use tokio::task::JoinError;

pub(crate) use budget::{Budget, SMALL_REQUEST_BYTES};
pub use budget::{SMALL_REPLY_BYTES, Share};
pub(crate) use connection_slots::ConnectionSlots;
pub use context::PortContext;
pub(crate) use context::{ClusterView, Hints, NodeReports};
pub(crate) use read_check::check_read;
pub(crate) use slow_log::{Answered, KeyStart, SlowLog, hide_slow_keys};
pub use visible_keys::VisibleKeys;

/// The epoch of every session token and scan cursor.
pub(crate) const EPOCH: u64 = 0;

pub(crate) fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a connection panicked; the node continues");
    }
}
