//! Request types.
//!
//! The types borrow their bytes: on the node from the read buffer, in the client from the caller.
//! `decode` and `encode` turn them from and into frames, `check` holds the limits of both.

mod check;
mod decode;
mod encode;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::options::{ReadOptions, Session, WriteOptions};
use crate::{
    Condition, Hello, Opcode, Operations, RedisCommands, Revision, SCAN_PAGE_BYTES_DEFAULT,
    SCAN_PAGE_BYTES_MAX, SCAN_PAGE_ENTRIES_DEFAULT, SCAN_PAGE_ENTRIES_MAX, SessionId, SessionToken,
    Transaction,
};

pub use decode::{Decode, decode_request};
pub use encode::{encode_request, encode_within};

/// The byte after the condition of a cas: put (the value follows) or delete.
const CAS_PUT: u8 = 1;
const CAS_DELETE: u8 = 2;

/// First byte of the value of a session request.
const SESSION_OPEN: u8 = 1;
const SESSION_CLOSE: u8 = 2;

/// A client request. All data borrows from the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// The handshake; the first frame of a connection.
    Hello(Hello<'a>),
    /// Asks for the same bytes back.
    Echo {
        /// The bytes.
        value: &'a [u8],
    },
    /// Sets a key.
    Put {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// Its new value; may be empty.
        value: &'a [u8],
        /// Further options.
        options: WriteOptions,
    },
    /// Reads a key.
    Get {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// Whether to return only the revision and the TTL.
        without_value: bool,
        /// Further options.
        options: ReadOptions,
    },
    /// Removes a key.
    Delete {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// Further options.
        options: WriteOptions,
    },
    /// Writes or removes a key only if a condition holds.
    Cas {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// The condition on the key.
        condition: Condition<'a>,
        /// Its new value; `None` removes the key.
        value: Option<&'a [u8]>,
        /// Further options.
        options: WriteOptions,
    },
    /// Executes puts and deletes, all of them or none.
    Batch {
        /// Number of the logical database.
        database: u8,
        /// The puts and deletes, at least one.
        operations: Operations<'a>,
        /// Further options.
        options: WriteOptions,
    },
    /// Compares keys and atomically executes one of two lists of operations.
    Txn {
        /// Number of the logical database.
        database: u8,
        /// Comparisons and operations.
        transaction: Transaction<'a>,
        /// Further options.
        options: WriteOptions,
    },
    /// Executes Redis commands atomically. The reply's value is RESP2.
    Redis {
        /// Number of the logical database.
        database: u8,
        /// The commands.
        commands: RedisCommands<'a>,
        /// Further options.
        options: WriteOptions,
    },
    /// Adds to the decimal integer in a key; an absent key counts as 0.
    Incr {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// The amount to add.
        delta: i64,
        /// Further options.
        options: WriteOptions,
    },
    /// Sets or clears the expiry of an existing key.
    Expire {
        /// Number of the logical database.
        database: u8,
        /// The key.
        key: &'a [u8],
        /// Further options, including the expiry.
        options: WriteOptions,
    },
    /// Reads one page of a range.
    Scan(Scan<'a>),
    /// Waits for changes.
    Watch(Watch<'a>),
    /// Opens or closes a session.
    Session {
        /// Open or close.
        action: SessionAction,
        /// How long, from now, the sender waits.
        deadline: Option<Duration>,
    },
    /// Asks for the node's view of the cluster; the reply's value is a JSON object.
    Status,
    /// Changes the membership or transfers leadership.
    Members {
        /// A JSON object that says what to change; the reply's value is one, too.
        change: &'a [u8],
        /// How long, from now, the sender waits.
        deadline: Option<Duration>,
    },
    /// Asks for the node's most recent slow requests; the reply's value is a JSON array.
    SlowLog,
    /// Asks for the node's metrics; the reply's value is in the text format of Prometheus.
    Metrics,
    /// Copies the node's data.
    Backup {
        /// A JSON object that says which step; the reply's value depends on it.
        step: &'a [u8],
        /// How long, from now, the sender waits.
        deadline: Option<Duration>,
    },
}

impl Request<'_> {
    /// The opcode of this request.
    pub fn opcode(&self) -> Opcode {
        match self {
            Self::Hello(_) => Opcode::Hello,
            Self::Echo { .. } => Opcode::Echo,
            Self::Put { .. } => Opcode::Put,
            Self::Get { .. } => Opcode::Get,
            Self::Delete { .. } => Opcode::Delete,
            Self::Cas { .. } => Opcode::Cas,
            Self::Batch { .. } => Opcode::Batch,
            Self::Txn { .. } | Self::Redis { .. } => Opcode::Txn,
            Self::Incr { .. } => Opcode::Incr,
            Self::Expire { .. } => Opcode::Expire,
            Self::Scan(_) => Opcode::Scan,
            Self::Watch(_) => Opcode::Watch,
            Self::Session { .. } => Opcode::Session,
            Self::Status => Opcode::Status,
            Self::Members { .. } => Opcode::Members,
            Self::SlowLog => Opcode::SlowLog,
            Self::Metrics => Opcode::Metrics,
            Self::Backup { .. } => Opcode::Backup,
        }
    }

    /// Whether its frame has the option `redis`, which needs [`FEATURE_REDIS`](crate::FEATURE_REDIS).
    pub fn has_redis_option(&self) -> bool {
        match self {
            Self::Redis { .. } => true,
            Self::Scan(scan) => scan.with_types,
            Self::Watch(watch) => watch.with_types,
            _ => false,
        }
    }

    /// Whether the request may change data, so that executing it twice may matter. Redis commands
    /// count as writes, because only a node knows what they do.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Put { .. }
            | Self::Delete { .. }
            | Self::Cas { .. }
            | Self::Batch { .. }
            | Self::Redis { .. }
            | Self::Incr { .. }
            | Self::Expire { .. }
            | Self::Members { .. } => true,
            Self::Txn { transaction, .. } => !transaction.is_read_only(),
            Self::Hello(_)
            | Self::Echo { .. }
            | Self::Get { .. }
            | Self::Scan(_)
            | Self::Watch(_)
            // An extra session is harmless.
            | Self::Session { .. }
            | Self::Status
            | Self::SlowLog
            | Self::Metrics
            | Self::Backup { .. } => false,
        }
    }

    /// Whether a session can deduplicate the request, which makes retries safe.
    pub fn takes_session(&self) -> bool {
        self.is_write() && !matches!(self, Self::Members { .. })
    }

    /// Sets how long the sender will wait. Requests without options are unchanged.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        match &mut self {
            Self::Put { options, .. }
            | Self::Delete { options, .. }
            | Self::Cas { options, .. }
            | Self::Batch { options, .. }
            | Self::Txn { options, .. }
            | Self::Redis { options, .. }
            | Self::Incr { options, .. }
            | Self::Expire { options, .. } => {
                options.deadline = Some(deadline);
            }
            Self::Get { options, .. } => options.deadline = Some(deadline),
            Self::Scan(scan) => scan.options.deadline = Some(deadline),
            Self::Watch(watch) => watch.deadline = Some(deadline),
            Self::Session { deadline: own, .. }
            | Self::Members { deadline: own, .. }
            | Self::Backup { deadline: own, .. } => {
                *own = Some(deadline);
            }
            Self::Hello(_) | Self::Echo { .. } | Self::Status | Self::SlowLog | Self::Metrics => {}
        }
        self
    }

    /// The request's key; for a scan or watch, its prefix or start key.
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Put { key, .. }
            | Self::Get { key, .. }
            | Self::Delete { key, .. }
            | Self::Cas { key, .. }
            | Self::Incr { key, .. }
            | Self::Expire { key, .. } => key,
            Self::Scan(scan) => match scan.bound {
                ScanBound::Prefix(prefix) => prefix,
                _ => scan.start,
            },
            Self::Watch(watch) => watch.key,
            _ => &[],
        }
    }

    /// Adds `token` to a stale read that has none. Other requests are unchanged.
    #[must_use]
    pub fn with_token(mut self, token: SessionToken) -> Self {
        let options = match &mut self {
            Self::Get { options, .. } => options,
            Self::Scan(scan) => &mut scan.options,
            _ => return self,
        };
        options.add_token(token);
        self
    }

    /// Adds `session` to a write. Read-only requests are unchanged.
    #[must_use]
    pub fn in_session(mut self, session: Session) -> Self {
        if self.is_write()
            && let Self::Put { options, .. }
            | Self::Delete { options, .. }
            | Self::Cas { options, .. }
            | Self::Batch { options, .. }
            | Self::Txn { options, .. }
            | Self::Redis { options, .. }
            | Self::Incr { options, .. }
            | Self::Expire { options, .. } = &mut self
        {
            options.session = Some(session);
        }
        self
    }
}

/// The action of a session request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionAction {
    /// Opens a session. The revision in the response is its id.
    Open,
    /// Closes the session and drops its stored replies.
    Close(SessionId),
}

/// A request for changes to a key or a prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watch<'a> {
    /// Number of the logical database.
    pub database: u8,
    /// The key or prefix. An empty prefix matches all keys.
    pub key: &'a [u8],
    /// Whether `key` is a prefix.
    pub is_prefix: bool,
    /// Name the type of a changed collection.
    pub with_types: bool,
    /// Return the changes after this revision; `None` starts from now.
    pub after: Option<Revision>,
    /// The approximate size limit of the response.
    pub bytes: Option<u32>,
    /// How long to wait when nothing changes.
    pub deadline: Option<Duration>,
}

impl Watch<'_> {
    /// The response size limit: the requested one, capped by the protocol.
    pub fn page_bytes_max(&self) -> usize {
        let bytes = self.bytes.unwrap_or(SCAN_PAGE_BYTES_DEFAULT);
        to_usize(bytes.min(SCAN_PAGE_BYTES_MAX))
    }
}

/// The upper bound of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScanBound<'a> {
    /// The end of the database.
    #[default]
    Unbounded,
    /// Before this key; not empty.
    Before(&'a [u8]),
    /// The last key with this prefix; not empty.
    Prefix(&'a [u8]),
}

/// A page of keys in order.
///
/// The range is `start <= key`, limited by `bound`, in either direction. Invariant: a cursor
/// replaces the bound at which the scan started, so with a cursor `start` is empty or, in reverse,
/// `bound` is [`ScanBound::Unbounded`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is an option of the protocol"
)]
pub struct Scan<'a> {
    /// Number of the logical database.
    pub database: u8,
    /// Lowest key, included; empty is the first key of the database.
    pub start: &'a [u8],
    /// Upper end of the range.
    pub bound: ScanBound<'a>,
    /// Where an earlier page of the same scan ended, as its reply said; opaque to clients.
    pub cursor: Option<&'a [u8]>,
    /// The most entries wanted in the page.
    pub limit: Option<u32>,
    /// The most bytes wanted in the page, as encoded; one entry is returned even if longer.
    pub bytes: Option<u32>,
    /// From the last key to the first.
    pub reverse: bool,
    /// Without values.
    pub keys_only: bool,
    /// Also list collections, with their types.
    pub with_types: bool,
    /// Read all pages from one snapshot.
    pub snapshot: bool,
    /// Further options.
    pub options: ReadOptions,
}

impl Scan<'_> {
    /// The page's entry limit: the requested one, capped by the protocol.
    pub fn page_entries_max(&self) -> usize {
        let entries = self.limit.unwrap_or(SCAN_PAGE_ENTRIES_DEFAULT);
        to_usize(entries.clamp(1, SCAN_PAGE_ENTRIES_MAX))
    }

    /// The page's size limit: the requested one, capped by the protocol.
    pub fn page_bytes_max(&self) -> usize {
        let bytes = self.bytes.unwrap_or(SCAN_PAGE_BYTES_DEFAULT);
        to_usize(bytes.min(SCAN_PAGE_BYTES_MAX))
    }
}

fn to_usize(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
