//! Options of single calls.

use std::time::Duration;

use bytes::Bytes;
use kelp_wire::{Consistency, Expiry, Revision, SessionToken, WriteOptions};

/// Options of one call; the default suits most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestOptions {
    /// Number of the logical database; 0 by default.
    pub database: u8,
    /// How long the call may take, all attempts together; the client's by default.
    pub timeout: Option<Duration>,
    /// How fresh a read must be; linearizable by default. Writes ignore it. A stale read still
    /// reflects every earlier reply to this client and its clones.
    pub consistency: Consistency,
    /// A log position, passed on by another client, that a read must include. Writes ignore it.
    pub token: Option<SessionToken>,
    /// When a key that is put expires; never by default. An increment applies it only to a key that
    /// it creates. Reads and deletes ignore it.
    pub expiry: Expiry,
}

impl RequestOptions {
    /// Options for a key that expires `ttl` after it is written.
    pub fn ttl(ttl: Duration) -> Self {
        Self {
            expiry: Expiry::After(ttl),
            ..Self::default()
        }
    }

    /// The options that are sent with a write.
    pub(crate) fn write(&self) -> WriteOptions {
        WriteOptions {
            expiry: self.expiry,
            ..WriteOptions::default()
        }
    }
}

/// Which keys a scan visits, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ScanRange {
    /// Every key.
    #[default]
    All,
    /// The keys that begin with these bytes; empty means every key.
    Prefix(Bytes),
    /// The keys from `start`, included, to `end`, excluded.
    Between {
        /// Lowest key; empty is the first.
        start: Bytes,
        /// Upper end, not part of the range; `None` is the end of the database.
        end: Option<Bytes>,
    },
}

/// Which keys are watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchedKeys {
    /// One key.
    Key(Bytes),
    /// The keys that begin with these bytes; empty means every key.
    Prefix(Bytes),
}

/// The keys and the start revision of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// Which keys.
    pub keys: WatchedKeys,
    /// Report the changes after this revision; `None` starts from now.
    pub after: Option<Revision>,
    /// Number of the logical database.
    pub database: u8,
}

impl WatchOptions {
    /// One key of database 0, from now on.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self {
            keys: WatchedKeys::Key(key.into()),
            after: None,
            database: 0,
        }
    }

    /// The keys of database 0 that begin with `prefix`, from now on.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self {
            keys: WatchedKeys::Prefix(prefix.into()),
            ..Self::key("")
        }
    }

    /// As [`WatchOptions::key`], with a copy of the key.
    pub fn of_key(key: impl AsRef<[u8]>) -> Self {
        Self::key(Bytes::copy_from_slice(key.as_ref()))
    }

    /// As [`WatchOptions::prefix`], with a copy of the prefix.
    pub fn of_prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::prefix(Bytes::copy_from_slice(prefix.as_ref()))
    }

    /// Starts the watch after this revision.
    #[must_use]
    pub fn after(self, revision: Revision) -> Self {
        Self {
            after: Some(revision),
            ..self
        }
    }
}

/// Options of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanOptions {
    /// Which keys.
    pub range: ScanRange,
    /// The most records in all pages together; unlimited by default.
    pub limit: Option<u64>,
    /// The most records of one page; the node's default (1,000) unless given.
    pub page_records_max: Option<u32>,
    /// The most bytes of one page; the node's default (1 MiB) unless given.
    pub page_bytes_max: Option<u32>,
    /// From the last key to the first.
    pub reverse: bool,
    /// Without values.
    pub keys_only: bool,
    /// Read all pages from one snapshot. After a minute, or if its node fails, the scan fails with
    /// [`Status::RevisionGone`](crate::Status::RevisionGone) and must be restarted.
    pub snapshot: bool,
    /// Options of the request for each page; the timeout is per page.
    pub request: RequestOptions,
}

impl ScanOptions {
    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self {
            range: ScanRange::Prefix(Bytes::copy_from_slice(prefix.as_ref())),
            ..Self::default()
        }
    }

    /// The keys from `start` up to `end`, which is excluded.
    pub fn between(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self {
            range: ScanRange::Between {
                start: Bytes::copy_from_slice(start.as_ref()),
                end: Some(Bytes::copy_from_slice(end.as_ref())),
            },
            ..Self::default()
        }
    }
}
