//! Changes parts of a large string, and moves a whole one into segments.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use bytes::Bytes;

use super::{LENGTH_MAX, SEGMENT_BYTES, Segments, Text, indexes, row_key};
use crate::stored::{Body, Stored};
use crate::{Context, Deadline, Error, Result};

/// The work of writing a full segment. It limits the open ones to 128 MiB.
const OPEN_WORK: u64 = 4 * SEGMENT_BYTES as u64;

/// Changes to a string. They take effect with [`Editor::save`], which writes each segment once.
pub(crate) struct Editor<'k> {
    text: Text<'k>,
    length: usize,
    /// The segments that were read or written, by index.
    open: BTreeMap<usize, Open>,
    /// Whether bytes within the old length were written.
    is_edited: bool,
}

struct Open {
    /// Zeros follow.
    bytes: Vec<u8>,
    has_row: bool,
    is_changed: bool,
}

impl<'k> Editor<'k> {
    pub(crate) fn new(text: Text<'k>) -> Self {
        Self {
            length: text.length(),
            text,
            open: BTreeMap::new(),
            is_edited: false,
        }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.is_edited || self.length > self.text.length()
    }

    /// Adds zeros up to `end` if the string is shorter, and returns `end`.
    pub(crate) fn grow(&mut self, end: u64) -> Result<usize> {
        let end = usize::try_from(end).ok().filter(|end| *end <= LENGTH_MAX);
        let end = end.ok_or_else(|| {
            Error::new(format!(
                "ERR string exceeds maximum allowed size ({LENGTH_MAX} bytes)"
            ))
        })?;
        self.length = self.length.max(end);
        Ok(end)
    }

    /// A short range, with zeros after the end of the string.
    pub(crate) fn read(&mut self, context: &Context<'_>, range: Range<usize>) -> Result<Vec<u8>> {
        let mut out = Vec::with_capacity(range.len());
        for (index, within) in pieces(range) {
            let bytes = &self.segment(context, index)?.bytes;
            out.extend(within.map(|at| bytes.get(at).copied().unwrap_or(0)));
        }
        Ok(out)
    }

    /// Overwrites bytes within the length.
    pub(crate) fn write(
        &mut self,
        context: &Context<'_>,
        offset: usize,
        mut bytes: &[u8],
    ) -> Result<()> {
        self.is_edited |= offset < self.text.length();
        for (index, within) in pieces(offset..offset + bytes.len()) {
            let open = self.segment(context, index)?;
            let (piece, rest) = bytes.split_at(within.len());
            let added = within.end.saturating_sub(open.bytes.len());
            open.bytes.reserve_exact(added);
            open.bytes.resize(open.bytes.len() + added, 0);
            open.bytes[within].copy_from_slice(piece);
            open.is_changed = true;
            bytes = rest;
        }
        Ok(())
    }

    /// Writes the string with its old deadline, and returns its length.
    pub(crate) fn save(self, context: &mut Context<'_>) -> Result<usize> {
        let (length, deadline) = (self.length, self.text.deadline());
        self.save_with(context, deadline).map(|()| length)
    }

    pub(crate) fn save_with(self, context: &mut Context<'_>, at: Option<Deadline>) -> Result<()> {
        let (key, revision) = (self.text.key, context.environment.revision);
        context.check_key_length(key)?;
        let (mut segments, whole) = match self.text.body() {
            Some(Body::Segments(segments)) => (*segments, &[][..]),
            Some(Body::Whole(bytes)) => (Segments::create(context, key, 0)?, &bytes[..]),
            None => (Segments::create(context, key, 0)?, &[][..]),
        };
        segments.length = self.length;
        if self.is_edited {
            segments.edited_at = revision;
        }
        let prefix = segments.prefix(context.database, key);
        for (index, bytes) in whole.chunks(SEGMENT_BYTES).enumerate() {
            if !self.open.get(&index).is_some_and(|open| open.is_changed) {
                segments.count += u64::from(put(context, &prefix, index, bytes)?);
            }
        }
        for (index, open) in self.open.into_iter().filter(|(_, open)| open.is_changed) {
            match (open.has_row, put(context, &prefix, index, &open.bytes)?) {
                (false, true) => segments.count += 1,
                (true, false) => {
                    segments.count = segments.count.checked_sub(1).ok_or(super::CORRUPT)?;
                    context.delete(row_key(&prefix, index))?;
                }
                _ => {}
            }
        }
        context.write_segments(key, self.text.stored.as_ref(), segments, at)
    }

    fn segment(&mut self, context: &Context<'_>, index: usize) -> Result<&mut Open> {
        let count = self.open.len() as u64;
        let vacant = match self.open.entry(index) {
            Entry::Occupied(open) => return Ok(open.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        context.require(count, OPEN_WORK)?;
        let start = index * SEGMENT_BYTES;
        let range = start..self.text.length().min(start + SEGMENT_BYTES);
        let stored = if range.is_empty() {
            None
        } else if self.text.is_in_segments() {
            let part = self.text.parts(context, &range).next().transpose()?;
            part.map(|(_, bytes)| bytes)
        } else {
            Some(self.text.read(context, range)?)
        };
        Ok(vacant.insert(Open {
            has_row: stored.is_some() && self.text.is_in_segments(),
            bytes: stored.map_or_else(Vec::new, |bytes| bytes.to_vec()),
            is_changed: false,
        }))
    }
}

/// Replaces `old`, the result of a lookup, by a string of these segments. It has no deadline.
pub(crate) fn replace(
    context: &mut Context<'_>,
    key: &[u8],
    old: Option<&Stored>,
    length: usize,
    contents: BTreeMap<usize, Vec<u8>>,
) -> Result<()> {
    context.check_key_length(key)?;
    if let Some(old) = old {
        context.discard_rows(key, old)?;
    }
    let mut segments = Segments::create(context, key, length)?;
    let prefix = segments.prefix(context.database, key);
    for (index, bytes) in contents {
        segments.count += u64::from(put(context, &prefix, index, &bytes)?);
    }
    context.write_segments(key, old, segments, None)
}

/// Writes a segment without its last zeros, and returns whether anything is left for a row.
fn put(context: &mut Context<'_>, prefix: &[u8], index: usize, bytes: &[u8]) -> Result<bool> {
    let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
        return Ok(false);
    };
    let row = Bytes::copy_from_slice(&bytes[..=last]);
    context.put(row_key(prefix, index), row).map(|()| true)
}

/// The segments of a range, each with the part of it that is within the range.
fn pieces(range: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    let pieces = indexes(&range).map(move |index| {
        let start = index * SEGMENT_BYTES;
        let end = SEGMENT_BYTES.min(range.end - start);
        (index, range.start.saturating_sub(start)..end)
    });
    pieces.filter(|(_, within)| !within.is_empty())
}
