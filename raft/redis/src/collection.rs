//! What all collection types share: the record, and the choice between the two layouts.
//!
//! A small collection is *inline*: its elements are in its record. A large one is *in rows*: each
//! element is a row below a prefix with the user key and an id. It becomes inline again only after
//! it was empty. The id is the revision at which it moved to rows, so rows that a blind SET left
//! behind never belong to a later collection.
//!
//! The rows of any type but a stream may be *pages*, which hold many elements each (`paging`).

pub(crate) mod copy;
pub(crate) mod cursor;
pub(crate) mod inline;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod paging;
pub(crate) mod pop;
pub(crate) mod sample;
pub(crate) mod tree;

use bytes::{Buf, Bytes};

use crate::context::ROW_WORK;
use crate::layout::{
    HEAD_BYTES, element_prefix, encode_head, join, prefix_span, put_sized, put_varint, take_sized,
    take_varint,
};
use crate::stored::Stored;
use crate::{Class, Context, Deadline, Error, Kind, Reply, Result, Row, Span, Value};
use inline::Inline;
use paging::Paging;

/// A collection that was read from its record. Changes take effect with [`Collection::save`].
#[derive(Clone, Debug)]
pub(crate) struct Collection {
    pub(crate) key: Bytes,
    pub(crate) kind: Kind,
    pub(crate) deadline: Option<Deadline>,
    /// Flags of the type, such as the encoding that Redis would use.
    pub(crate) flags: u8,
    /// The number of elements, in either layout.
    pub(crate) count: u64,
    /// Fields of the type. They never contain the prefix, so rows can be copied to another key.
    pub(crate) header: Bytes,
    /// Name and value of each element; empty when it is in rows.
    pub(crate) inline: Inline,
    /// Only for a collection in rows.
    paging: Option<Paging>,
    /// The members that the running command may add. Beyond the limit of pages, an inline hash or set
    /// moves straight to rows: the command would otherwise build a tree and take it apart again.
    pub(crate) announced_count: usize,
    /// 0 while it is inline.
    id: u64,
    prefix: Bytes,
    /// The record that saving replaces.
    old: Option<Value>,
}

impl Collection {
    /// Reads a collection; another type is an error.
    pub(crate) fn open(context: &mut Context<'_>, key: &Bytes, kind: Kind) -> Result<Option<Self>> {
        let found = context.lookup_as(key, kind)?;
        found
            .map(|value| Self::decode(context, key, value))
            .transpose()
    }

    /// Like `open`, with an empty collection for an absent key.
    pub(crate) fn open_or_new(context: &mut Context<'_>, key: &Bytes, kind: Kind) -> Result<Self> {
        Ok(Self::open(context, key, kind)?.unwrap_or_else(|| Self::new(key, kind)))
    }

    /// An empty collection that replaces whatever the key holds. The old rows are deleted at once.
    pub(crate) fn replacing(context: &mut Context<'_>, key: &Bytes, kind: Kind) -> Result<Self> {
        let mut collection = Self::new(key, kind);
        collection.displace(context)?;
        Ok(collection)
    }

    /// Deletes the rows of the key's present value, which saving this new collection replaces.
    pub(crate) fn displace(&mut self, context: &mut Context<'_>) -> Result<()> {
        let old = context.lookup_stored(&self.key)?;
        self.old = old.as_ref().map(Stored::head);
        old.map_or(Ok(()), |old| context.discard_rows(&self.key, &old))
    }

    /// Reads the result of `encode` for a collection that has no record yet.
    pub(crate) fn unsaved(
        context: &Context<'_>,
        key: &Bytes,
        kind: Kind,
        body: Bytes,
    ) -> Result<Self> {
        let value = Value {
            kind,
            revision: 0,
            deadline: None,
            body,
        };
        Ok(Self {
            old: None,
            ..Self::decode(context, key, value)?
        })
    }

    /// Reads the record of a key in the current database.
    pub(crate) fn decode(context: &Context<'_>, key: &Bytes, value: Value) -> Result<Self> {
        let mut body = value.body.clone();
        let (id, count) = (take_varint(&mut body)?, take_varint(&mut body)?);
        let flags = body.try_get_u8()?;
        let header = take_sized(&mut body)?;
        let (mut inline, mut prefix, mut paging) = (Inline::default(), Bytes::new(), None);
        if id == 0 {
            inline = Inline::decode(body)?;
            if inline.count() as u64 != count {
                return Err(Error::Corrupt("collection"));
            }
        } else {
            prefix = element_prefix(context.database, key, id);
            if !body.is_empty() {
                paging = Some(Paging::decode(prefix.clone(), body)?);
            }
        }
        context.charge(16 * inline.count() as u64)?;
        let (kind, deadline) = (value.kind, value.deadline);
        Ok(Self {
            key: key.clone(),
            kind,
            deadline,
            flags,
            count,
            header,
            inline,
            paging,
            announced_count: 0,
            id,
            prefix,
            old: Some(value),
        })
    }

    /// The prefix of a value's rows and its number of elements, if it is in rows.
    pub(crate) fn rows_of(database: u8, key: &[u8], value: &Value) -> Result<Option<(Bytes, u64)>> {
        if value.kind == Kind::String {
            return Ok(None);
        }
        let mut body = value.body.clone();
        let (id, count) = (take_varint(&mut body)?, take_varint(&mut body)?);
        Ok((id != 0).then(|| (element_prefix(database, key, id), count)))
    }

    /// The header of a collection's record, without decoding its elements.
    pub(crate) fn header_of(value: &Value) -> Result<Bytes> {
        let mut body = value.body.clone();
        let (_id, _count) = (take_varint(&mut body)?, take_varint(&mut body)?);
        let _flags = body.try_get_u8()?;
        take_sized(&mut body)
    }

    /// The record as it was last read or saved.
    pub(crate) fn into_record(self) -> Option<Value> {
        self.old
    }

    pub(crate) fn is_inline(&self) -> bool {
        self.id == 0
    }

    /// Whether the inline elements are over the limits of that layout.
    pub(crate) fn is_overfull(&self, context: &Context<'_>) -> bool {
        self.inline
            .is_overfull(context.environment.inline_count_max)
    }

    /// Switches to the rows of a new id, and returns the inline elements for the caller to write.
    pub(crate) fn move_to_rows(&mut self, context: &Context<'_>) -> Vec<Row> {
        (self.id, self.paging) = (context.environment.revision, None);
        self.prefix = element_prefix(context.database, &self.key, self.id);
        std::mem::take(&mut self.inline).rows().collect()
    }

    /// The key of a row in one of the collection's tables.
    pub(crate) fn row_key(&self, table: u8, rest: &[u8]) -> Bytes {
        debug_assert!(!self.is_inline(), "an inline collection has no rows");
        join(&[&self.prefix, &[table], rest])
    }

    /// The least work of reading one of its elements in a scan.
    pub(crate) fn row_work_min(&self) -> u64 {
        match self.paging {
            Some(_) if self.whole_tree().is_some() => ROW_WORK + tree::ROW_KEY_BYTES as u64,
            Some(_) => ROW_WORK,
            None => ROW_WORK + self.prefix.len() as u64,
        }
    }

    /// Deletes all its rows with one range delete, unless they are few.
    pub(crate) fn clear(&mut self, context: &mut Context<'_>) -> Result<()> {
        if !self.is_inline() {
            context.delete_span(self.row_key(0, &[])..self.row_key(u8::MAX, &[]), self.count)?;
        }
        (self.count, self.paging) = (0, None);
        Ok(())
    }

    /// What follows the table in the key of a row.
    pub(crate) fn rest_of(&self, row_key: &Bytes) -> Bytes {
        row_key.slice(self.prefix.len() + 1..)
    }

    /// All rows of a table.
    pub(crate) fn span(&self, table: u8) -> Span {
        prefix_span(self.row_key(table, &[]))
    }

    /// Writes the record and sends a notification. An empty collection, except a stream, is removed;
    /// the caller must have deleted all its rows.
    pub(crate) fn save(
        &mut self,
        context: &mut Context<'_>,
        event: Option<&'static str>,
    ) -> Result<()> {
        let is_empty = self.count == 0 && self.kind != Kind::Stream;
        let old = self.old.take();
        if is_empty && self.has_detached() {
            self.clear(context)?;
        }
        if !is_empty {
            self.convert_with_write(context)?;
            let (kind, deadline) = (self.kind, self.deadline);
            let record =
                self.encode_after(&encode_head(kind, context.environment.revision, deadline));
            let body = record.slice(HEAD_BYTES..);
            context.put_record(&self.key, old.as_ref(), kind, record, deadline)?;
            self.old = Some(Value {
                kind,
                revision: context.environment.revision,
                deadline,
                body,
            });
        }
        if let Some(name) = event {
            context.notify(Class::of(self.kind), name, &self.key);
        }
        if is_empty && old.is_some() {
            context.remove_record(&self.key)?;
            context.notify(Class::Generic, "del", &self.key);
        }
        Ok(())
    }

    /// Saves the result of a command that stores one, and replies with its number of elements.
    pub(crate) fn save_result(
        mut self,
        context: &mut Context<'_>,
        event: &'static str,
    ) -> Result<Reply> {
        self.save(context, (self.count > 0).then_some(event))?;
        Ok(Reply::count(self.count))
    }

    /// An empty collection without a record.
    pub(crate) fn new(key: &Bytes, kind: Kind) -> Self {
        Self {
            key: key.clone(),
            kind,
            deadline: None,
            flags: 0,
            count: 0,
            header: Bytes::new(),
            inline: Inline::default(),
            paging: None,
            announced_count: 0,
            id: 0,
            prefix: Bytes::new(),
            old: None,
        }
    }

    /// The body of the record.
    pub(crate) fn encode(&self) -> Bytes {
        self.encode_after(&[])
    }

    /// `head` and the body, in one buffer.
    #[inline]
    fn encode_after(&self, head: &[u8]) -> Bytes {
        let inline = self.inline.encoded();
        let paging_bytes = self.paging.as_ref().map_or(0, Paging::estimated_bytes);
        let mut out =
            Vec::with_capacity(head.len() + 24 + self.header.len() + inline.len() + paging_bytes);
        out.extend_from_slice(head);
        put_varint(&mut out, self.id);
        let count = if self.is_inline() {
            self.inline.count() as u64
        } else {
            self.count
        };
        put_varint(&mut out, count);
        out.push(self.flags);
        put_sized(&mut out, &self.header);
        out.extend_from_slice(inline);
        if let Some(paging) = &self.paging {
            paging.encode_into(&mut out);
        }
        out.into()
    }
}
