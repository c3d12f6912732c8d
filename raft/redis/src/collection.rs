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
mod record;
pub(crate) mod sample;
pub(crate) mod tree;

use bytes::Bytes;

use crate::context::ROW_WORK;
use crate::layout::{
    Head, StackKey, copied, element_prefix, encode_head, prefix_span, take_varint,
};
use crate::{Class, Context, Deadline, Ending, Kind, Reply, Result, Row, Span, Value};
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
    pub(crate) header: StackKey,
    /// Name and value of each element; empty when it is in rows.
    pub(crate) inline: Inline,
    /// Only for a collection in rows.
    paging: Option<Paging>,
    /// The members that the running command may add. Beyond the limit of pages, an inline hash or set
    /// moves straight to rows: the command would otherwise build a tree and take it apart again.
    pub(crate) announced_count: usize,
    /// 0 while it is inline.
    id: u64,
    prefix: StackKey,
    /// The record that saving replaces.
    old: Option<Head>,
}

impl Collection {
    /// Reads a collection; another type is an error.
    pub(crate) fn open(
        context: &mut Context<'_>,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Option<Box<Self>>> {
        Ok(Some(Self::open_or_new(context, key, kind)?).filter(|found| found.old.is_some()))
    }

    /// Like `open`, with an empty collection for an absent key. The box costs less than its moves.
    pub(crate) fn open_or_new(
        context: &mut Context<'_>,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Box<Self>> {
        if let Some(kept) = Self::reopen(context, key, kind)? {
            return Ok(kept);
        }
        let mut collection = Box::new(Self::new(key, kind));
        if !collection.read_if_current(context)?
            && let Some(value) = context.lookup_as(key, kind)?
        {
            *collection = Self::decode(context, key, value)?;
        }
        Ok(collection)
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
        context.note_deleted(&self.key);
        self.old = old.as_ref().map(|old| Head::from(&old.head()));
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

    /// The prefix of a value's rows and its number of elements, if it is in rows.
    pub(crate) fn rows_of(database: u8, key: &[u8], value: &Value) -> Result<Option<(Bytes, u64)>> {
        if value.kind == Kind::String {
            return Ok(None);
        }
        let mut body = &value.body[..];
        let (id, count) = (take_varint(&mut body)?, take_varint(&mut body)?);
        Ok((id != 0).then(|| (element_prefix(database, key, id), count)))
    }

    /// The record of a collection that has just been saved, unless that has removed it.
    pub(crate) fn saved_record(&self) -> Option<Value> {
        self.old.map(|head| head.with_body(self.encode()))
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
        self.prefix = StackKey::of_elements(context.database, &self.key, self.id);
        std::mem::take(&mut self.inline).rows().collect()
    }

    /// The key of a row in one of the collection's tables.
    pub(crate) fn row_key(&self, table: u8, rest: &[u8]) -> Bytes {
        copied(&self.lookup_key(table, rest))
    }

    /// Like `row_key`, without an allocation.
    #[inline]
    pub(crate) fn lookup_key(&self, table: u8, rest: &[u8]) -> StackKey {
        debug_assert!(!self.is_inline(), "an inline collection has no rows");
        self.prefix.of_row(table, rest)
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
            context.put_record(&self.key, old, kind, record, deadline)?;
            self.old = Some(Head {
                kind,
                revision: context.environment.revision,
                deadline,
            });
        }
        if let Some(name) = event {
            context.notify(Class::of(self.kind), name, &self.key);
        }
        if is_empty && old.is_some() {
            if let Some(deadline) = self.deadline {
                context.note_ending(Ending::Emptied(context.name_of(&self.key), deadline));
            }
            context.remove_record(&self.key)?;
            context.notify(Class::Generic, "del", &self.key);
        }
        Ok(())
    }

    /// Like `save`, at the end of a command. The next command on the key finds the collection open.
    #[inline]
    pub(crate) fn close(
        mut self: Box<Self>,
        context: &mut Context<'_>,
        event: Option<&'static str>,
    ) -> Result<()> {
        self.save(context, event)?;
        if self.old.is_some() {
            context.keep(self);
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
    #[inline]
    pub(crate) fn new(key: &Bytes, kind: Kind) -> Self {
        Self {
            key: key.clone(),
            kind,
            deadline: None,
            flags: 0,
            count: 0,
            header: StackKey::EMPTY,
            inline: Inline::default(),
            paging: None,
            announced_count: 0,
            id: 0,
            prefix: StackKey::EMPTY,
            old: None,
        }
    }
}
