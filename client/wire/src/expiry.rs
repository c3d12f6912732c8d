//! Key expiry: a TTL or an absolute time.

use std::time::{Duration, SystemTime};

use crate::{EXPIRY_MILLIS_MAX, RequestError};

const NEVER: u8 = 0;
const AFTER: u8 = 1;
const AT: u8 = 2;

/// Bytes of an expiry as the value of an operation.
pub(crate) const EXPIRY_BYTES: usize = 1 + 8;

/// How a write sets the expiry of its key.
///
/// Expiry uses cluster time, which a majority of node clocks have passed, not the client's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// The key stays until it is removed.
    #[default]
    Never,
    /// A TTL counted from the write; whole milliseconds on the wire, rounded up.
    After(Duration),
    /// A Unix time in milliseconds. A time in the past removes the key.
    At(u64),
    /// Keep the key's current expiry.
    Keep,
}

impl Expiry {
    /// Expires at this time, rounded up to a millisecond.
    pub fn at(time: SystemTime) -> Self {
        let since = time
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        // The wire has no deadline of 0.
        let millis = since.as_nanos().div_ceil(1_000_000).max(1);
        Self::At(u64::try_from(millis).unwrap_or(u64::MAX))
    }

    /// The wire value in milliseconds, if any.
    fn millis(self) -> Option<u64> {
        match self {
            Self::Never | Self::Keep => None,
            Self::After(duration) => {
                let millis = duration.as_nanos().div_ceil(1_000_000);
                Some(u64::try_from(millis).unwrap_or(u64::MAX))
            }
            Self::At(deadline) => Some(deadline),
        }
    }

    /// Rejects times that are out of range.
    pub(crate) fn check(self) -> Result<(), RequestError> {
        match self.millis() {
            Some(millis) if !(1..=EXPIRY_MILLIS_MAX).contains(&millis) => {
                Err(RequestError::ExpiryOutOfRange {
                    millis: millis.cast_signed(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Encodes the expiry as the value of an operation.
    pub(crate) fn to_operand(self) -> [u8; EXPIRY_BYTES] {
        let kind = match self {
            Self::Never | Self::Keep => NEVER,
            Self::After(_) => AFTER,
            Self::At(_) => AT,
        };
        let mut operand = [kind; EXPIRY_BYTES];
        operand[1..].copy_from_slice(&self.to_bytes());
        operand
    }

    /// Reads what [`Expiry::to_operand`] wrote.
    pub(crate) fn from_operand(operand: &[u8]) -> Option<Self> {
        let (&[kind], millis) = operand.split_first_chunk()?;
        let millis = u64::from_be_bytes(millis.try_into().ok()?);
        match (kind, millis) {
            (NEVER, 0) => Some(Self::Never),
            (AFTER, _) => Some(Self::After(Duration::from_millis(millis))),
            (AT, _) => Some(Self::At(millis)),
            _ => None,
        }
    }

    /// The milliseconds, encoded as an option value.
    pub(crate) fn to_bytes(self) -> [u8; 8] {
        self.millis().unwrap_or(0).to_be_bytes()
    }
}
