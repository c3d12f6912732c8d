//! Reads a string in either layout.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Editor, Part, SEGMENT_BYTES, SHORT_KEY_BYTES_MAX, assemble, indexes, part_of, row_key, span,
    whole_bytes_max,
};
use crate::stored::{Body, Stored};
use crate::{Context, Deadline, Direction, Error, Kind, Result};

/// Up to this many segments are read one by one, which costs less than starting a scan.
const POINT_READS_MAX: usize = 4;

/// The string of a key in the current database. An absent key has an empty one.
pub(crate) struct Text<'k> {
    pub(super) key: &'k [u8],
    /// The record, which is that of a string.
    pub(crate) stored: Option<Stored>,
}

impl<'k> Text<'k> {
    /// Reads the record; another type is an error.
    pub(crate) fn open(context: &mut Context<'_>, key: &'k [u8]) -> Result<Self> {
        Self::of(key, context.lookup_stored(key)?)
    }

    /// Like `open`, for the result of a lookup.
    pub(crate) fn of(key: &'k [u8], stored: Option<Stored>) -> Result<Self> {
        match stored {
            Some(stored) if stored.kind != Kind::String => Err(Error::wrong_type()),
            stored => Ok(Self { key, stored }),
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.stored.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.stored.as_ref()?.deadline
    }

    pub(crate) fn length(&self) -> usize {
        match self.body() {
            None => 0,
            Some(Body::Whole(bytes)) => bytes.len(),
            Some(Body::Segments(segments)) => segments.length,
        }
    }

    pub(crate) fn is_in_segments(&self) -> bool {
        matches!(self.body(), Some(Body::Segments(_)))
    }

    /// Whether a change that reaches up to byte `end` needs an [`Editor`].
    pub(crate) fn needs_segments(&self, context: &Context<'_>, end: u64) -> bool {
        let is_large = end.max(self.length() as u64) > whole_bytes_max(context.rules) as u64;
        let may_split = self.key.len() <= SHORT_KEY_BYTES_MAX;
        self.is_in_segments() || (is_large && may_split && context.rules.has_segments())
    }

    /// All bytes; `None` for an absent key.
    pub(crate) fn whole(&self, context: &Context<'_>) -> Result<Option<Bytes>> {
        let read = || self.read(context, 0..self.length());
        self.exists().then(read).transpose()
    }

    /// Whether the key holds exactly these bytes.
    pub(crate) fn equals(&self, context: &Context<'_>, other: &[u8]) -> Result<bool> {
        Ok(self.length() == other.len() && self.whole(context)?.is_some_and(|own| own == other))
    }

    /// A range within the string. From segments, it reads at most as much as a value may have.
    pub(crate) fn read(&self, context: &Context<'_>, range: Range<usize>) -> Result<Bytes> {
        match self.body() {
            None => Ok(Bytes::new()),
            Some(Body::Whole(bytes)) => Ok(bytes.slice(range)),
            Some(Body::Segments(_)) => {
                context.check_string_length(range.len() as u64)?;
                context.charge(range.len() as u64)?;
                let (bytes, gap_bytes) = assemble(&mut self.parts(context, &range), range)?;
                context.count_as_read(gap_bytes)?;
                Ok(bytes)
            }
        }
    }

    /// The stored parts that cover a range within the string, in order. They may reach beyond it.
    pub(crate) fn parts<'a>(
        &self,
        context: &'a Context<'_>,
        range: &Range<usize>,
    ) -> Box<dyn Iterator<Item = Result<Part>> + 'a> {
        let prefix = match self.body() {
            None => return Box::new(std::iter::empty()),
            Some(Body::Whole(bytes)) => return Box::new(std::iter::once(Ok((0, bytes.clone())))),
            Some(Body::Segments(segments)) => segments.prefix(context.database, self.key),
        };
        let indexes = indexes(range);
        if indexes.len() > POINT_READS_MAX {
            let rows = context.scan(span(&prefix, indexes), Direction::Forward);
            return Box::new(rows.map(|row| part_of(row?)));
        }
        Box::new(indexes.filter_map(move |index| {
            let key = row_key(&prefix, index);
            let found = context.get(&key).transpose()?;
            Some(found.and_then(|bytes| part_of((key, bytes))))
        }))
    }

    /// Writes `bytes` at an offset or at the end, into segments. Returns the new length.
    pub(crate) fn patch(
        self,
        context: &mut Context<'_>,
        offset: Option<u64>,
        bytes: &[u8],
    ) -> Result<usize> {
        let end = offset.unwrap_or(self.length() as u64) + bytes.len() as u64;
        let mut editor = Editor::new(self);
        let end = editor.grow(end)?;
        editor.write(context, end - bytes.len(), bytes)?;
        editor.save(context)
    }

    /// Stores a whole string in its place, and keeps the deadline.
    pub(crate) fn update(&self, context: &mut Context<'_>, bytes: &[u8]) -> Result<()> {
        context.set_string(self.key, self.stored.as_ref(), bytes, self.deadline())
    }

    /// Like `update`, but an equal string is not written, and of one in segments that keeps its length
    /// only the segments that differ.
    pub(crate) fn update_changed(self, context: &mut Context<'_>, bytes: &[u8]) -> Result<()> {
        if self.length() != bytes.len() {
            return self.update(context, bytes);
        }
        let old = self.read(context, 0..bytes.len())?;
        if self.exists() && old == bytes {
            return Ok(());
        }
        if !self.is_in_segments() || !context.rules.rewrites_changed_segments() {
            return self.update(context, bytes);
        }
        let mut editor = Editor::new(self);
        let pairs = old.chunks(SEGMENT_BYTES).zip(bytes.chunks(SEGMENT_BYTES));
        for (index, (_, new)) in pairs.enumerate().filter(|(_, (old, new))| old != new) {
            editor.write(context, index * SEGMENT_BYTES, new)?;
        }
        editor.save(context).map(drop)
    }

    pub(super) fn body(&self) -> Option<&Body> {
        self.stored.as_ref().map(|stored| &stored.body)
    }
}
