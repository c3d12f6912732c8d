//! The value of a user's key as the engine holds it: kind, flags, revision, deadline, bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_redis::Kind;
use kelp_redis::segments::{RECORD_KIND, Segments};

use super::StateError;
use crate::model::{Deadline, DecodeError, ReplicatedTime, Revision, SliceReader, StampMillis};

/// Kind, flags, revision and deadline.
pub(crate) const RECORD_HEAD_BYTES: usize = 1 + 1 + 8 + 8;

/// The same length, for the engine to repeat in the indexes of its tables.
pub const INDEXED_HEAD_BYTES: u8 = 18;
const _: () = assert!(INDEXED_HEAD_BYTES as usize == RECORD_HEAD_BYTES);

/// Set in the flags when the deadline is a date.
const FLAG_DATE: u8 = 0x01;

const NO_DEADLINE: u64 = 0;

/// The value and metadata of a user key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// When it was last written.
    pub revision: Revision,
    /// When it expires.
    pub expire_at: Option<Deadline>,
    /// The value.
    pub value: Bytes,
}

/// What the value of a stored [`Record`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The string itself.
    Plain,
    /// Not the string, but where its rows are; see [`Record::segments`].
    Segments,
    /// The encoded body of a collection.
    Collection(Kind),
}

impl Form {
    pub(crate) fn kind(self) -> Kind {
        match self {
            Self::Plain | Self::Segments => Kind::String,
            Self::Collection(kind) => kind,
        }
    }
}

impl Record {
    /// The encoded record.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(RECORD_HEAD_BYTES + self.value.len());
        put_record_head(self.revision, self.expire_at, &mut out);
        out.put_slice(&self.value);
        out.freeze()
    }

    /// Reads the record of a plain value that is not in segments; the value shares the memory of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        match Self::decode_typed(bytes.clone())? {
            (Form::Plain, record) => Ok(record),
            _ => Err(DecodeError::malformed("record")),
        }
    }

    /// Reads the record of any type that the engine holds at `key`.
    #[inline]
    pub(crate) fn decode_at(key: &[u8], bytes: Bytes) -> Result<(Form, Self), StateError> {
        Self::decode_typed(bytes).map_err(|source| StateError::corrupt(key, source))
    }

    /// Reads the value of a record of [`Form::Segments`] at the engine's `key`.
    pub(crate) fn segments(&self, key: &[u8]) -> Result<Segments, StateError> {
        Segments::decode(self.value.clone())
            .map_err(|_| StateError::corrupt(key, DecodeError::malformed("segments")))
    }

    /// Reads a record of any type.
    fn decode_typed(mut bytes: Bytes) -> Result<(Form, Self), DecodeError> {
        let mut reader = SliceReader::new(&bytes, "record");
        let [kind, flags] = reader.array()?;
        let revision = Revision::new(reader.u64()?);
        let deadline = reader.u64()?;
        let expire_at = match (flags, deadline) {
            (0, NO_DEADLINE) => None,
            (0, clock) => Some(Deadline::Clock(StampMillis::new(clock))),
            (FLAG_DATE, date) => Some(Deadline::Date(date)),
            _ => return Err(reader.malformed()),
        };
        let form = match Kind::from_number(kind) {
            Some(Kind::String) => Form::Plain,
            Some(kind) => Form::Collection(kind),
            None if kind == RECORD_KIND => Form::Segments,
            None => return Err(reader.malformed()),
        };
        bytes.advance(RECORD_HEAD_BYTES);
        let record = Self {
            revision,
            expire_at,
            value: bytes,
        };
        Ok((form, record))
    }

    /// The deadline in an encoded record, which is not checked.
    #[inline]
    pub(crate) fn deadline_in(bytes: &[u8]) -> Option<Deadline> {
        let head = bytes.first_chunk::<RECORD_HEAD_BYTES>()?;
        match (head[1], u64::from_be_bytes(*head.last_chunk()?)) {
            (FLAG_DATE, date) => Some(Deadline::Date(date)),
            (_, NO_DEADLINE) => None,
            (_, clock) => Some(Deadline::Clock(StampMillis::new(clock))),
        }
    }

    /// Whether the record has expired at `now`.
    pub(crate) fn is_dead_at(&self, now: ReplicatedTime) -> bool {
        self.expire_at
            .is_some_and(|deadline| now.has_reached(deadline))
    }
}

/// Appends the head of a plain record; the value is to follow.
pub(crate) fn put_record_head(revision: Revision, expire_at: Option<Deadline>, out: &mut BytesMut) {
    let mut head = [0; RECORD_HEAD_BYTES];
    head[0] = Kind::String as u8;
    if let Some(Deadline::Date(_)) = expire_at {
        head[1] = FLAG_DATE;
    }
    head[2..10].copy_from_slice(&revision.get().to_be_bytes());
    let deadline = expire_at.map_or(NO_DEADLINE, Deadline::millis);
    head[10..].copy_from_slice(&deadline.to_be_bytes());
    out.put_slice(&head);
}
