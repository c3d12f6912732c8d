//! The record of a stream, its entries, and the positions from which a group's lag follows.

use bytes::{Bytes, BytesMut};

use super::id::{Ids, WRITTEN_BYTES_MAX};
use super::id_table::IdTable;
use crate::collection::Collection;
use crate::context::ROW_WORK;
use crate::layout::{put_sized, put_varint, take_count, take_sized, take_varint, varint_bytes};
use crate::{Context, Direction, Error, Kind, Reply, Result, StreamId};

const ENTRIES: u8 = 6;

/// The ids in a reply share buffers of this size, which hold about 30.
const ID_BUFFER_BYTES: usize = 512;

/// Approximate trimming removes whole chunks of this many entries: Redis' default node size.
pub(super) const CHUNK_ENTRIES: u64 = 100;

/// A stream that was read from its record. Changes take effect with [`Stream::save`].
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) collection: Box<Collection>,
    pub(super) entries: IdTable,
    pub(super) last_id: StreamId,
    pub(super) max_deleted_id: StreamId,
    /// At most the highest id in the first chunk.
    pub(super) chunk_end: StreamId,
    /// Entries that exact trimming took from the first chunk.
    pub(super) chunk_trimmed: u64,
    pub(super) entries_added: u64,
    pub(super) group_count: u64,
    pub(super) groups_added: u64,
}

impl Stream {
    pub(super) fn open(context: &mut Context<'_>, key: &Bytes) -> Result<Option<Self>> {
        Collection::open(context, key, Kind::Stream)?
            .map(Self::decode)
            .transpose()
    }

    /// Like `open`, with an empty stream for an absent key if `may_create`.
    pub(super) fn open_or_new(
        context: &mut Context<'_>,
        key: &Bytes,
        may_create: bool,
    ) -> Result<Option<Self>> {
        let collection = Collection::open_or_new(context, key, Kind::Stream)?;
        if collection.is_inline() {
            return Ok(may_create.then(|| Self::new(context, collection)));
        }
        Self::decode(collection).map(Some)
    }

    pub(super) fn new(context: &Context<'_>, mut collection: Box<Collection>) -> Self {
        collection.move_to_rows(context);
        Self {
            entries: IdTable::new(collection.row_key(ENTRIES, &[])),
            last_id: StreamId::MIN,
            max_deleted_id: StreamId::MIN,
            chunk_end: StreamId::MIN,
            chunk_trimmed: 0,
            entries_added: 0,
            group_count: 0,
            groups_added: 0,
            collection,
        }
    }

    pub(super) fn decode(collection: Box<Collection>) -> Result<Self> {
        require_rows(&collection)?;
        let header = &mut &collection.header[..];
        Ok(Self {
            entries: IdTable::decode(collection.row_key(ENTRIES, &[]), header)?,
            last_id: StreamId::take(header)?,
            max_deleted_id: StreamId::take(header)?,
            chunk_end: StreamId::take(header)?,
            chunk_trimmed: take_count(header)?,
            entries_added: take_varint(header)?,
            group_count: take_count(header)?,
            groups_added: take_count(header)?,
            collection,
        })
    }

    /// The collection with the current count and header.
    pub(super) fn into_collection(mut self, context: &Context<'_>) -> Result<Box<Collection>> {
        if self.entries.count == 0 {
            self.chunk_trimmed = 0;
        }
        let mut header = Vec::with_capacity(64);
        self.entries.encode(context, &mut header)?;
        for id in [self.last_id, self.max_deleted_id, self.chunk_end] {
            id.put(&mut header);
        }
        for number in [
            self.chunk_trimmed,
            self.entries_added,
            self.group_count,
            self.groups_added,
        ] {
            put_varint(&mut header, number);
        }
        self.collection.header.set(&header);
        self.collection.count = self.entries.count;
        Ok(self.collection)
    }

    pub(super) fn save(self, context: &mut Context<'_>, event: &'static str) -> Result<()> {
        self.into_collection(context)?.close(context, Some(event))
    }

    /// Adds an entry whose id is above `last_id`.
    pub(super) fn append(
        &mut self,
        context: &mut Context<'_>,
        id: StreamId,
        fields: &[Bytes],
    ) -> Result<()> {
        // With spare capacity, the conversion to `Bytes` would allocate again.
        let bytes = |field: &Bytes| varint_bytes(field.len() as u64) + field.len();
        let mut value = Vec::with_capacity(fields.iter().map(bytes).sum());
        for field in fields {
            put_sized(&mut value, field);
        }
        self.entries.insert(context, id, value.into())?;
        self.last_id = id;
        self.entries_added = self.entries_added.saturating_add(1);
        if self.chunk_count() == 1 {
            self.chunk_end = id;
        }
        Ok(())
    }

    /// Removes an entry by its id, and returns whether it existed.
    pub(super) fn delete(&mut self, context: &mut Context<'_>, id: StreamId) -> Result<bool> {
        let exists = self.entries.get(context, id)?.is_some();
        if exists {
            self.remove(context, id)?;
            self.max_deleted_id = self.max_deleted_id.max(id);
        }
        Ok(exists)
    }

    /// Removes an entry that exists.
    pub(super) fn remove(&mut self, context: &mut Context<'_>, id: StreamId) -> Result<()> {
        self.entries.remove(context, id)?;
        if id >= self.chunk_end && self.chunk_count() <= 1 {
            self.chunk_end = StreamId::MIN;
        }
        Ok(())
    }

    pub(super) fn chunk_count(&self) -> u64 {
        (self.chunk_trimmed + self.entries.count).div_ceil(CHUNK_ENTRIES)
    }

    /// The replies for up to `count` entries.
    pub(super) fn range(
        &self,
        context: &Context<'_>,
        ids: Ids,
        direction: Direction,
        count: usize,
    ) -> Result<Vec<Reply>> {
        let (mut entries, mut texts) = (Vec::new(), BytesMut::new());
        for row in self.entries.scan(context, ids, direction).take(count) {
            let (id, value) = row?;
            if texts.capacity() < WRITTEN_BYTES_MAX {
                texts = BytesMut::with_capacity(ID_BUFFER_BYTES);
            }
            texts.extend_from_slice(id.write_text(&mut [0; WRITTEN_BYTES_MAX]));
            entries.push(entry_with_text(context, texts.split().freeze(), value)?);
        }
        Ok(entries)
    }

    /// Whether XDEL removed an entry from `id` on, so that counting deliveries gives no position.
    pub(super) fn has_gap_from(&self, id: StreamId) -> bool {
        self.entries.count > 0 && self.max_deleted_id != StreamId::MIN && self.max_deleted_id >= id
    }

    /// The number of entries ever added up to `id`, if known. The stream is not empty.
    pub(super) fn position(&self, id: StreamId) -> Option<u64> {
        let IdTable { count, first, .. } = self.entries;
        if id == self.last_id {
            return Some(self.entries_added);
        }
        (id <= first && !self.has_gap_from(first))
            .then(|| self.entries_added.saturating_sub(count) + u64::from(id == first))
    }
}

/// The fields and values of an entry's row.
pub(super) fn decode_fields(context: &Context<'_>, value: Bytes) -> Result<Vec<Bytes>> {
    map_fields(context, value, |field| field)
}

pub(super) fn entry_reply(context: &Context<'_>, id: StreamId, value: Bytes) -> Result<Reply> {
    entry_with_text(context, id.text(), value)
}

fn entry_with_text(context: &Context<'_>, id: Bytes, value: Bytes) -> Result<Reply> {
    context.charge(2 * ROW_WORK)?;
    let fields = map_fields(context, value, Reply::Bulk)?;
    Ok(Reply::Array(vec![Reply::Bulk(id), Reply::Array(fields)]))
}

fn map_fields<T>(
    context: &Context<'_>,
    mut value: Bytes,
    item: impl Fn(Bytes) -> T,
) -> Result<Vec<T>> {
    let mut fields = Vec::new();
    while !value.is_empty() {
        context.charge(ROW_WORK)?;
        fields.push(item(take_sized(&mut value)?));
    }
    Ok(fields)
}

/// A stored stream is never inline.
pub(super) fn require_rows(collection: &Collection) -> Result<()> {
    if collection.is_inline() {
        return Err(Error::Corrupt("stream"));
    }
    Ok(())
}
