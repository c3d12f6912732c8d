//! The replicated state: a group's `state` keyspace, its keys and records, and reads.
//!
//! The layout is specified in `docs/formats/state.md`. Only [`apply`](crate::apply) writes it, so
//! this module has only codecs and reads. Readers get a [`StateView`]: a point-in-time view in
//! which data, replicated clock and applied position are consistent.
//!
//! The keyspace is not in the write-ahead log; the Raft log is. Each flushed state is therefore the
//! exact result of a prefix of the log.

mod cached_request;
mod epoch;
mod fetch;
mod key;
mod meta;
mod progress;
mod record;
mod redis;
mod scan;
mod segments;
mod session;
mod transaction;
mod view;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use kelp_storage::StorageError;

use crate::model::DecodeError;

pub(crate) use cached_request::prefetch;
pub use cached_request::{CachedRequest, NotCached};
pub use epoch::{Epoch, EpochRow};
pub use fetch::{Fetcher, Misses};
pub(crate) use key::{EXPIRY, EXPIRY_DATE, META, POP_JOURNAL, RECORD, REDIS};
pub use key::{MetaKey, StateKey, cluster_ranges, collection_prefix_bytes};
pub(crate) use key::{expiry_start, put_expiry_key, put_record_key};
pub use meta::{
    AppliedRecord, ChainRecord, HashPass, Limits, MembershipRecord, encode_newest_node,
    encode_revision_base,
};
pub(crate) use meta::{
    decode_directory, decode_machine, decode_newest_node, decode_revision_base, encode_directory,
    encode_features, encode_machine,
};
pub use progress::NodeProgress;
pub use record::INDEXED_HEAD_BYTES;
pub use record::Record;
pub(crate) use record::{Form, RECORD_HEAD_BYTES, put_record_head};
#[cfg(test)]
pub(crate) use redis::ENGINE_SCAN_COUNT;
pub use redis::RedisView;
pub(crate) use redis::{EntryStore, load_settings, run_or_roll_back};
pub use scan::{Scan, ScanRange, ScanStep, ScanSteps};
pub(crate) use session::SessionRecord;
pub(crate) use transaction::reply_of;
pub use view::{CachedRecord, StateReader, StateView};

/// A read of the state that cannot be answered. After `Storage` and `Corrupt`, the node must stop:
/// its copy is broken.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The engine failed.
    #[error("the engine failed to read the state")]
    Storage(#[from] StorageError),
    /// A plain value was asked for, and the key holds a Redis collection.
    #[error("the key holds a {}", .0.name())]
    WrongType(kelp_redis::Kind),
    /// A whole value was asked for, and the key holds a longer string, such as a large bitmap.
    #[error("the key holds a string of {bytes} bytes, and a value has at most {bytes_max}")]
    TooLarge {
        /// The length of the string.
        bytes: usize,
        /// The limit of a value.
        bytes_max: usize,
    },
    /// See [`StateView::asked_at`].
    #[error("a key is past its deadline, and the cluster cannot commit its expiry; try again")]
    Overdue,
    /// A key or value is malformed. The text reaches the status and the log, so it has only the
    /// kind of the row, and nothing of a user's key.
    #[error("the state is corrupt at a key of {} bytes that starts with {:02x?}", key.len(), &key[..key.len().min(2)])]
    Corrupt {
        /// The engine's key.
        key: Bytes,
        /// The decoding error.
        source: DecodeError,
    },
}

impl StateError {
    pub fn corrupt(key: &[u8], source: DecodeError) -> Self {
        Self::Corrupt {
            key: Bytes::copy_from_slice(key),
            source,
        }
    }
}
