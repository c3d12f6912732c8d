//! How a write changes its key's deadline. All commands that set one use the same flags.
//!
//! ```text
//! flags 0x01: ms u64 before the body, counted from the replicated time of the entry
//! flags 0x02: ms u64 before the body, since the Unix epoch
//! flags 0x08: as it was
//! ```

use bytes::{BufMut, BytesMut};

use super::deadline::{Deadline, ReplicatedTime};
use super::ids::StampMillis;
use super::operation::OperationError;

const FLAG_AFTER: u8 = 0x01;
const FLAG_AT: u8 = 0x02;
const FLAG_KEEP: u8 = 0x08;

/// When a key expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// The key never expires.
    #[default]
    Never,
    /// A TTL: milliseconds after the command is executed, regardless of wall clocks.
    After(u64),
    /// At this Unix time, by the wall clocks of a majority. One that has passed removes the key.
    At(StampMillis),
    /// The current deadline is kept.
    Keep,
}

impl Expiry {
    /// The flags of the command.
    pub(super) const fn flags(self) -> u8 {
        match self {
            Self::Never => 0,
            Self::After(_) => FLAG_AFTER,
            Self::At(_) => FLAG_AT,
            Self::Keep => FLAG_KEEP,
        }
    }

    /// Bytes before the body.
    pub(super) const fn encoded_bytes(self) -> usize {
        match self {
            Self::Never | Self::Keep => 0,
            Self::After(_) | Self::At(_) => size_of::<u64>(),
        }
    }

    /// Appends the prefix of the body.
    pub(super) fn encode_into(self, out: &mut BytesMut) {
        match self {
            Self::Never | Self::Keep => {}
            Self::After(millis) => out.put_u64(millis),
            Self::At(deadline) => out.put_u64(deadline.get()),
        }
    }

    /// Splits a body whose command has `flags`.
    pub(super) fn split(flags: u8, body: &[u8]) -> Result<(Self, &[u8]), OperationError> {
        let of = |expiry: fn(u64) -> Self| {
            let (millis, rest) = body.split_first_chunk().ok_or(OperationError::Body)?;
            Ok((expiry(u64::from_be_bytes(*millis)), rest))
        };
        match flags {
            0 => Ok((Self::Never, body)),
            FLAG_AFTER => of(Self::After),
            FLAG_AT => of(|millis| Self::At(StampMillis::new(millis))),
            FLAG_KEEP => Ok((Self::Keep, body)),
            flags => Err(OperationError::Flags { flags }),
        }
    }

    /// The deadline of a command that is executed at `now`, when the key had the deadline `kept`.
    pub fn deadline(self, now: ReplicatedTime, kept: Option<Deadline>) -> Option<Deadline> {
        match self {
            Self::Never => None,
            Self::After(millis) => {
                let clock = now.clock.get().saturating_add(millis);
                Some(Deadline::Clock(StampMillis::new(clock)))
            }
            Self::At(date) => Some(Deadline::Date(date.get())),
            Self::Keep => kept,
        }
    }
}
