//! Snapshots: the flushed state of the engine, shipped to a node whose next entry is discarded.
//!
//! Creating one copies nothing: a snapshot pins the newest flushed version of the `state` keyspace,
//! whose records give its log position. It is sent file by file on a separate connection and
//! installed atomically.
//!
//! ```text
//! leader:   pin -> sender --begin, chunks, finish--> receiver :follower
//!            |                                          | checks, makes durable
//!        shipping (what runs, holds the log)         openraft -> applier -> install
//! ```
//!
//! - `image` is openraft's snapshot data: a pinned (outgoing) or staged (incoming) state.
//! - `shipping` tracks the running transfers and how much of the log they will need.
//! - `sender` and `receiver` are the two ends of a transfer (`docs/formats/peer.md`).
//! - `retention` discards the log behind the snapshot, unless `followers` or transfers need it.
//! - `state_machine` is where openraft builds and installs snapshots, and applies entries.

mod followers;
mod image;
mod progress;
mod receiver;
pub(crate) mod retention;
mod sender;
mod shipping;
pub(crate) mod state_machine;

pub(crate) use followers::Followers;
pub(crate) use image::{Image, Snapshot, bytes_of, pinned, read_meta};
pub(crate) use receiver::{Receiver, ReceiverParts};
pub(crate) use sender::send;
pub use shipping::{SNAPSHOT_BYTES_PER_SECOND, SnapshotTransfer};
pub(crate) use shipping::{Shipping, SnapshotCounters};
