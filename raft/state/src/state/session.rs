//! The stored record of a client session.

use bytes::{BufMut, Bytes, BytesMut};

use crate::access::UserId;
use crate::model::{DecodeError, LogIndex, SESSION_WINDOW, SliceReader};

/// The stored record of a client session. Its replies are stored separately.
///
/// Invariants:
/// - The state holds replies only for commands in `floor..=highest`.
///   Test: `the_record_of_a_session_bounds_its_replies`.
/// - `highest < floor` while there are none. Test: `the_record_of_a_session_bounds_its_replies`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionRecord {
    /// The client has its answers to all commands below this one.
    pub(crate) floor: u64,
    /// The highest command that was executed.
    pub(crate) highest: u64,
    /// Bytes of the kept replies that have long values.
    pub(crate) long_bytes: u32,
    /// The last entry with a command of the session.
    pub(crate) used: LogIndex,
}

const VERSION: u8 = 1;

/// Adds the owner. A session of the user `default` keeps the first version.
const VERSION_OWNED: u8 = 2;

impl SessionRecord {
    /// A session of which no command was executed.
    pub(crate) const fn new(opened: LogIndex) -> Self {
        Self {
            floor: 1,
            highest: 0,
            long_bytes: 0,
            used: opened,
        }
    }

    /// The encoded record.
    #[cfg(test)]
    pub(crate) fn encode(&self) -> Bytes {
        self.encode_owned(UserId::DEFAULT)
    }

    pub(crate) fn encode_owned(&self, owner: UserId) -> Bytes {
        let is_owned = owner != UserId::DEFAULT;
        let mut out = BytesMut::with_capacity(33);
        out.put_u8(if is_owned { VERSION_OWNED } else { VERSION });
        out.put_u64(self.floor);
        out.put_u64(self.highest);
        out.put_u32(self.long_bytes);
        out.put_u64(self.used.get());
        if is_owned {
            out.put_u32(owner.0);
        }
        out.freeze()
    }

    /// Reads a record.
    #[cfg(test)]
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_owned(bytes).map(|(record, _)| record)
    }

    pub(crate) fn decode_owned(bytes: &[u8]) -> Result<(Self, UserId), DecodeError> {
        let what = "session";
        let mut reader = SliceReader::new(bytes, what);
        let version = reader.version(VERSION_OWNED)?;
        let record = Self {
            floor: reader.u64()?,
            highest: reader.u64()?,
            long_bytes: reader.u32()?,
            used: LogIndex::new(reader.u64()?),
        };
        let owner = match version {
            VERSION_OWNED => UserId(reader.u32()?),
            _ => UserId::DEFAULT,
        };
        reader.finish()?;
        let ahead = record.highest.checked_sub(record.floor);
        if record.floor == 0 || ahead.is_some_and(|ahead| ahead >= SESSION_WINDOW) {
            return Err(DecodeError::malformed(what));
        }
        Ok((record, owner))
    }
}
