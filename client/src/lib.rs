//! The Rust client for Kelp.
//!
//! Three layers, each usable alone:
//! - [`Transport`]: the network interface (listen, connect, datagrams). [`TokioTransport`] is the
//!   real one; simulators provide their own. Nodes use the same seam.
//! - [`Connection`]: one pipelined connection to one node. Replies are matched to requests by id,
//!   in any order. Requests in flight are bounded and have deadlines.
//! - [`Client`]: fails over between endpoints and retries, where safe, until the call's deadline.
//!
//! Every error reports through `executed()` whether the request may have taken effect. Writes use a
//! session: a write without a reply is retried through any node and applied only once. An outcome
//! that is still unknown at the deadline is reported as unknown.
//!
//! ```no_run
//! # async fn example() -> Result<(), kelp_client::ClientError> {
//! let client = kelp_client::Client::builder()
//!     .endpoints(["127.0.0.1:4800", "127.0.0.1:4810"])
//!     .connect()
//!     .await?;
//! client.put("colour", "green").await?;
//! let record = client.get("colour").await?.expect("it was put just now");
//! assert_eq!(record.value, "green");
//! # Ok(())
//! # }
//! ```
//!
//! [`Lock`] and [`Election`] coordinate processes. [`Client::command`] runs Redis commands. The
//! default feature `tls` can be turned off.
//!
//! Each call is a debug-level `tracing` span, with an event for each retryable failure.
//!
//! Each connection runs as one task on the tokio runtime that opened it.
//!
//! The repository has a guide in `docs/use/client.md`.

mod client;
mod connection;
mod election;
mod endpoint;
mod entry;
mod error;
#[cfg(all(doctest, feature = "tls"))]
mod guide;
mod lock;
mod options;
mod race;
mod redis;
mod scan;
#[cfg(feature = "tls")]
mod tls_files;
mod transaction;
mod transport;
mod watch;

pub use client::{
    Client, ClientBuilder, Deleted, Incremented, Outcome, Record, Swapped, Transacted, Written,
};
pub use connection::{
    CallError, CloseReason, ConnectError, Connection, ConnectionOptions, LeaderAddress, Login,
    NOT_THE_CLIENT_PORT, PendingReply, Reply, Tls,
};
pub use election::{Election, Leader};
pub use entry::{Content, Entry, Event, Events};
pub use error::ClientError;
pub use kelp_wire as wire;
pub use kelp_wire::{
    ClusterId, CollectionType, Condition, Consistency, Executed, Expiry, NodeId, Operation,
    Revision, SessionToken, Status, Step,
};
pub use lock::{Lock, LockOptions};
pub use options::{RequestOptions, ScanOptions, ScanRange, WatchOptions, WatchedKeys};
pub use redis::{FromRedis, RedisError, RedisValue};
pub use scan::{Scan, ScanPage, ScanRecord};
pub use transaction::{OwnedTransaction, Transaction};
pub use transport::{BoxStream, ByteStream, Datagrams, Listener, TokioTransport, Transport};
pub use watch::{Change, Changes, Watch};
