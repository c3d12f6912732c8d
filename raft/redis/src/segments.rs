//! Large strings in rows of 4 KiB, so that a small command reads and writes only a part of one.
//!
//! This module has the format (`docs/formats/redis.md`) and what the opcodes of apply need. Commands
//! use `Text` and `Editor`. The record has a kind of its own, which `Value::decode` refuses: code that
//! does not know segments fails, and never takes the record's body for the string.

mod editor;
#[cfg(test)]
mod tests;
mod text;

use std::ops::Range;

use bytes::Bytes;

use crate::layout::{element_prefix, join, prefix_span, put_varint, take_varint};
use crate::{Context, Deadline, Direction, Error, Result, Row, Rules, Span, Store};
pub(crate) use editor::{Editor, replace};
pub(crate) use text::Text;

/// The first byte of the record of a string in segments.
pub const RECORD_KIND: u8 = 7;

/// As much as a block of the engine.
pub const SEGMENT_BYTES: usize = 4 << 10;

/// The highest [`whole_bytes_max`] under any rules.
pub const WHOLE_BYTES_MAX: usize = 64 << 10;

/// A string up to this length stays in its record, where GET needs one lookup.
pub const fn whole_bytes_max(rules: Rules) -> usize {
    if rules.splits_medium_strings() {
        2 * SEGMENT_BYTES
    } else {
        WHOLE_BYTES_MAX
    }
}

/// With `Rules::shares_segment_id`, the id of each string that goes into segments. It overwrites the rows that
/// a put has left of the one before, so a key has at most one dead copy. No revision is 0.
const SHARED_ID: u64 = 0;

/// A string under a longer key stays in its record too, because each row would repeat the key.
pub const SHORT_KEY_BYTES_MAX: usize = 1 << 10;

/// 2^32 bits, as in Redis.
pub const LENGTH_MAX: usize = 512 << 20;

/// The table of the rows.
const SEGMENTS: u8 = 1;

const CORRUPT: Error = Error::Corrupt("segments");

/// The offset of some bytes of a string, and those bytes. The bytes between parts are zeros.
pub(crate) type Part = (usize, Bytes);

/// The body of the record of a string in segments.
///
/// Invariant: no row reaches beyond the length, is empty or ends with a zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segments {
    id: u64,
    /// The number of rows.
    pub(crate) count: u64,
    /// The length of the string.
    pub length: usize,
    /// Since this revision the string has only grown, so each later value is a prefix of it.
    pub edited_at: u64,
}

impl Segments {
    /// A string of zeros that is created now, for a key whose record names no rows.
    fn create(context: &mut Context<'_>, key: &[u8], length: usize) -> Result<Self> {
        let revision = context.environment.revision;
        let mut segments = Self {
            id: revision,
            count: 0,
            length,
            edited_at: revision,
        };
        if context.rules.shares_segment_id() {
            segments.id = SHARED_ID;
            segments.discard(context, key)?;
        }
        Ok(segments)
    }

    pub fn decode(mut body: Bytes) -> Result<Self> {
        let mut take = || take_varint(&mut body);
        let (id, count, length, edited_at) = (take()?, take()?, take()?, take()?);
        let length = usize::try_from(length).map_err(|_| CORRUPT)?;
        if length > LENGTH_MAX || count > length.div_ceil(SEGMENT_BYTES) as u64 || !body.is_empty()
        {
            return Err(CORRUPT);
        }
        Ok(Self {
            id,
            count,
            length,
            edited_at,
        })
    }

    /// The first `length` bytes of the string at this user key.
    pub fn read(
        &self,
        store: &dyn Store,
        database: u8,
        key: &[u8],
        length: usize,
    ) -> Result<Bytes> {
        if length == 0 {
            return Ok(Bytes::new());
        }
        let span = span(&self.prefix(database, key), indexes(&(0..length)));
        let mut parts = store
            .scan(span, Direction::Forward)
            .map(|row| part_of(row?));
        assemble(&mut parts, 0..length).map(|(bytes, _)| bytes)
    }

    /// Up to `count` rows of the string at this user key, from the segment that has `offset` on.
    pub(crate) fn parts_from(
        &self,
        context: &Context<'_>,
        key: &[u8],
        offset: usize,
        count: usize,
    ) -> Result<Vec<Part>> {
        if offset >= self.length {
            return Ok(Vec::new());
        }
        let prefix = self.prefix(context.database, key);
        let span = span(&prefix, indexes(&(offset..self.length)));
        let rows = context.scan(span, Direction::Forward).take(count);
        rows.map(|row| part_of(row?)).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        for number in [self.id, self.count, self.length as u64, self.edited_at] {
            put_varint(&mut out, number);
        }
        out
    }

    /// The record of a copy that appears at `revision`, and whose rows were written under `id`.
    pub(crate) fn copied(self, id: u64, revision: u64) -> Self {
        Self {
            id,
            edited_at: revision,
            ..self
        }
    }

    /// The common prefix of the rows.
    pub(crate) fn prefix(&self, database: u8, key: &[u8]) -> Bytes {
        element_prefix(database, key, self.id)
    }

    /// Deletes the rows.
    pub fn discard(&self, context: &mut Context<'_>, key: &[u8]) -> Result<()> {
        context.delete_span(prefix_span(self.prefix(context.database, key)), self.count)
    }
}

/// Appends to a string and leaves it in segments. The caller checks the length and notifies.
pub fn append(context: &mut Context<'_>, key: &[u8], bytes: &[u8]) -> Result<()> {
    Text::open(context, key)?
        .patch(context, None, bytes)
        .map(drop)
}

/// Gives a string another deadline and leaves it in segments. The caller notifies.
pub fn set_deadline(context: &mut Context<'_>, key: &[u8], at: Option<Deadline>) -> Result<()> {
    Editor::new(Text::open(context, key)?).save_with(context, at)
}

/// The segments that hold a range of bytes.
fn indexes(range: &Range<usize>) -> Range<usize> {
    range.start / SEGMENT_BYTES..range.end.div_ceil(SEGMENT_BYTES)
}

fn row_key(prefix: &[u8], index: usize) -> Bytes {
    let index = u32::try_from(index).expect("a string has at most 2^17 segments");
    join(&[prefix, &[SEGMENTS], &index.to_be_bytes()])
}

fn span(prefix: &[u8], indexes: Range<usize>) -> Span {
    row_key(prefix, indexes.start)..row_key(prefix, indexes.end)
}

fn part_of((key, bytes): Row) -> Result<Part> {
    let index = key.last_chunk().filter(|_| bytes.len() <= SEGMENT_BYTES);
    let index = u32::from_be_bytes(*index.ok_or(CORRUPT)?);
    Ok((index as usize * SEGMENT_BYTES, bytes))
}

/// A range of a string, and how many of its bytes are between the parts.
fn assemble(
    parts: &mut dyn Iterator<Item = Result<Part>>,
    range: Range<usize>,
) -> Result<(Bytes, usize)> {
    let (mut out, mut gap_bytes) = (vec![0; range.len()], range.len());
    for part in parts {
        let (offset, bytes) = part?;
        let (start, end) = (offset.max(range.start), range.end.min(offset + bytes.len()));
        if start < end {
            out[start - range.start..end - range.start]
                .copy_from_slice(&bytes[start - offset..end - offset]);
            gap_bytes = gap_bytes.saturating_sub(end - start);
        }
    }
    Ok((out.into(), gap_bytes))
}
