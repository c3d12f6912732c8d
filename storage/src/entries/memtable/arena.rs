//! The memory of a memtable's versions: header, key and value side by side in chunks.
//!
//! ```text
//! | trailer 8 | key number 4 | previous 4 | skip 4 | lengths and ordinal 4 | key | value | padding |
//! ```
//!
//! A long key or value has a buffer of its own, and the chunk has the number of that buffer.

use std::ops::Range;

use bytes::Bytes;
use kelp_mapped::{Appender, Chunk};

use crate::base::codec::short;
use crate::entries::internal_key::Trailer;

/// The largest chunk, and so the most memory that one short value keeps alive.
const CHUNK_BYTES_MAX: usize = 16 << 10;

/// The first chunk; later ones double. There may be thousands of nearly empty memtables.
const CHUNK_BYTES_MIN: usize = 512;

/// A copy of a longer key or value costs more than it saves, and leaves gaps at the ends of chunks.
/// The pages of a node's collections are within it.
pub(crate) const COPIED_BYTES_MAX: usize = 1_152;

/// A longer value is not copied if its buffer has another owner, which keeps it alive anyway.
const COPIED_SHARED_BYTES_MAX: usize = 256;

/// A batch of more bytes is large: a copy of its values would double the peak memory of the write.
pub(super) const LARGE_BATCH_BYTES: usize = 32 << 20;

/// A longer value of a large batch is not copied. Keeping its buffer takes about 64 bytes.
const COPIED_OF_LARGE_BATCH_BYTES_MAX: usize = 128;

/// After so many chunks, 4 MiB, the unused part of a huge page adds little.
const HUGE_PAGES_FROM: usize = 256;

const HEADER_BYTES: usize = 24;

/// A position counts these units, and so reaches 32 GiB.
const UNIT_BYTES: usize = 8;
const CHUNK_UNITS: usize = CHUNK_BYTES_MAX / UNIT_BYTES;

/// The length in the header of a key or value that has a buffer of its own.
const APART: usize = (1 << LENGTH_BITS) - 1;
const LENGTH_BITS: usize = 12;

const _: () = assert!(COPIED_BYTES_MAX < APART);
const _: () = assert!(HEADER_BYTES + 2 * COPIED_BYTES_MAX < CHUNK_BYTES_MAX / 4);

/// Versions by position. They never change or move.
#[derive(Default)]
pub(super) struct Arena {
    chunks: boxcar::Vec<Chunk>,
    apart: boxcar::Vec<Bytes>,
}

/// The writer's place in an arena.
#[derive(Default)]
pub(super) struct ArenaEnd {
    /// The last chunk, with its number.
    chunk: Option<(usize, Appender)>,
    chunk_bytes: usize,
    /// The unused chunks of the last huge page.
    spare: std::vec::IntoIter<(Chunk, Appender)>,
    /// Whether the write is by a caller that has its values copied. New memory is then the largest
    /// cost of a write, and a copy for each read is the price of huge pages.
    pub(super) wants_huge_pages: bool,
    /// Whether the write is over [`LARGE_BATCH_BYTES`].
    pub(super) is_large_batch: bool,
}

/// What relates a version to the others of its key.
#[derive(Clone, Copy)]
pub(super) struct Links {
    pub(super) key_number: u32,
    /// The position of the next older version.
    pub(super) previous: u32,
    /// The nearest older version with `ordinal` 0. An old view of a key that is written often skips
    /// 256 versions per step.
    pub(super) skip: u32,
    /// The number of older versions, modulo 256.
    pub(super) ordinal: u8,
}

/// A version that is to be added.
#[derive(Clone, Copy)]
pub(super) struct NewVersion<'a> {
    pub(super) key: &'a [u8],
    pub(super) trailer: Trailer,
    pub(super) value: &'a [u8],
    /// `value`, if it may be kept without a copy.
    pub(super) buffer: Option<&'a Bytes>,
}

/// One write to one key.
#[derive(Clone, Copy)]
pub(super) struct Version<'a> {
    arena: &'a Arena,
    chunk: &'a Chunk,
    pub(super) position: u32,
    header: &'a [u8; HEADER_BYTES],
    /// The chunk from the key on.
    body: &'a [u8],
}

impl Arena {
    /// Adds a version and returns its position.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(super) fn push(&self, end: &mut ArenaEnd, new: NewVersion<'_>, links: Links) -> u32 {
        let (mut key_number, mut value_number) = ([0; 4], [0; 4]);
        let (key, key_length) = self.stored(end, new.key, None, &mut key_number);
        let (value, value_length) = self.stored(end, new.value, new.buffer, &mut value_number);
        let lengths = short(key_length | value_length << LENGTH_BITS);
        let fill = |out: &mut [u8]| {
            let (header, body) = out.split_at_mut(HEADER_BYTES);
            header[..8].copy_from_slice(&new.trailer.to_word().to_le_bytes());
            header[8..12].copy_from_slice(&links.key_number.to_le_bytes());
            header[12..16].copy_from_slice(&links.previous.to_le_bytes());
            header[16..20].copy_from_slice(&links.skip.to_le_bytes());
            header[20..].copy_from_slice(&(lengths | u32::from(links.ordinal) << 24).to_le_bytes());
            body[..key.len()].copy_from_slice(key);
            body[key.len()..][..value.len()].copy_from_slice(value);
        };
        let bytes = (HEADER_BYTES + key.len() + value.len()).next_multiple_of(UNIT_BYTES);
        loop {
            if let Some((number, appender)) = &mut end.chunk
                && let Some(offset) = self.chunks[*number].append(appender, bytes, fill)
            {
                let position = u32::try_from(*number * CHUNK_UNITS + offset / UNIT_BYTES);
                return position.expect("a memtable is frozen long before 32 GiB");
            }
            self.begin_chunk(end, bytes);
        }
    }

    /// The version at a position that `push` has returned. This does not touch the version's memory.
    #[inline]
    pub(super) fn at(&self, position: u32) -> Version<'_> {
        let chunk = &self.chunks[position as usize / CHUNK_UNITS];
        let parts = chunk.as_slice()[offset_of(position)..].split_first_chunk();
        let (header, body) = parts.expect("a version begins with its header");
        Version {
            arena: self,
            chunk,
            position,
            header,
            body,
        }
    }

    /// What a chunk gets of a key or value, and the length for the header.
    #[inline]
    fn stored<'a>(
        &self,
        end: &ArenaEnd,
        bytes: &'a [u8],
        buffer: Option<&Bytes>,
        number: &'a mut [u8; 4],
    ) -> (&'a [u8], usize) {
        let is_copied = |buffer: &Bytes| {
            !end.is_large_batch && (bytes.len() <= COPIED_SHARED_BYTES_MAX || buffer.is_unique())
        };
        if bytes.len() <= COPIED_OF_LARGE_BATCH_BYTES_MAX
            || bytes.len() <= COPIED_BYTES_MAX && buffer.is_none_or(is_copied)
        {
            return (bytes, bytes.len());
        }
        *number = self.keep_apart(bytes, buffer).to_le_bytes();
        (number, APART)
    }

    #[inline(never)]
    fn keep_apart(&self, bytes: &[u8], buffer: Option<&Bytes>) -> u32 {
        let buffer = buffer.map_or_else(|| Bytes::copy_from_slice(bytes), Bytes::clone);
        short(self.apart.push(buffer))
    }

    /// The buffer whose number is at the start of `stored`.
    #[inline(never)]
    fn buffer(&self, stored: &[u8]) -> &Bytes {
        let number = stored.first_chunk().expect("a number has four bytes");
        &self.apart[u32::from_le_bytes(*number) as usize]
    }

    #[cold]
    fn begin_chunk(&self, end: &mut ArenaEnd, version_bytes: usize) {
        let doubled = (end.chunk_bytes * 2).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        end.chunk_bytes = doubled.max(version_bytes + 1);
        if end.spare.len() == 0 && end.wants_huge_pages && self.chunks.count() >= HUGE_PAGES_FROM {
            match Chunk::in_huge_page(CHUNK_BYTES_MAX) {
                Ok(chunks) => end.spare = chunks.into_iter(),
                Err(error) => tracing::debug!(%error, "a memtable gets no huge page"),
            }
        }
        let spare = end.spare.next();
        let (chunk, appender) = spare.unwrap_or_else(|| Chunk::new(end.chunk_bytes));
        end.chunk = Some((self.chunks.push(chunk), appender));
    }
}

impl<'a> Version<'a> {
    #[inline]
    pub(super) fn key(self) -> &'a [u8] {
        match self.word(20) as usize & APART {
            APART => self.arena.buffer(self.body),
            length => &self.body[..length],
        }
    }

    #[inline]
    pub(super) fn trailer(self) -> Trailer {
        Trailer::from_word(u64::from(self.word(4)) << 32 | u64::from(self.word(0)))
    }

    #[inline]
    pub(super) fn value(self) -> &'a [u8] {
        match self.value_place() {
            Place::Body(range) => &self.body[range],
            Place::Apart(buffer) => buffer,
        }
    }

    /// The value, which may keep its chunk alive.
    #[inline]
    pub(super) fn shared_value(self) -> Bytes {
        let body = offset_of(self.position) + HEADER_BYTES;
        match self.value_place() {
            Place::Body(range) => self.chunk.share(body + range.start..body + range.end),
            Place::Apart(buffer) => buffer.clone(),
        }
    }

    #[inline]
    pub(super) fn links(self) -> Links {
        Links {
            key_number: self.word(8),
            previous: self.word(12),
            skip: self.word(16),
            ordinal: self.header[23],
        }
    }

    /// The same version for another memtable, which keeps no other memory of this one alive.
    pub(super) fn to_new(self) -> NewVersion<'a> {
        NewVersion {
            key: self.key(),
            trailer: self.trailer(),
            value: self.value(),
            buffer: match self.value_place() {
                Place::Apart(buffer) if buffer.is_unique() => Some(buffer),
                _ => None,
            },
        }
    }

    /// Begins to load the header and so many further cache lines.
    #[inline]
    pub(super) fn prefetch(self, line_count: usize) {
        kelp_mapped::prefetch(self.header);
        for line in 1..=line_count {
            if let Some(byte) = self.body.get(line * 64 - HEADER_BYTES) {
                kelp_mapped::prefetch(byte);
            }
        }
    }

    #[inline]
    fn value_place(self) -> Place<'a> {
        let lengths = self.word(20) as usize;
        let start = match lengths & APART {
            APART => size_of::<u32>(),
            length => length,
        };
        match lengths >> LENGTH_BITS & APART {
            APART => Place::Apart(self.arena.buffer(&self.body[start..])),
            length => Place::Body(start..start + length),
        }
    }

    #[inline]
    fn word(self, offset: usize) -> u32 {
        let bytes = self.header[offset..].first_chunk();
        u32::from_le_bytes(*bytes.expect("the field is within the header"))
    }
}

/// Where a value is.
enum Place<'a> {
    Body(Range<usize>),
    Apart(&'a Bytes),
}

#[inline]
fn offset_of(position: u32) -> usize {
    position as usize % CHUNK_UNITS * UNIT_BYTES
}
