//! The record of a key in any layout, for commands that do not need the bytes of a string.

use bytes::Bytes;

use crate::collection::Collection;
use crate::segments::{RECORD_KIND, Segments};
use crate::{Deadline, Kind, Result, Value};

/// Like [`Value`], but a string may be in segments.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) kind: Kind,
    pub(crate) revision: u64,
    pub(crate) deadline: Option<Deadline>,
    pub(crate) body: Body,
}

/// What follows the head of a record.
#[derive(Clone, Debug)]
pub(crate) enum Body {
    /// The string, or the encoded collection.
    Whole(Bytes),
    /// Only for a string.
    Segments(Segments),
}

impl Stored {
    pub(crate) fn decode(record: Bytes) -> Result<Self> {
        if record.first() != Some(&RECORD_KIND) {
            return Value::decode(record).map(Self::from);
        }
        let value = Value::decode([&[Kind::String as u8], &record[1..]].concat().into())?;
        Ok(Self {
            body: Body::Segments(Segments::decode(value.body.clone())?),
            ..value.into()
        })
    }

    /// The record without its body.
    pub(crate) fn head(&self) -> Value {
        self.with_body(Bytes::new())
    }

    pub(crate) fn with_body(&self, body: Bytes) -> Value {
        Value {
            kind: self.kind,
            revision: self.revision,
            deadline: self.deadline,
            body,
        }
    }

    /// The record, unless it is that of a string in segments.
    pub(crate) fn whole(&self) -> Option<Value> {
        match &self.body {
            Body::Whole(body) => Some(self.with_body(body.clone())),
            Body::Segments(_) => None,
        }
    }

    /// The prefix of the rows and the number of elements or segments, if it has rows.
    pub(crate) fn rows(&self, database: u8, key: &[u8]) -> Result<Option<(Bytes, u64)>> {
        match &self.body {
            Body::Whole(body) => Collection::rows_of(database, key, &self.with_body(body.clone())),
            Body::Segments(segments) => Ok(Some((segments.prefix(database, key), segments.count))),
        }
    }
}

impl From<Value> for Stored {
    fn from(value: Value) -> Self {
        Self {
            kind: value.kind,
            revision: value.revision,
            deadline: value.deadline,
            body: Body::Whole(value.body),
        }
    }
}
