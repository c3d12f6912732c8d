//! What the record of a key says about its size, for `kelp usage`. No command depends on it.

use bytes::Bytes;

use crate::layout::{HEAD_BYTES, names_rows, take_varint};
use crate::segments::SEGMENT_BYTES;
use crate::stored::Stored;
use crate::{Kind, Result};

/// What [`bulk_of`] assumes for an element: a short name and value, and the key of their row.
const ELEMENT_BYTES: u64 = 64;

/// The type and the extent of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    pub kind: Kind,
    /// The elements of a collection.
    pub items: Option<u64>,
    /// The prefix of its rows, unless the record holds all of it.
    pub rows: Option<Bytes>,
}

impl Shape {
    /// A string that is whole in its record.
    pub const WHOLE_STRING: Self = Self {
        kind: Kind::String,
        items: None,
        rows: None,
    };

    pub fn of(database: u8, key: &[u8], record: &Bytes) -> Result<Self> {
        let stored = Stored::decode(record.clone())?;
        Ok(Self {
            kind: stored.kind,
            items: count_in(record).filter(|_| stored.kind != Kind::String),
            rows: stored.rows(database, key)?.map(|(prefix, _)| prefix),
        })
    }
}

/// Ranks a record by the bytes of all its rows, without reading them. It is exact if it names none.
#[inline]
pub fn bulk_of(record: &[u8]) -> u64 {
    let mut bytes = record.len() as u64;
    if names_rows(record) {
        let is_string = record.first() == Some(&crate::segments::RECORD_KIND);
        let segment_bytes = SEGMENT_BYTES as u64;
        let row_bytes = if is_string {
            segment_bytes
        } else {
            ELEMENT_BYTES
        };
        let assumed = count_in(record).unwrap_or(0).saturating_mul(row_bytes);
        // A few elements are in rows only if they are large.
        bytes = bytes.saturating_add(assumed.max(segment_bytes));
    }
    bytes
}

/// The elements of a collection, or the segments of a string. Both follow an id.
fn count_in(record: &[u8]) -> Option<u64> {
    let mut body = record.get(HEAD_BYTES..)?;
    take_varint(&mut body).ok()?;
    take_varint(&mut body).ok()
}
