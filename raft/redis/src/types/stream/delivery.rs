//! What a group stores for each pending entry.

use bytes::Bytes;

use crate::layout::{put_varint, take_varint};
use crate::{Context, Result, StreamId};

/// The highest delivery count, which XNACK FATAL sets.
pub(super) const DELIVERY_COUNT_MAX: u64 = i64::MAX.cast_unsigned();
/// The delivery time of an entry that XNACK has released. No client can set it.
const RELEASED_AT: u64 = u64::MAX;

/// The last delivery of a pending entry.
#[derive(Clone, Debug)]
pub(super) struct Delivery {
    pub(super) id: StreamId,
    /// In Unix milliseconds.
    pub(super) at: u64,
    pub(super) count: u64,
    pub(super) owner: Bytes,
}

impl Delivery {
    /// A pending entry without an owner.
    pub(super) fn released(id: StreamId, count: u64) -> Self {
        Self {
            id,
            at: RELEASED_AT,
            count,
            owner: Bytes::new(),
        }
    }

    /// The owner, unless the entry was released.
    pub(super) fn consumer(&self) -> Option<&Bytes> {
        (self.at != RELEASED_AT).then_some(&self.owner)
    }

    /// A released entry is idle for longer than any limit.
    pub(super) fn idle_millis(&self, context: &Context<'_>) -> i64 {
        if self.consumer().is_none() {
            return i64::MAX;
        }
        i64::try_from(context.unix_millis().saturating_sub(self.at)).unwrap_or(i64::MAX)
    }

    pub(super) fn decode(id: StreamId, mut value: Bytes) -> Result<Self> {
        Ok(Self {
            id,
            at: take_varint(&mut value)?,
            count: take_varint(&mut value)?,
            owner: value,
        })
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_varint(&mut out, self.at);
        put_varint(&mut out, self.count);
        out.extend_from_slice(&self.owner);
        out.into()
    }
}
