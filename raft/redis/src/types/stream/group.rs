//! The rows of a consumer group: its cursor, its consumers and its pending lists.
//!
//! Groups and consumers have numbers that are not reused, so keys of pending entries hold no names.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::{Buf, Bytes};

use super::delivery::Delivery;
use super::id::{ALL, Ids};
use super::id_table::{BAD_COUNT, IdTable};
use super::idle::IdleIndex;
use super::named_row::NamedRow;
use super::record::{Stream, require_rows};
use crate::collection::Collection;
use crate::collection::tree::PAGES;
use crate::context::{ROW_WORK, WRITE_WORK};
use crate::layout::{join, prefix_span, put_varint, take_count, take_varint};
use crate::{Class, Context, Direction, Error, Result, StreamId};

/// Tables of the collection.
const GROUPS: u8 = 7;
const GROUP_ROWS: u8 = 8;
pub(super) const UNCHANGED_SINCE: u8 = 9;
/// Tables within a group's rows.
const CONSUMERS: u8 = 1;
const PENDING: u8 = 2;
const PENDING_BY_CONSUMER: u8 = 3;

/// The removal of a consumer with more entries drops the index by time, so that it costs no more
/// than without one.
const INDEX_REMOVALS_MAX: u64 = 1_024;

/// A consumer group. Changes to it and its consumers take effect with [`Group::save`].
///
/// Invariant: each pending entry is also in the list of its owner, and in no other. A released
/// entry has no owner.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) row: NamedRow,
    number: u64,
    prefix: Bytes,
    /// The row of [`groups_unchanged_since`].
    unchanged_key: Bytes,
    pub(super) pending: IdTable,
    pub(super) idle: Option<IdleIndex>,
    pub(super) last_id: StreamId,
    pub(super) entries_read: Option<u64>,
    pub(super) consumer_count: u64,
    consumers_added: u64,
    /// The consumers that this command has read.
    loaded: BTreeMap<Bytes, Consumer>,
}

impl Group {
    pub(super) fn open(
        context: &Context<'_>,
        stream: &Stream,
        name: &Bytes,
    ) -> Result<Option<Self>> {
        let row = NamedRow::new(&stream.collection.row_key(GROUPS, &[]), name).read(context)?;
        row.map(|row| Self::decode(stream, row)).transpose()
    }

    /// Opens a stream and its group. If one is absent, the error's text ends with `suffix`.
    pub(super) fn with_stream(
        context: &mut Context<'_>,
        key: &Bytes,
        name: &Bytes,
        suffix: &str,
    ) -> Result<(Stream, Self)> {
        let absent = || {
            Error::new(join(&[
                b"NOGROUP No such key '",
                key,
                b"' or consumer group '",
                name,
                b"'",
                suffix.as_bytes(),
            ]))
        };
        let stream = Stream::open(context, key)?.ok_or_else(absent)?;
        let group = Self::open(context, &stream, name)?.ok_or_else(absent)?;
        Ok((stream, group))
    }

    /// Like `open`, with the error of XGROUP and XINFO for an absent group.
    pub(super) fn require(context: &Context<'_>, stream: &Stream, name: &Bytes) -> Result<Self> {
        Self::open(context, stream, name)?.ok_or_else(|| {
            Error::new(join(&[
                b"NOGROUP No such consumer group '",
                name,
                b"' for key name '",
                &stream.collection.key,
                b"'",
            ]))
        })
    }

    pub(super) fn all(context: &Context<'_>, stream: &Stream) -> Result<Vec<Self>> {
        let prefix = stream.collection.row_key(GROUPS, &[]);
        NamedRow::all(context, &prefix, stream.group_count, |row| {
            Self::decode(stream, row)
        })
    }

    /// Adds a group, unless the name is taken. The caller also saves the stream.
    pub(super) fn create(
        context: &Context<'_>,
        stream: &mut Stream,
        name: &Bytes,
    ) -> Result<Option<Self>> {
        if Self::open(context, stream, name)?.is_some() {
            return Ok(None);
        }
        stream.group_count += 1;
        stream.groups_added += 1;
        let prefix = stream
            .collection
            .row_key(GROUP_ROWS, &varint(stream.groups_added));
        Ok(Some(Self {
            row: NamedRow::new(&stream.collection.row_key(GROUPS, &[]), name),
            number: stream.groups_added,
            unchanged_key: stream.collection.row_key(UNCHANGED_SINCE, &[]),
            pending: IdTable::new(join(&[&prefix, &[PENDING]])),
            prefix,
            ..Self::default()
        }))
    }

    /// Removes the group. The caller saves the stream.
    pub(super) fn destroy(self, context: &mut Context<'_>, stream: &mut Stream) -> Result<()> {
        stream.group_count = stream.group_count.checked_sub(1).ok_or(BAD_COUNT)?;
        if self.consumer_count > 0 || self.pending.count > 0 {
            // Always by range: a scan would pass the tombstones of all acknowledged entries.
            context.delete_span(prefix_span(self.prefix), u64::MAX)?;
        }
        context.delete(self.row.key)
    }

    /// Writes the rows of the group and its consumers that have changed.
    pub(super) fn save(mut self, context: &mut Context<'_>) -> Result<()> {
        for consumer in self.loaded.into_values() {
            consumer.save(context)?;
        }
        let mut out = varint(self.number);
        self.pending.encode(context, &mut out)?;
        self.last_id.put(&mut out);
        put_optional(&mut out, self.entries_read);
        put_varint(&mut out, self.consumer_count);
        put_varint(&mut out, self.consumers_added);
        if let Some(index) = &self.idle {
            index.0.encode_into(&mut out);
        }
        self.row.write(context, out)?;
        note_change(context, self.unchanged_key)
    }

    /// The saved consumers, by name.
    pub(super) fn consumers(&self, context: &Context<'_>) -> Result<Vec<Consumer>> {
        let prefix = join(&[&self.prefix, &[CONSUMERS]]);
        NamedRow::all(context, &prefix, self.consumer_count, |row| {
            Consumer::decode(&self.prefix, row)
        })
    }

    /// A consumer as it was saved.
    pub(super) fn find_consumer(
        &self,
        context: &Context<'_>,
        name: &Bytes,
    ) -> Result<Option<Consumer>> {
        Consumer::open(context, &self.prefix, name)
    }

    /// A consumer that exists, for changing it.
    pub(super) fn consumer(
        &mut self,
        context: &Context<'_>,
        name: &Bytes,
    ) -> Result<&mut Consumer> {
        Ok(match self.loaded.entry(name.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(
                Consumer::open(context, &self.prefix, name)?
                    .ok_or(Error::Corrupt("stream consumer"))?,
            ),
        })
    }

    /// Adds a consumer unless it exists, and returns whether it is new.
    pub(super) fn add_consumer(&mut self, context: &Context<'_>, name: &Bytes) -> Result<bool> {
        let Entry::Vacant(entry) = self.loaded.entry(name.clone()) else {
            return Ok(false);
        };
        if let Some(consumer) = Consumer::open(context, &self.prefix, name)? {
            entry.insert(consumer);
            return Ok(false);
        }
        self.consumer_count += 1;
        self.consumers_added += 1;
        entry.insert(Consumer {
            row: Consumer::row(&self.prefix, name),
            number: self.consumers_added,
            pending: IdTable::new(Consumer::prefix(&self.prefix, self.consumers_added)),
            seen_at: context.unix_millis(),
            active_at: None,
        });
        Ok(true)
    }

    /// Like `add_consumer`, with a notification for the stream's key.
    pub(super) fn join(
        &mut self,
        context: &mut Context<'_>,
        stream: &Stream,
        name: &Bytes,
    ) -> Result<bool> {
        let is_new = self.add_consumer(context, name)?;
        if is_new {
            let key = &stream.collection.key;
            context.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        Ok(is_new)
    }

    /// Removes a result of `find_consumer` with its pending entries.
    pub(super) fn remove_consumer(
        &mut self,
        context: &mut Context<'_>,
        mut consumer: Consumer,
    ) -> Result<()> {
        self.remove_from_idle_index(context, &consumer)?;
        if consumer.pending.count == self.pending.count {
            self.pending.clear(context)?;
        } else {
            context.require(consumer.pending.count, WRITE_WORK)?;
            for (id, _) in consumer.pending.page(context, ALL, usize::MAX)? {
                self.pending.remove(context, id)?;
            }
        }
        consumer.pending.clear(context)?;
        self.consumer_count = self.consumer_count.checked_sub(1).ok_or(BAD_COUNT)?;
        context.delete(consumer.row.key)
    }

    /// Removes the first `count` pending entries of a consumer that has more.
    pub(super) fn acknowledge_oldest(
        &mut self,
        context: &mut Context<'_>,
        name: &Bytes,
        count: usize,
    ) -> Result<()> {
        context.effects.has_changed_data = true;
        self.drop_idle_index(context)?;
        let own = &mut self.consumer(context, name)?.pending;
        let mut oldest = own.page(context, ALL, count + 1)?;
        let (kept, _) = oldest.pop().ok_or(Error::Corrupt("pending list"))?;
        own.remove_before(context, kept, oldest.len() as u64)?;
        oldest
            .into_iter()
            .try_for_each(|(id, _)| self.pending.remove(context, id))
    }

    pub(super) fn delivery(&self, context: &Context<'_>, id: StreamId) -> Result<Option<Delivery>> {
        self.pending
            .get(context, id)?
            .map(|value| Delivery::decode(id, value))
            .transpose()
    }

    /// The pending entries of the group, or of one consumer. The caller must stop at the first error.
    pub(super) fn deliveries<'a>(
        &'a self,
        context: &'a Context<'_>,
        owner: Option<&'a Consumer>,
        ids: Ids,
    ) -> impl Iterator<Item = Result<Delivery>> {
        let list = owner.map_or(&self.pending, |owner| &owner.pending);
        list.scan(context, ids, Direction::Forward).map(move |row| {
            let (id, value) = row?;
            context.charge(3 * ROW_WORK)?;
            match owner {
                None => Delivery::decode(id, value),
                Some(_) => self
                    .delivery(context, id)?
                    .ok_or(Error::Corrupt("pending list")),
            }
        })
    }

    /// Records a delivery in place of `old`, the current one of that entry.
    pub(super) fn assign(
        &mut self,
        context: &mut Context<'_>,
        old: Option<&Delivery>,
        new: &Delivery,
    ) -> Result<()> {
        context.effects.has_changed_data = true;
        if let Some(index) = &mut self.idle {
            old.map_or(Ok(()), |old| index.remove(context, old))?;
            index.insert(context, new)?;
        }
        if let Some(old) = old {
            context.put(self.pending.key(new.id), new.encode())?;
            if old.consumer() == new.consumer() {
                return Ok(());
            }
            self.disown(context, old)?;
        } else {
            self.pending.insert(context, new.id, new.encode())?;
        }
        let Some(owner) = new.consumer() else {
            return Ok(());
        };
        let pending = &mut self.consumer(context, owner)?.pending;
        pending.insert(context, new.id, Bytes::new())
    }

    /// Removes a pending entry.
    pub(super) fn acknowledge(
        &mut self,
        context: &mut Context<'_>,
        delivery: &Delivery,
    ) -> Result<()> {
        if let Some(index) = &mut self.idle {
            index.remove(context, delivery)?;
        }
        self.pending.remove(context, delivery.id)?;
        self.disown(context, delivery)
    }

    /// The index by delivery time, which is written if the group has none.
    pub(super) fn idle_index(&mut self, context: &mut Context<'_>) -> Result<&mut IdleIndex> {
        if let Some(index) = self.idle.take() {
            return Ok(self.idle.insert(index));
        }
        // A trial that exceeds its lower budget must go to the log.
        context.effects.has_changed_data = true;
        context.require(self.pending.count, 8 * ROW_WORK)?;
        let keys = self
            .deliveries(context, None, ALL)
            .map(|each| Ok(IdleIndex::key_of(&each?)));
        let keys = keys.collect::<Result<_>>()?;
        Ok(self
            .idle
            .insert(IdleIndex::create(context, &self.prefix, keys)?))
    }

    fn remove_from_idle_index(
        &mut self,
        context: &mut Context<'_>,
        owner: &Consumer,
    ) -> Result<()> {
        if owner.pending.count > INDEX_REMOVALS_MAX {
            return self.drop_idle_index(context);
        }
        if let Some(mut index) = self.idle.take() {
            let all: Result<Vec<_>> = self.deliveries(context, Some(owner), ALL).collect();
            all?.iter().try_for_each(|old| index.remove(context, old))?;
            self.idle = Some(index);
        }
        Ok(())
    }

    fn drop_idle_index(&mut self, context: &mut Context<'_>) -> Result<()> {
        match self.idle.take() {
            Some(_) => context.delete_span(prefix_span(join(&[&self.prefix, &[PAGES]])), u64::MAX),
            None => Ok(()),
        }
    }

    /// Removes an entry from the list of its owner.
    fn disown(&mut self, context: &mut Context<'_>, delivery: &Delivery) -> Result<()> {
        let Some(owner) = delivery.consumer() else {
            return Ok(());
        };
        let pending = &mut self.consumer(context, owner)?.pending;
        pending.remove(context, delivery.id)
    }

    fn decode(stream: &Stream, row: NamedRow) -> Result<Self> {
        let value = &mut row.value.clone();
        let number = take_varint(value)?;
        let prefix = stream.collection.row_key(GROUP_ROWS, &varint(number));
        Ok(Self {
            unchanged_key: stream.collection.row_key(UNCHANGED_SINCE, &[]),
            pending: IdTable::decode(join(&[&prefix, &[PENDING]]), value)?,
            last_id: StreamId::take(value)?,
            entries_read: take_optional(value)?,
            consumer_count: take_count(value)?,
            consumers_added: take_count(value)?,
            idle: (!value.is_empty())
                .then(|| IdleIndex::decode(&prefix, value))
                .transpose()?,
            loaded: BTreeMap::new(),
            row,
            number,
            prefix,
        })
    }
}

/// A consumer of a group. Times are Unix milliseconds.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) row: NamedRow,
    number: u64,
    pub(super) pending: IdTable,
    pub(super) seen_at: u64,
    pub(super) active_at: Option<u64>,
}

impl Consumer {
    fn row(group_prefix: &[u8], name: &Bytes) -> NamedRow {
        NamedRow::new(&join(&[group_prefix, &[CONSUMERS]]), name)
    }

    fn prefix(group_prefix: &[u8], number: u64) -> Bytes {
        join(&[group_prefix, &[PENDING_BY_CONSUMER], &varint(number)])
    }

    fn open(context: &Context<'_>, group_prefix: &[u8], name: &Bytes) -> Result<Option<Self>> {
        let row = Self::row(group_prefix, name).read(context)?;
        row.map(|row| Self::decode(group_prefix, row)).transpose()
    }

    fn decode(group_prefix: &[u8], row: NamedRow) -> Result<Self> {
        let value = &mut row.value.clone();
        let number = take_varint(value)?;
        Ok(Self {
            pending: IdTable::decode(Self::prefix(group_prefix, number), value)?,
            seen_at: take_varint(value)?,
            active_at: take_optional(value)?,
            row,
            number,
        })
    }

    fn save(mut self, context: &mut Context<'_>) -> Result<()> {
        let mut out = varint(self.number);
        self.pending.encode(context, &mut out)?;
        put_varint(&mut out, self.seen_at);
        put_optional(&mut out, self.active_at);
        self.row.write(context, out)
    }
}

fn varint(number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, number);
    out
}

fn put_optional(out: &mut Vec<u8>, number: Option<u64>) {
    out.push(number.is_some().into());
    if let Some(number) = number {
        put_varint(out, number);
    }
}

fn take_optional(bytes: &mut Bytes) -> Result<Option<u64>> {
    (bytes.try_get_u8()? != 0)
        .then(|| take_varint(bytes))
        .transpose()
}

/// Deletes the row of [`groups_unchanged_since`], if the request has changed anything.
pub(super) fn note_change(context: &mut Context<'_>, unchanged_key: Bytes) -> Result<()> {
    if context.effects.has_changed_data && context.get(&unchanged_key)?.is_some() {
        context.delete(unchanged_key)?;
    }
    Ok(())
}

/// A revision since which no group or producer of the stream has changed; the same one until then.
///
/// A staged copy needs it because these change without a new revision of the record.
pub(crate) fn groups_unchanged_since(
    context: &mut Context<'_>,
    collection: &Collection,
) -> Result<u64> {
    require_rows(collection)?;
    let key = collection.row_key(UNCHANGED_SINCE, &[]);
    if let Some(mut row) = context.get(&key)? {
        return take_varint(&mut row);
    }
    let revision = context.environment.revision;
    context.put(key, varint(revision).into())?;
    Ok(revision)
}
