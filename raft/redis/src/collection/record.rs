//! Decodes and encodes the record of a collection (docs/formats/redis.md).
//!
//! A record is read where the store has it. Only its header, and its elements or root page, are copied.

use bytes::{Buf, Bytes};

use super::Collection;
use super::inline::Inline;
use super::paging::Paging;
use crate::layout::{
    HEAD_BYTES, Head, StackKey, copied, put_sized, put_varint, sized_bytes, take_count, take_slice,
    take_varint, varint_bytes,
};
use crate::types::hash;
use crate::{Context, Error, Kind, Result, Value};

/// The work of opening a collection, for each inline element.
const INLINE_ELEMENT_WORK: u64 = 16;
/// The table and the database, before the user key.
const RECORD_PREFIX_BYTES: usize = 2;

/// The parts of a collection's record.
struct RecordRef<'a> {
    head: Head,
    id: u64,
    count: u64,
    flags: u8,
    header: &'a [u8],
    /// The inline elements, or the encoded [`Paging`] if there is one.
    rest: &'a [u8],
}

impl<'a> RecordRef<'a> {
    #[inline]
    fn decode(head: Head, mut body: &'a [u8]) -> Result<Self> {
        Ok(Self {
            head,
            id: take_varint(&mut body)?,
            count: take_count(&mut body)?,
            flags: body.try_get_u8()?,
            header: take_slice(&mut body)?,
            rest: body,
        })
    }

    /// `None` if the record is not of this kind, is malformed, or has a deadline that has passed.
    #[inline]
    fn if_current(context: &Context<'_>, row: &'a [u8], kind: Kind) -> Option<Self> {
        let head = Head::decode(row).ok()?;
        if head.kind != kind {
            return None;
        }
        let record = Self::decode(head, &row[HEAD_BYTES..]).ok()?;
        is_current(context, head, record.header).then_some(record)
    }
}

/// Whether neither the key nor a field has a deadline that has passed.
#[inline]
fn is_current(context: &Context<'_>, head: Head, header: &[u8]) -> bool {
    let has_field_deadlines = head.kind == Kind::Hash && !header.is_empty();
    !context.has_expired(head.deadline)
        && (!has_field_deadlines || matches!(hash::has_due_field(context, header), Ok(false)))
}

impl Collection {
    /// Reads the record of a key in the current database.
    pub(crate) fn decode(context: &Context<'_>, key: &Bytes, value: Value) -> Result<Self> {
        let (head, mut body) = (Head::from(&value), value.body);
        let (record, mut collection) = (RecordRef::decode(head, &body)?, Self::new(key, head.kind));
        collection.read_fields(context.database, &record)?;
        if collection.is_inline() {
            body.advance(body.len() - record.rest.len());
            collection.read_inline(context, body)?;
        }
        Ok(collection)
    }

    /// The header of a collection's record, without decoding its elements.
    pub(crate) fn header_of(value: &Value) -> Result<&[u8]> {
        Ok(RecordRef::decode(value.into(), &value.body)?.header)
    }

    /// The collection that [`Collection::close`] has left open, with the charges of `read_if_current`.
    #[inline]
    pub(super) fn reopen(
        context: &mut Context<'_>,
        key: &[u8],
        kind: Kind,
    ) -> Result<Option<Box<Self>>> {
        #[cfg(test)]
        if crate::tests::in_place::is_oracle() {
            return Ok(None);
        }
        let Some((mut kept, record_bytes)) = context.take_kept(key) else {
            return Ok(None);
        };
        if kept.kind != kind
            || !kept
                .old
                .is_some_and(|head| is_current(context, head, &kept.header))
        {
            return Ok(None);
        }
        context.charge_lookup(RECORD_PREFIX_BYTES + key.len(), record_bytes)?;
        context.count_lookup(true);
        kept.announced_count = 0;
        if kept.is_inline() {
            kept.count = kept.inline.count() as u64;
            context.charge(INLINE_ELEMENT_WORK * kept.count)?;
        }
        Ok(Some(kept))
    }

    /// Fills a new collection from the record of its key, if there is one. It returns false and
    /// charges nothing if `lookup_as` must report an error or remove what has expired.
    #[inline]
    pub(super) fn read_if_current(&mut self, context: &Context<'_>) -> Result<bool> {
        #[cfg(test)]
        if crate::tests::in_place::is_oracle() {
            return Ok(false);
        }
        let (key, mut inline) = (StackKey::of_record(context.database, &self.key), None);
        let found = context.with_row(&key, |row| {
            let record = RecordRef::if_current(context, row, self.kind)?;
            self.read_fields(context.database, &record).ok()?;
            if self.is_inline() {
                inline = Some(copied(record.rest));
            }
            Some(row.len())
        })?;
        let Some(bytes) = found.unwrap_or(Some(0)) else {
            return Ok(false);
        };
        context.charge_lookup(key.len(), bytes)?;
        context.count_lookup(found.is_some());
        // The elements are checked only now, so that the store's lock is held briefly.
        if let Some(encoded) = inline {
            self.read_inline(context, encoded)?;
        }
        Ok(true)
    }

    #[inline]
    fn read_fields(&mut self, database: u8, record: &RecordRef<'_>) -> Result<()> {
        (self.old, self.deadline) = (Some(record.head), record.head.deadline);
        (self.id, self.count, self.flags) = (record.id, record.count, record.flags);
        if !record.header.is_empty() {
            self.header.set(record.header);
        }
        if !self.is_inline() {
            self.prefix = StackKey::of_elements(database, &self.key, self.id);
            if !record.rest.is_empty() {
                self.paging_mut().read(record.rest)?;
            }
        }
        Ok(())
    }

    fn read_inline(&mut self, context: &Context<'_>, encoded: Bytes) -> Result<()> {
        self.inline = Inline::decode(encoded)?;
        if self.inline.count() as u64 != self.count {
            return Err(Error::Corrupt("collection"));
        }
        context.charge(INLINE_ELEMENT_WORK * self.count)
    }

    /// The body of the record.
    pub(crate) fn encode(&self) -> Bytes {
        self.encode_after(&[])
    }

    /// `head` and the body, in one buffer.
    #[inline]
    pub(super) fn encode_after(&self, head: &[u8]) -> Bytes {
        let inline = self.inline.encoded();
        let count = if self.is_inline() {
            self.inline.count() as u64
        } else {
            self.count
        };
        let numbers_bytes = varint_bytes(self.id) + varint_bytes(count) + 1;
        let rest_bytes = inline.len() + self.paging.as_ref().map_or(0, Paging::encoded_bytes);
        // `Bytes` would allocate again for a vector with spare capacity.
        let mut out =
            Vec::with_capacity(head.len() + numbers_bytes + sized_bytes(&self.header) + rest_bytes);
        out.extend_from_slice(head);
        put_varint(&mut out, self.id);
        put_varint(&mut out, count);
        out.push(self.flags);
        put_sized(&mut out, &self.header);
        out.extend_from_slice(inline);
        if let Some(paging) = &self.paging {
            paging.encode_into(&mut out);
        }
        debug_assert_eq!(out.len(), out.capacity(), "the length is exact");
        out.into_boxed_slice().into()
    }
}
