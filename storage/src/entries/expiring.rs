//! Values with an expiry time.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_seams::WallMillis;

/// The expiry time precedes the value: little-endian milliseconds since the Unix epoch.
pub(crate) const TIME_BYTES: usize = 8;

/// A value and when it expires, as one string of bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expiring(Bytes);

impl Expiring {
    pub(crate) fn new(expires_at: WallMillis, value: &[u8]) -> Self {
        let mut bytes = BytesMut::with_capacity(TIME_BYTES + value.len());
        bytes.put_u64_le(expires_at.get());
        bytes.extend_from_slice(value);
        Self(bytes.freeze())
    }

    /// Whether `encoded` is long enough to hold an expiry time.
    pub(crate) fn is_long_enough(encoded: &[u8]) -> bool {
        encoded.len() >= TIME_BYTES
    }

    /// `None` if `bytes` is too short.
    pub(crate) fn from_encoded(bytes: Bytes) -> Option<Self> {
        Self::is_long_enough(&bytes).then_some(Self(bytes))
    }

    pub(crate) fn encoded(&self) -> &Bytes {
        &self.0
    }

    pub(crate) fn into_encoded(self) -> Bytes {
        self.0
    }

    /// The value, unless it has expired.
    pub(crate) fn at(self, now: WallMillis) -> Option<Bytes> {
        (!has_expired(&self.0, now)).then(|| self.0.slice(TIME_BYTES..))
    }
}

/// The time `ttl` after `now`. It is rounded up, so that only a TTL of zero expires at once.
pub(crate) fn expiry_after(now: WallMillis, ttl: Duration) -> WallMillis {
    let millis = u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    WallMillis::new(now.get().saturating_add(millis))
}

/// The expiry time of an encoded value in milliseconds; `None` if it is too short.
pub(crate) fn expires_at(encoded: &[u8]) -> Option<u64> {
    encoded.first_chunk().map(|time| u64::from_le_bytes(*time))
}

/// Whether the encoded value expires at or before `now`.
pub(crate) fn has_expired(encoded: &[u8], now: WallMillis) -> bool {
    expires_at(encoded).is_some_and(|time| time <= now.get())
}
