//! A reply that owns its bytes, as callers get it.

use std::time::Duration;

use bytes::Bytes;
use kelp_wire::{NodeId, Response, Revision, SessionToken, Status};

/// Values up to this length are copied out of the read buffer; longer ones share it. A short value
/// that a program keeps must not keep a whole read buffer alive.
pub(super) const VALUE_COPY_BYTES_MAX: usize = 4 * 1024;

/// A node's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The status code.
    pub status: Status,
    /// Revision of the write or of the record read.
    pub revision: Option<Revision>,
    /// The current leader, sent with some refusals.
    pub leader: Option<LeaderAddress>,
    /// How long to wait before another attempt, with some refusals.
    pub retry_after: Option<Duration>,
    /// The log position that the request observed.
    pub token: Option<SessionToken>,
    /// The remaining TTL of the record read, if it has one.
    pub time_left: Option<Duration>,
    /// In a scan: the cursor of the next page, empty when complete.
    pub cursor: Bytes,
    /// The result, or the text of the error.
    pub value: Bytes,
}

impl Reply {
    /// Converts a response. `value` is the owned form of its value.
    pub(super) fn new(response: &Response<'_>, value: Bytes) -> Self {
        let fields = &response.fields;
        Self {
            status: response.status,
            revision: fields.revision,
            leader: fields.leader.map(|leader| LeaderAddress {
                node: leader.node,
                address: leader.address.into(),
            }),
            retry_after: fields.retry_after,
            token: fields.token,
            time_left: fields.time_left,
            cursor: Bytes::copy_from_slice(response.key),
            value,
        }
    }

    /// The text of an error reply; bytes that are not UTF-8 are replaced.
    pub fn error_text(&self) -> String {
        String::from_utf8_lossy(&self.value).into_owned()
    }
}

/// The leader, as far as the replying node knew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAddress {
    /// Node id of the leader.
    pub node: NodeId,
    /// Its client address.
    pub address: Box<str>,
}
