//! Rows ordered by entry id: the entries of a stream, or a pending list.
//!
//! The owner stores the count and the bounds. Reads stay within them, so they do not pass the
//! tombstones of trimmed or acknowledged entries, and an id outside them costs no read.

use bytes::{Buf, Bytes};

use super::id::{ALL, Ids};
use crate::context::ROW_WORK;
use crate::layout::{StackKey, join, put_varint, take_count};
use crate::{Context, Direction, Error, Result, Span, StreamId};

pub(super) const BAD_COUNT: Error = Error::Corrupt("stream count");

type IdRows<'a> = Box<dyn Iterator<Item = Result<(StreamId, Bytes)>> + 'a>;

/// The rows below one prefix.
#[derive(Debug, Default)]
pub(super) struct IdTable {
    prefix: Bytes,
    pub(super) count: u64,
    /// The lowest id, or 0-0 without rows. Only a lower bound while `is_first_removed`.
    pub(super) first: StreamId,
    /// At least the highest id. Keeping it exact would pass the same tombstones again and again.
    pub(super) ceiling: StreamId,
    is_first_removed: bool,
}

impl IdTable {
    pub(super) fn new(prefix: Bytes) -> Self {
        Self {
            prefix,
            ..Self::default()
        }
    }

    pub(super) fn decode(prefix: Bytes, bytes: &mut impl Buf) -> Result<Self> {
        Ok(Self {
            count: take_count(bytes)?,
            first: StreamId::take(bytes)?,
            ceiling: StreamId::take(bytes)?,
            ..Self::new(prefix)
        })
    }

    /// Appends the count and the bounds, after seeking the lowest id if it was removed.
    pub(super) fn encode(&mut self, context: &Context<'_>, out: &mut Vec<u8>) -> Result<()> {
        if self.is_first_removed {
            self.first = self.nth(context, 0, Direction::Forward)?;
            self.is_first_removed = false;
        }
        if self.count == 1 {
            self.ceiling = self.first;
        }
        put_varint(out, self.count);
        self.first.put(out);
        self.ceiling.put(out);
        Ok(())
    }

    pub(super) fn get(&self, context: &Context<'_>, id: StreamId) -> Result<Option<Bytes>> {
        if self.count == 0 || id < self.first || id > self.ceiling {
            return Ok(None);
        }
        let id = [id.millis, id.sequence].map(u64::to_be_bytes);
        context.get(&StackKey::join(&[&self.prefix, id.as_flattened()]))
    }

    /// The rows within `ids`. The caller must stop at the first error.
    pub(super) fn scan<'a>(
        &'a self,
        context: &'a Context<'_>,
        ids: Ids,
        direction: Direction,
    ) -> IdRows<'a> {
        let (start, end) = ids.into_inner();
        let (start, end) = (start.max(self.first), end.min(self.ceiling));
        if start > end {
            return Box::new(std::iter::empty());
        }
        if start == end {
            let found = self.get(context, start).transpose();
            return Box::new(found.into_iter().map(move |value| Ok((start, value?))));
        }
        // The count ends the scan before the tombstones that follow the last row.
        let rows = (0..self.count).zip(context.scan_unboxed(self.span(start, end), direction));
        Box::new(rows.map(|(_, row)| {
            let (key, value) = row?;
            let mut id = &key[self.prefix.len()..];
            Ok((StreamId::new(id.try_get_u64()?, id.try_get_u64()?), value))
        }))
    }

    /// The first `count` rows within `ids`.
    pub(super) fn page(
        &self,
        context: &Context<'_>,
        ids: Ids,
        count: usize,
    ) -> Result<Vec<(StreamId, Bytes)>> {
        self.scan(context, ids, Direction::Forward)
            .take(count)
            .collect()
    }

    /// The id after `index` others. The index is below the count.
    pub(super) fn nth(
        &self,
        context: &Context<'_>,
        index: u64,
        direction: Direction,
    ) -> Result<StreamId> {
        context.require(index, ROW_WORK + self.prefix.len() as u64)?;
        for (at, row) in (0..).zip(self.scan(context, ALL, direction)) {
            let (id, _) = row?;
            if at == index {
                return Ok(id);
            }
        }
        Err(BAD_COUNT)
    }

    /// Adds a row that does not exist.
    pub(super) fn insert(
        &mut self,
        context: &mut Context<'_>,
        id: StreamId,
        value: Bytes,
    ) -> Result<()> {
        self.first = if self.count == 0 {
            id
        } else {
            self.first.min(id)
        };
        self.ceiling = self.ceiling.max(id);
        self.count += 1;
        context.put(self.key(id), value)
    }

    /// Removes a row that exists.
    pub(super) fn remove(&mut self, context: &mut Context<'_>, id: StreamId) -> Result<()> {
        self.count = self.count.checked_sub(1).ok_or(BAD_COUNT)?;
        if self.count == 0 {
            *self = Self::new(self.prefix.clone());
        } else if id == self.first {
            self.first = id.next().ok_or(BAD_COUNT)?;
            self.is_first_removed = true;
        }
        context.delete(self.key(id))
    }

    /// Removes the `count` rows before the row `kept`.
    pub(super) fn remove_before(
        &mut self,
        context: &mut Context<'_>,
        kept: StreamId,
        count: u64,
    ) -> Result<()> {
        if count == 1 && !self.is_first_removed {
            context.delete(self.key(self.first))?;
        } else {
            context.delete_span(self.key(self.first)..self.key(kept), count)?;
        }
        self.first = kept;
        self.count = self.count.checked_sub(count).ok_or(BAD_COUNT)?;
        Ok(())
    }

    pub(super) fn clear(&mut self, context: &mut Context<'_>) -> Result<()> {
        if self.count > 0 {
            context.delete_span(self.span(self.first, self.ceiling), self.count)?;
            *self = Self::new(self.prefix.clone());
        }
        Ok(())
    }

    pub(super) fn key(&self, id: StreamId) -> Bytes {
        join(&[
            &self.prefix,
            &id.millis.to_be_bytes(),
            &id.sequence.to_be_bytes(),
        ])
    }

    fn span(&self, first: StreamId, last: StreamId) -> Span {
        self.key(first)..join(&[&self.key(last), &[0]])
    }
}
