//! Reads a stream: nodes of entries, counters, and consumer groups.
//!
//! The revisions of the encoding add: 2 the counters, 3 a consumer's active time, 4 the ids of
//! idempotent producers, 5 pending entries without a consumer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use bytes::{Buf, Bytes};

use super::Element;
use super::decoder::{Decoder, RdbError, Result, require};
use super::element::STRING_BYTES;
use super::packed::{Packed, Packing};
use super::value::Sink;
use crate::types::stream::DEFAULT_LIMITS;
use crate::{MessageImage, PendingImage, StreamId};

const FLAG_DELETED: u8 = 1;
/// The entry has the field names of its node, and stores only values.
pub(super) const FLAG_SAME_FIELDS: u8 = 2;
/// An entry is held in memory. No command has enough arguments for more fields.
const FIELD_COUNT_MAX: usize = 1 << 19;

/// The live entries that were read so far.
#[derive(Default)]
struct Entries {
    count: u64,
    first: StreamId,
    last: StreamId,
}

impl<R: Read> Decoder<R> {
    pub(super) fn stream<E: From<RdbError>>(
        &mut self,
        revision: u8,
        sink: Sink<'_, E>,
    ) -> Result<(), E> {
        let mut entries = Entries::default();
        for _ in 0..self.length()? {
            let base = raw_id(&self.string()?)?;
            let items = Packed::open(Packing::Listpack, self.string()?)?;
            self.node(&mut entries, base, items, sink)?;
        }
        require(self.length()? == entries.count, "stream length")?;
        let last_id = self.id()?;
        let (_first_id, max_deleted_id, entries_added) = match revision {
            1 => (entries.first, StreamId::default(), entries.count),
            _ => (self.id()?, self.id()?, self.length()?),
        };
        let is_count_valid = (entries.count..=i64::MAX.cast_unsigned()).contains(&entries_added);
        require(entries.last <= last_id && is_count_valid, "stream counters")?;
        sink(Element::Counters {
            last_id,
            max_deleted_id,
            entries_added,
        })?;
        let mut names = BTreeSet::new();
        for _ in 0..self.length()? {
            let (name, position) = (self.string()?, self.id()?);
            require(names.insert(name.clone()), "consumer group")?;
            let entries_read = match revision {
                1 if position == last_id || entries.count == 0 => Some(entries.count),
                1 => (position <= entries.first).then_some(u64::from(position == entries.first)),
                _ => self.length()?.cast_signed().try_into().ok(),
            };
            sink(Element::Group {
                name,
                last_id: position,
                entries_read,
            })?;
            self.consumers(revision, sink)?;
        }
        if revision >= 4 {
            self.producers(sink)?;
        }
        Ok(())
    }

    /// Reads a group's pending entries, which are held in memory until their consumer is known.
    fn consumers<E: From<RdbError>>(&mut self, revision: u8, sink: Sink<'_, E>) -> Result<(), E> {
        let mut pending = BTreeMap::new();
        for _ in 0..self.length()? {
            let id = raw_id(&self.bytes(16)?)?;
            let delivery = (self.time()?.unwrap_or(0), self.length()?);
            require(pending.insert(id, delivery).is_none(), "pending entry")?;
        }
        let mut take_pending = |decoder: &mut Self| -> Result<Element> {
            let id = raw_id(&decoder.array::<16>()?)?;
            let (delivered_at, delivery_count) = pending
                .remove(&id)
                .ok_or(RdbError::Malformed("pending entry"))?;
            Ok(Element::Pending(PendingImage {
                id,
                delivered_at,
                delivery_count,
            }))
        };
        let mut names = BTreeSet::new();
        for _ in 0..self.length()? {
            let (name, seen_at) = (self.string()?, self.time()?.unwrap_or(0));
            require(names.insert(name.clone()), "consumer")?;
            let active_at = if revision >= 3 {
                self.time()?
            } else {
                Some(seen_at)
            };
            sink(Element::Consumer {
                name,
                seen_at,
                active_at,
            })?;
            (0..self.length()?).try_for_each(|_| sink(take_pending(self)?))?;
        }
        let released = if revision >= 5 { self.length()? } else { 0 };
        if released > 0 {
            // XPENDING of Redis shows these entries with an empty consumer name too.
            require(names.insert(Bytes::new()), "consumer")?;
            sink(Element::Consumer {
                name: Bytes::new(),
                seen_at: 0,
                active_at: None,
            })?;
            (0..released).try_for_each(|_| sink(take_pending(self)?))?;
        }
        Ok(require(pending.is_empty(), "pending entry")?)
    }

    fn producers<E: From<RdbError>>(&mut self, sink: Sink<'_, E>) -> Result<(), E> {
        let (seconds, size) = (self.length()?, self.length()?);
        let producer_count = self.length()?;
        if producer_count > 0 || (seconds, size) != DEFAULT_LIMITS {
            sink(Element::Idempotence { seconds, size })?;
        }
        for _ in 0..producer_count {
            let producer = self.string()?;
            for _ in 0..self.length()? {
                sink(Element::Message(MessageImage {
                    producer: producer.clone(),
                    id: self.string()?,
                    entry: self.id()?,
                }))?;
            }
        }
        let _statistics = (self.length()?, self.length()?);
        Ok(())
    }

    fn id(&mut self) -> Result<StreamId> {
        Ok(StreamId::new(self.length()?, self.length()?))
    }

    fn node<E: From<RdbError>>(
        &mut self,
        entries: &mut Entries,
        base: StreamId,
        mut items: Packed,
        sink: Sink<'_, E>,
    ) -> Result<(), E> {
        let (live, deleted): (u64, u64) = (items.integer()?, items.integer()?);
        let names = self.counted_items(&mut items, 1)?;
        require(items.integer::<u8>()? == 0, "stream node")?;
        let count_before = entries.count;
        for _ in 0..live + deleted {
            let flags: u8 = items.integer()?;
            let id = StreamId::new(
                base.millis.wrapping_add_signed(items.integer()?),
                base.sequence.wrapping_add_signed(items.integer()?),
            );
            let mut fields = Vec::new();
            let item_count = if flags & FLAG_SAME_FIELDS == 0 {
                fields = self.counted_items(&mut items, 2)?;
                fields.len() + 4
            } else {
                self.reserve_strings(2 * names.len())?;
                for name in &names {
                    fields.extend([name.clone(), items.item()?]);
                }
                names.len() + 3
            };
            require(items.integer::<usize>()? == item_count, "stream entry")?;
            if flags & FLAG_DELETED == 0 {
                require(id > entries.last && !fields.is_empty(), "stream entry")?;
                if entries.count == 0 {
                    entries.first = id;
                }
                (entries.count, entries.last) = (entries.count + 1, id);
                sink(Element::Entry(id, fields))?;
            }
        }
        let is_complete = entries.count - count_before == live && !items.has_more()?;
        Ok(require(is_complete, "stream node")?)
    }

    /// Reads a number of fields, and then `width` items for each.
    fn counted_items(&mut self, items: &mut Packed, width: usize) -> Result<Vec<Bytes>> {
        let count: usize = items.integer()?;
        require(count <= FIELD_COUNT_MAX, "stream entry")?;
        self.reserve_strings(count * width)?;
        (0..count * width).map(|_| items.item()).collect()
    }

    /// Counts the strings of an entry, and its id, before they are unpacked. One may have only two
    /// packed bytes, and those of a deleted entry never reach the sink.
    fn reserve_strings(&mut self, count: usize) -> Result<()> {
        self.reserve(((count + 1) * STRING_BYTES) as u64).map(drop)
    }
}

fn raw_id(mut bytes: &[u8]) -> Result<StreamId> {
    require(bytes.len() == 16, "stream id")?;
    Ok(StreamId::new(bytes.get_u64(), bytes.get_u64()))
}
