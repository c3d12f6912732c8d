//! The Redis commands, as pure functions over an ordered store.
//!
//! ```text
//! Request --> Context::execute --> table --> handler --> Reply, Events
//!                   |
//!                Overlay (pending writes) --> Store (read only)
//! ```
//!
//! The applier runs a write on the replicated state and then stores the overlay. A node runs a read
//! with the same code on a read view, and drops the overlay. The layout is specified in
//! `docs/formats/redis.md`.
//!
//! The modules, from a request down to its rows:
//! - `table`, `command` and `route` say what each command is, and where it runs.
//! - `context`, `overlay` and `store` run one request. `rules` has what differs between feature
//!   versions.
//! - The handlers are in `types`, `keys`, `sort`, `script`, `server` and `own`.
//! - `layout`, `collection`, `stored`, `segments` and `expiry_index` turn values into rows.
//! - `fetch`, `prefetch` and `scan_cache` only make reads faster. No result depends on them.
//! - `acl` and `shard` decide which keys a request may use, for all ports and for apply.
//!
//! Invariants:
//! - A result depends only on the request, the [`Environment`] and the store's contents. There is no
//!   clock, socket, thread or hash map order here.
//! - Writes, replies and work charges are part of the log format. Changing one of them needs a new
//!   feature version, and a rule in [`Rules`].
//! - All work is charged to a budget, which bounds time and memory.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod acl;
pub mod arguments;
pub mod cluster;
mod collection;
pub mod command;
mod connection;
mod context;
mod ending;
mod error;
mod event;
pub mod event_channels;
pub mod eviction;
pub mod expiry_index;
mod fetch;
mod glob;
mod keys;
pub mod layout;
mod lookups;
mod name_map;
mod number;
pub mod opcode;
mod overlay;
pub mod own;
pub mod prefetch;
mod pubsub;
pub mod rdb;
mod reply;
mod request;
pub mod route;
mod rules;
mod scan_cache;
mod script;
pub mod segments;
mod sentinel;
mod server;
pub mod settings;
pub mod shape;
pub mod shard;
mod sink;
mod sort;
mod store;
mod stored;
pub mod subscribers;
pub mod table;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod types;

pub use context::{
    Blocked, ClaimWait, Context, Environment, HELD_BYTES_MAX, Outcome, REPLY_BYTES_MAX, WORK_MAX,
};
pub use context::{ReadCall, ReadOutcome};
pub use ending::{Ending, KeyName};
pub use error::{Error, Result};
pub use event::{Class, Event};
pub use glob::Glob;
pub use keys::listing::{STORED_CURSOR_BITS, stored_cursor};
pub use keys::staging::{
    Findings, find_orphans, inspect_collections, is_short_store, orphans_of, restore_step,
    staged_targets, visit_collections,
};
pub use layout::{Deadline, Kind, Value};
pub use lookups::Lookups;
pub use overlay::{Overlay, Write};
pub use reply::Reply;
pub use request::{Request, Watch};
pub use rules::Rules;
pub use scan_cache::ScanCache;
pub use script::{ScriptCalls, declares_no_writes, reply_if_in_effect, script_name};
pub use settings::Settings;
pub use store::{Direction, MemoryStore, Row, Rows, Span, Store};
pub use types::hash::has_field_deadlines;
pub use types::hyperloglog::hyperloglog_registers;
pub use types::stream::automatic_id;
pub use types::stream::image::{ConsumerImage, MessageImage, PendingImage, StreamId};
pub(crate) use types::stream::image::{GroupImage, IdempotenceImage, StreamImage};

/// Databases to choose from, as in Redis.
pub const DATABASE_COUNT: u8 = 16;

/// The first feature version of release 0.5.0. It replaces wrong replies by right ones or by errors.
pub const EXACT_FEATURES: u32 = 22;

/// The feature version that adds the commands, rules and payloads of Redis 8.8 and Valkey 9.1.
pub const MIGRATION_FEATURES: u32 = 23;
